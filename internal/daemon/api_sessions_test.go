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
	r := run(t, testConfig(t, "n1"))
	r.waitReady()
	post := func(path, key string) told {
		t.Helper()
		return r.as().retry("POST "+path, "", keyHeader, key).want(t, path, 200, "")
	}
	first, again, other := post("/sessions?ttl=1h", "a"), post("/sessions?ttl=1h", "a"), post("/sessions?ttl=1h", "b")
	if again.text("session") != first.text("session") || again.text("secret") != first.text("secret") {
		t.Errorf("a retry got %v, want %v", again, first)
	}
	if other.text("session") == first.text("session") || other.text("secret") == first.text("secret") {
		t.Errorf("another key got %v", other)
	}
	r.ask("POST /sessions?ttl=2h", keyHeader, "a").want(t, "the key with another TTL", 409, "REQUEST_REUSED")

	unkeyed := r.as().retry("POST /sessions?ttl=1h", "").want(t, "open without a key", 200, "")
	for _, s := range []told{first, unkeyed} {
		resume := "/sessions/" + s.text("session") + "/resume?secret=" + url.QueryEscape(s.text("secret"))
		for _, step := range [][2]string{{"c", "1"}, {"c", "1"}, {"d", "2"}} {
			if a := post(resume, step[0]); a.text("generation") != step[1] {
				t.Errorf("resume with key %s: %v, want generation %s", step[0], a, step[1])
			}
		}
	}

	r.ask("POST /timestamps", keyHeader, "e").want(t, "timestamps", 400, "BAD_REQUEST")
	r.as().send("POST /batch", `{"commands":[{"verb":"id.next","name":"default"}]}`, keyHeader, "e").want(t, "a draw in a batch", 400, "BAD_REQUEST")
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
