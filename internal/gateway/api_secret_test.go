package gateway_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/url"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// plainValue returns what any user can compute from the key of a login without a name or a password.
func plainValue(purpose, key string) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, `%s 0 "" "" "default" %q`, purpose, key))
	return sum[:]
}

func plainSessionSecret(key string) string {
	sum := sha256.Sum256(append([]byte("session "), plainValue("secret", key)...))
	return base64.StdEncoding.EncodeToString(sum[:16])
}

func TestKeyDoesNotRevealSessionSecret(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	opened := r.As().Retry("POST /sessions?ttl=1h", "", keyHeader, "k").Want(t, "open", 200, "")
	closeWith := "DELETE /sessions/" + opened.Text("session") + "?secret="
	r.Do(closeWith+url.QueryEscape(plainSessionSecret("k"))).Want(t, "close with the computed secret", 403, "DENIED")

	r.Stop()
	r = nodetest.Start(t, *r.Config())
	r.WaitReady()
	again := r.As().Retry("POST /sessions?ttl=1h", "", keyHeader, "k").Want(t, "retry after a restart", 200, "")
	wantSameFields(t, "POST /sessions", again, opened, "session", "secret")
}

func wantSameFields(t *testing.T, what string, got, want nodetest.Response, fields ...string) {
	t.Helper()
	for _, name := range fields {
		if want.Fields[name] == nil || fmt.Sprint(got.Fields[name]) != fmt.Sprint(want.Fields[name]) {
			t.Errorf("a retry of %s returned %v, want the %s of %v", what, got, name, want)
		}
	}
}

// keyedRequests has a request for each use of a key, and the fields that a retry must repeat.
var keyedRequests = map[string][]string{
	"POST /sessions?ttl=1h":           {"session", "secret"},
	"POST /locks/x?ttl=1h&owner=test": {"fence"},
	"POST /ids?count=2":               {"ids"},
}

func TestRetriesSurviveEndOfUpgrade(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	testenv.CopyOldData(t, cfg.DataDir)
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	before := map[string]nodetest.Response{}
	for what := range keyedRequests {
		before[what] = r.As().Retry(what, "", keyHeader, "k").Want(t, what, 200, "")
	}
	if got, want := before["POST /sessions?ttl=1h"].Text("secret"), plainSessionSecret("k"); got != want {
		t.Errorf("POST /sessions before the finish returned the secret %q, want %q as on an earlier release", got, want)
	}

	nodetest.Admin(r, "upgrade.finish", "{}")
	for what, fields := range keyedRequests {
		wantSameFields(t, what, r.As().Retry(what, "", keyHeader, "k").Want(t, what, 200, ""), before[what], fields...)
	}
	token := before["POST /locks/x?ttl=1h&owner=test"].Text("token")
	r.As().Retry("PUT /locks/x", "", tokenHeader, token).Want(t, "renew with the earlier token", 200, "")
	r.As().Retry("DELETE /locks/x?ttl=1h&owner=test", "", keyHeader, "k").Want(t, "release by the earlier key", 200, "")
	waitFree(r, "x")

	later := r.As().Retry("POST /sessions?ttl=1h", "", keyHeader, "later").Want(t, "open after the finish", 200, "")
	if later.Text("secret") == plainSessionSecret("later") {
		t.Errorf("POST /sessions after the finish returned the computable secret, want another")
	}
}
