//go:build integration

package daemon

import (
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestStreamsWaitForAQuorum restarts all nodes and connects to the first one while it is alone.
func TestStreamsWaitForAQuorum(t *testing.T) {
	t.Parallel()
	cfgs := staticConfigs(t, 3)
	nodes := runAll(t, cfgs)
	leaderOf(nodes)
	paths := []string{"/locks/a/events", "/events?prefix=a"}
	var ids []string
	for _, path := range paths {
		s := nodes[1].stream(path, "").position()
		for s.lastID == "00.0" { // an election delayed the start
			s.next()
		}
		ids = append(ids, s.lastID)
	}
	for _, r := range nodes {
		r.halt()
	}
	first := runWith(t, cfgs[0], func(d *Daemon) { d.apiTimeout = 0 })
	testenv.Eventually(t, "the API", func() bool { return first.d.api.Load() != nil })
	var resumed, fresh []*eventSource
	for i, path := range paths {
		resumed, fresh = append(resumed, first.stream(path, ids[i])), append(fresh, first.stream(path, ""))
	}
	members := first.stream("/members/events", "")
	first.stream("/sessions/1/events", "")
	leaderOf([]*running{first, run(t, cfgs[1]), run(t, cfgs[2])})
	members.expect("STATE")
	for _, s := range fresh {
		s.expect("GAP")
	}
	take(t, first, "/locks/a?ttl=1h")
	for _, s := range append(resumed, fresh...) {
		s.expect("GRANTED")
	}
}
