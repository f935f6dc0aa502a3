//go:build integration

package daemon

import (
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestStreamsWaitForAQuorum restarts all nodes and connects to the first one while it is alone.
func TestStreamsWaitForAQuorum(t *testing.T) {
	t.Parallel()
	cfgs := ClusterConfigs(t, 3)
	nodes := StartAll(t, cfgs)
	WaitLeader(nodes)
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
		r.Stop()
	}
	first := StartWith(t, cfgs[0], func(d *Daemon) { d.apiTimeout = 0 })
	testenv.Eventually(t, "the API", func() bool { return first.d.api.Load() != nil })
	var resumed, fresh []*eventSource
	for i, path := range paths {
		resumed, fresh = append(resumed, first.stream(path, ids[i])), append(fresh, first.stream(path, ""))
	}
	members := first.stream("/members/events", "")
	first.stream("/sessions/1/events", "")
	WaitLeader([]*Node{first, Start(t, cfgs[1]), Start(t, cfgs[2])})
	members.expect("STATE")
	for _, s := range fresh {
		s.expect("GAP")
	}
	acquire(t, first, "/locks/a?ttl=1h")
	for _, s := range append(resumed, fresh...) {
		s.expect("GRANTED")
	}
}
