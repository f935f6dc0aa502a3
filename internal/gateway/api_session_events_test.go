package gateway_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestSessionStreamResumes(t *testing.T) {
	t.Parallel()
	r := runReady(t, nodetest.SingleConfig(t, "n1"))
	opened := r.As().Retry("POST /sessions?ttl=1h", "").Want(t, "open", 200, "")
	session, secret := opened.Text("session"), opened.Text("secret")
	grant := func(seq int, name string) {
		token := acquire(t, r, "/locks/"+name+"?ttl=1h")
		r.As().Retry("POST /locks/"+name+"/acquire", fmt.Sprintf(`{"session":%q,"secret":%q,"seq":%d,"wait":"1h"}`, session, secret, seq)).Want(t, "queue", 200, "")
		r.Do("DELETE /locks/"+name, tokenHeader, token).Want(t, "release", 200, "")
	}
	path := "/sessions/" + session + "/events"
	s := stream(r, path, "").position()
	grant(1, "a")
	s.expect("GRANTED").close()
	grant(2, "b")
	streams := []*eventSource{
		stream(r, path, s.lastID).expect("GRANTED"),
		stream(r, path, "0").expect("GRANTED", "GRANTED"),
		stream(r, path, "7").expect("GAP"),
		stream(r, path, "1."+strings.Repeat("0", 32)).expect("GAP"),
	}
	r.As().Retry("DELETE /sessions/"+session, fmt.Sprintf(`{"secret":%q}`, secret))
	for _, s := range streams {
		s.expect("SESSION_EXPIRED")
	}
	stream(r, path, s.lastID).expect("GRANTED", "SESSION_EXPIRED")
	stream(r, path+"?namespace=other", "0").expect("GAP") // and no events
}

func TestStreamsCheckTheClusterParameter(t *testing.T) {
	t.Parallel()
	r := runReady(t, nodetest.SingleConfig(t, "n1"))
	cluster := r.Service().Cluster()
	for _, path := range []string{"/locks/a/events", "/elections/a/events", "/events", "/sessions/1/events", "/members/events"} {
		if got := r.Do("GET " + path + "?cluster=c0ffee"); got.Text("code") != "WRONG_CLUSTER" {
			t.Errorf("%s: %v", path, got)
		}
		if kind, open := stream(r, path+"?cluster="+cluster, "").next(); !open || kind == "ERROR" {
			t.Errorf("%s: %q (open: %t)", path, kind, open)
		}
	}
}
