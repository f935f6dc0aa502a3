package daemon

import (
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
)

func readyNode(t *testing.T) *running {
	t.Helper()
	r := run(t, testConfig(t, "n1"))
	r.waitReady()
	return r
}

// Values that recur must not be taken for retries.
func TestEveryProclaimIsVisible(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	var wg sync.WaitGroup
	defer wg.Wait()
	for n := range 32 { // the leader batches their keepalives
		path := fmt.Sprint("/elections/e", n)
		token := take(t, r, path+"?ttl=1h")
		wg.Go(func() {
			for i := range 16 {
				value := []string{"ready", "draining"}[i%2]
				r.as().ask("PUT "+path+"?text="+value, tokenHeader, token).want(t, "the proclaim", 200, "")
				if got := r.as().ask("GET " + path); !strings.Contains(got.body, `"text":"`+value+`"`) {
					t.Errorf("after proclaim %d of %q: %v", i, value, got)
				}
			}
		})
	}
}

func TestRetryWithKeyIgnoresDefaults(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	here, there := caller{r: r, from: "127.0.0.1"}, caller{r: r, from: "127.0.0.2"}
	for name, path := range map[string]string{"x": "/locks/x?ttl=1h", "j": "/jobs/j?ttl=1h&per=1s"} {
		first := here.ask("POST "+path, keyHeader, name).want(t, path, 200, "")
		if name == "j" {
			testenv.Eventually(t, "the next period", func() bool { return here.ask("GET /jobs/j?per=1s").text("key") != first.text("key") })
		}
		retry := there.ask("POST "+path, keyHeader, name).want(t, "the retry of "+path, 200, "")
		for _, field := range []string{"fence", "token", "key"} {
			if retry.text(field) != first.text(field) {
				t.Errorf("%s: %v, and then %v", field, first, retry)
			}
		}
		there.ask("POST "+path+"&owner=another", keyHeader, name).want(t, "another request", 409, "REQUEST_REUSED")
		there.ask("DELETE "+path, keyHeader, name).want(t, "the release by key", 200, "")
		free(r, name)
	}
}

func TestTimedOutWaitLeavesNoSession(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	take(t, r, "/locks/x?ttl=1h&owner=holder")
	for range 2 { // the caller's own retry is a new attempt
		r.as().ask("POST /locks/x?ttl=24h&wait=1ms&owner=poller", keyHeader, "k").want(t, "the wait", 409, "WAIT_TIMEOUT")
	}
	testenv.Eventually(t, "the sessions to end", func() bool { return !strings.Contains(r.as().ask("GET /sessions").body, "poller") })
}

func TestTokenNamesItsCluster(t *testing.T) {
	t.Parallel()
	old := readyNode(t)
	token, job := take(t, old, "/locks/x?ttl=1h"), take(t, old, "/jobs/j?key=k&ttl=1h")
	backup := filepath.Join(t.TempDir(), "backup")
	resp, err := old.as().open(t.Context(), http.DefaultClient, "GET /snapshot", "Connection", "close")
	testenv.Must(t, err)
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(backup, data, 0o600))
	restored, err := RestoreSnapshot(t.Context(), RestoreOptions{File: backup, DataDir: filepath.Join(t.TempDir(), "data"), Name: "n1", Cluster: "c", Domain: 65535})
	testenv.Must(t, err)
	r := restored.serves(t)
	for _, what := range []string{"PUT /locks/x", "PUT /elections/x?text=v", "DELETE /locks/x"} {
		r.as().ask(what, tokenHeader, token).want(t, what, 409, "WRONG_CLUSTER")
	}
	r.as().ask("POST /jobs/j/done?key=k", tokenHeader, job).want(t, "done", 409, "WRONG_CLUSTER")

	// Release 0.2.0 issued the same token without the cluster.
	b, err := base64.RawURLEncoding.DecodeString(token)
	testenv.Must(t, err)
	b[0] = 1
	old.as().ask("PUT /locks/x", tokenHeader, base64.RawURLEncoding.EncodeToString(b[:len(b)-16])).want(t, "a token of 0.2.0", 200, "")
}

// A node cannot tell a closed connection from a half-closed one until it writes. Either way no grant may be left without a token.
func TestGrantToAClosedConnectionIsReleased(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	send := func(name string) *net.TCPConn {
		conn, err := net.Dial("tcp", r.d.cfg.HTTPListen)
		testenv.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		_, err = fmt.Fprintf(conn, "POST %s/locks/%s?ttl=1h HTTP/1.0\r\n\r\n", gateway.Base, name)
		testenv.Must(t, err)
		return conn.(*net.TCPConn)
	}
	half := send("half")
	testenv.Must(t, half.CloseWrite())
	if response, err := io.ReadAll(half); err != nil || !strings.Contains(string(response), `"token"`) {
		t.Errorf("a half-closed connection gets %q, %v", response, err)
	}
	r.as().ask("POST /locks/half").want(t, "its lock", 423, "LOCKED")

	// If the node responds before it notices the close, the lock stays. Then the test tries another one.
	tries, name := 0, ""
	testenv.Eventually(t, "a release", func() bool {
		if name != "" && strings.Contains(r.as().ask("GET /locks/"+name+"/why").body, "RELEASED") {
			return true
		}
		if tries++; tries%100 == 1 {
			name = fmt.Sprint("closed-", tries)
			send(name).Close()
		}
		return false
	})
}

func TestLateAcquireAfterReleaseByKey(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	for _, path := range []string{"/locks/x?ttl=1h", "/elections/x?ttl=1h&wait=1h", "/jobs/x?ttl=1h&key=k"} {
		r.as().ask("DELETE "+path, keyHeader, path).want(t, "the release", 200, "")
		r.as().ask("POST "+path, keyHeader, path).want(t, "the late acquire", 409, "NOT_HELD")
	}
	free(r, "x")
}

func TestJobRetryGetsTheGrantThatIsOver(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	const post = "POST /jobs/j?key=k&ttl=1h"
	first := r.as().ask(post, keyHeader, "k").want(t, "the job", 200, "")
	r.as().ask("DELETE /jobs/j", tokenHeader, first.text("token")).want(t, "its failure", 200, "")
	if retry := r.as().ask(post, keyHeader, "k"); retry.text("fence") != first.text("fence") || retry.text("expires_in") != "0.000s" {
		t.Errorf("%v, and then %v", first, retry)
	}
}
