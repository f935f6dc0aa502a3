package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft/node"
)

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
