package gateway_test

import (
	"net/url"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestIdempotencyKeyIsHonoredOrIgnored(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	r.WaitReady()
	post := func(path, key string) nodetest.Response {
		t.Helper()
		return r.As().Retry("POST "+path, "", keyHeader, key).Want(t, path, 200, "")
	}
	first, again, other := post("/sessions?ttl=1h", "a"), post("/sessions?ttl=1h", "a"), post("/sessions?ttl=1h", "b")
	if again.Text("session") != first.Text("session") || again.Text("secret") != first.Text("secret") {
		t.Errorf("a retry got %v, want %v", again, first)
	}
	if other.Text("session") == first.Text("session") || other.Text("secret") == first.Text("secret") {
		t.Errorf("another key got %v", other)
	}
	r.Do("POST /sessions?ttl=2h", keyHeader, "a").Want(t, "the key with another TTL", 409, "REQUEST_REUSED")

	unkeyed := r.As().Retry("POST /sessions?ttl=1h", "").Want(t, "open without a key", 200, "")
	for _, s := range []nodetest.Response{first, unkeyed} {
		resume := "/sessions/" + s.Text("session") + "/resume?secret=" + url.QueryEscape(s.Text("secret"))
		for _, step := range [][2]string{{"c", "1"}, {"c", "1"}, {"d", "2"}} {
			if a := post(resume, step[0]); a.Text("generation") != step[1] {
				t.Errorf("resume with key %s: %v, want generation %s", step[0], a, step[1])
			}
		}
	}

	// These routes ignore the key.
	post("/timestamps", "e")
	r.As().Retry("POST /batch", `{"commands":[{"verb":"id.next","name":"default"}]}`, keyHeader, "e").Want(t, "an allocation in a batch", 200, "")
}
