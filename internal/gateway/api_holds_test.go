package gateway_test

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

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// Recurring values must not be mistaken for retries.
func TestElectionProclaimsAreAllVisible(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	var wg sync.WaitGroup
	defer wg.Wait()
	for n := range 32 { // the leader batches their keepalives
		path := fmt.Sprint("/elections/e", n)
		token := acquire(t, r, path+"?ttl=1h")
		wg.Go(func() {
			for i := range 16 {
				value := []string{"ready", "draining"}[i%2]
				r.As().Do("PUT "+path+"?text="+value, tokenHeader, token).Want(t, "the proclaim", 200, "")
				if got := r.As().Do("GET " + path); !strings.Contains(got.Body, `"text":"`+value+`"`) {
					t.Errorf("after proclaim %d of %q: %v", i, value, got)
				}
			}
		})
	}
}

func TestRetryWithKeyIgnoresDefaults(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	here, there := nodetest.Caller{Node: r, From: "127.0.0.1"}, nodetest.Caller{Node: r, From: "127.0.0.2"}
	for name, path := range map[string]string{"x": "/locks/x?ttl=1h", "j": "/jobs/j?ttl=1h&per=1s"} {
		first := here.Do("POST "+path, keyHeader, name).Want(t, path, 200, "")
		if name == "j" {
			testenv.Eventually(t, "the next period", func() bool { return here.Do("GET /jobs/j?per=1s").Text("key") != first.Text("key") })
		}
		retry := there.Do("POST "+path, keyHeader, name).Want(t, "the retry of "+path, 200, "")
		for _, field := range []string{"fence", "token", "key"} {
			if retry.Text(field) != first.Text(field) {
				t.Errorf("%s: %v, and then %v", field, first, retry)
			}
		}
		there.Do("POST "+path+"&owner=another", keyHeader, name).Want(t, "another request", 409, "REQUEST_REUSED")
		there.Do("DELETE "+path, keyHeader, name).Want(t, "the release by key", 200, "")
		waitFree(r, name)
	}
}

func TestLockWaitTimeoutLeavesNoSession(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	acquire(t, r, "/locks/x?ttl=1h&owner=holder")
	for range 2 { // the caller's own retry is a new attempt
		r.As().Do("POST /locks/x?ttl=24h&wait=1ms&owner=poller", keyHeader, "k").Want(t, "the wait", 409, "WAIT_TIMEOUT")
	}
	testenv.Eventually(t, "the sessions to end", func() bool { return !strings.Contains(r.As().Do("GET /sessions").Body, "poller") })
}

func TestTokenNamesItsCluster(t *testing.T) {
	t.Parallel()
	old := readyNode(t)
	token, job := acquire(t, old, "/locks/x?ttl=1h"), acquire(t, old, "/jobs/j?key=k&ttl=1h")
	backup := filepath.Join(t.TempDir(), "backup")
	resp, err := old.As().Open(t.Context(), http.DefaultClient, "GET /snapshot", "Connection", "close")
	testenv.Must(t, err)
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(backup, data, 0o600))
	restored, err := datadir.Restore(t.Context(), datadir.RestoreOptions{File: backup, DataDir: filepath.Join(t.TempDir(), "data"), Name: "n1", Cluster: "c", Domain: 65535})
	testenv.Must(t, err)
	r := nodetest.StartRestored(t, restored)
	for _, what := range []string{"PUT /locks/x", "PUT /elections/x?text=v", "DELETE /locks/x"} {
		r.As().Do(what, tokenHeader, token).Want(t, what, 409, "WRONG_CLUSTER")
	}
	r.As().Do("POST /jobs/j/done?key=k", tokenHeader, job).Want(t, "done", 409, "WRONG_CLUSTER")

	// Release 0.2.0 issued the same token without the cluster.
	b, err := base64.RawURLEncoding.DecodeString(token)
	testenv.Must(t, err)
	b[0] = 1
	old.As().Do("PUT /locks/x", tokenHeader, base64.RawURLEncoding.EncodeToString(b[:len(b)-16])).Want(t, "a token of 0.2.0", 200, "")
}

// A node cannot tell a closed connection from a half-closed one until it writes. Either way no
// grant may be left without a token.
func TestLockGrantToClosedConnectionIsReleased(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	send := func(name string) *net.TCPConn {
		conn, err := net.Dial("tcp", r.Config().HTTPListen)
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
	r.As().Do("POST /locks/half").Want(t, "its lock", 423, "LOCKED")

	// If the node responds before it notices the close, the lock stays held, and the test tries
	// another one.
	tries, name := 0, ""
	testenv.Eventually(t, "a release", func() bool {
		if name != "" && strings.Contains(r.As().Do("GET /locks/"+name+"/why").Body, "RELEASED") {
			return true
		}
		if tries++; tries%100 == 1 {
			name = fmt.Sprint("closed-", tries)
			send(name).Close()
		}
		return false
	})
}

func TestLockAcquireAfterReleaseByKey(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	for _, path := range []string{"/locks/x?ttl=1h", "/elections/x?ttl=1h&wait=1h", "/jobs/x?ttl=1h&key=k"} {
		r.As().Do("DELETE "+path, keyHeader, path).Want(t, "the release", 200, "")
		r.As().Do("POST "+path, keyHeader, path).Want(t, "the late acquire", 409, "NOT_HELD")
	}
	waitFree(r, "x")
}

func TestJobRetryReturnsEndedGrant(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	const post = "POST /jobs/j?key=k&ttl=1h"
	first := r.As().Do(post, keyHeader, "k").Want(t, "the job", 200, "")
	r.As().Do("DELETE /jobs/j", tokenHeader, first.Text("token")).Want(t, "its failure", 200, "")
	if retry := r.As().Do(post, keyHeader, "k"); retry.Text("fence") != first.Text("fence") || retry.Text("expires_in") != "0.000s" {
		t.Errorf("%v, and then %v", first, retry)
	}
}
