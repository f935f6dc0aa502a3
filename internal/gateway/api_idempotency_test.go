package daemon

import (
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft/node"
)

func TestIdempotencyKeyIsHonoredOrRejected(t *testing.T) {
	t.Parallel()
	r := Start(t, SingleConfig(t, "n1"))
	r.WaitReady()
	post := func(path, key string) Response {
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
	for _, s := range []Response{first, unkeyed} {
		resume := "/sessions/" + s.Text("session") + "/resume?secret=" + url.QueryEscape(s.Text("secret"))
		for _, step := range [][2]string{{"c", "1"}, {"c", "1"}, {"d", "2"}} {
			if a := post(resume, step[0]); a.Text("generation") != step[1] {
				t.Errorf("resume with key %s: %v, want generation %s", step[0], a, step[1])
			}
		}
	}

	r.Do("POST /timestamps", keyHeader, "e").Want(t, "timestamps", 400, "BAD_REQUEST")
	r.As().Send("POST /batch", `{"commands":[{"verb":"id.next","name":"default"}]}`, keyHeader, "e").Want(t, "a draw in a batch", 400, "BAD_REQUEST")
}

func TestQuorumWatchMeasuresTimeWithoutLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, events := &quorumWatch{limit: 3 * time.Second}, make(chan node.Event)
		defer close(events)
		go w.follow(events)
		for i, step := range []struct {
			event node.Event
			lost  bool // two seconds later
		}{
			{node.Event{}, false}, {node.Event{Leader: 1}, false}, {node.Event{Leader: 1}, false},
			{node.Event{}, false}, {node.Event{Term: 2}, true}, {node.Event{Leader: 2}, false},
		} {
			events <- step.event
			time.Sleep(2 * time.Second)
			if w.lost() != step.lost {
				t.Errorf("step %d: lost is %v", i, !step.lost)
			}
		}
	})
}
