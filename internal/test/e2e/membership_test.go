//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestEndToEndMembership grows a cluster from one node to three and then five, replaces each
// member, shrinks it to three, transfers leadership twenty times, restarts each node and removes
// the leader, all under load. No operation may fail, no outage may exceed two seconds, and the
// whole history must be linearizable.
func TestEndToEndMembership(t *testing.T) {
	c := newCluster(t, buildHashing(t), 5)
	all := c.Members
	for i, port := range freePorts(t, len(all)) {
		// Use the default routes of the embedded NATS servers, which follow the membership.
		all[i].Unset("--peers", "--nats-routes")
		all[i].Route = ""
		all[i].Peer = fmt.Sprintf("127.0.0.1:%d", port)
		all[i].Configure("--peer-advertise", all[i].PeerAddress())
	}
	w := newWorkload(c, locks) // clients know all five nodes from the start
	c.Members = all[:1]
	c.start(c.Members...)

	join := func(nd *node) {
		c.join(nd, false)
		c.Members = append(slices.Clone(c.Members), nd)
	}
	w.during(clients, func(context.Context) {
		for _, nd := range all[1:] {
			w.do("join", func() { join(nd) })
		}
		c.expectVoters("n1", "n2", "n3", "n4", "n5")
		for _, nd := range all {
			w.do("replacement", func() { nd.Terminate(t); c.join(nd, true) })
		}
		c.expectVoters("n1", "n2", "n3", "n4", "n5")
		for _, nd := range []*node{all[4], all[3]} {
			w.do("removal", func() { c.remove(nd) })
		}
		c.expectVoters("n1", "n2", "n3")
		tries := 0
		for i := range 20 {
			w.do("transfer", func() { tries += c.lead(c.Members[i%3]) })
		}
		if tries > 25 {
			t.Errorf("20 transfers took %d attempts", tries)
		}
		for _, nd := range c.Members {
			w.do("restart", func() { nd.Terminate(t); c.start(nd) })
		}
		leader := c.waitLeader(nil)
		w.do("removal of the leader", func() { c.remove(leader) })
		w.do("return of the removed leader", func() { join(leader) })
		c.expectVoters("n1", "n2", "n3")
	})
	w.reportPauses(2 * time.Second)
	if len(w.errs) > 0 {
		t.Errorf("operations failed: %v", w.errs)
	}
}
