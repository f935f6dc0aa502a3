package sim

import (
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

// Clients read at any node in the seeds that leave one of readerSeeds when divided by readerCycle. In the others nothing is drawn for
// that, so that a change here leaves alone the seeds that are recorded for other guards.
const readerCycle = 31

var readerSeeds = []uint64{0, 11, 16, 18, 19, 22, 25, 28}

// readAnywhere has a few clients read at one node, so close behind each other that they meet a barrier under way.
func (w *world) readAnywhere() {
	n := w.anyNode()
	for range 1 + w.act.intn(4) {
		c, q := w.anyClient(), query{at: n}
		if w.chance(3) {
			q.sequence = sequences[w.act.intn(len(sequences))].name
		} else {
			q.lock = allLocks[w.act.intn(len(allLocks))]
		}
		kind, ahead := w.act.intn(8), uint64(1)<<w.act.intn(12)
		c.later(w.between(0, 5*time.Millisecond), func() {
			switch kind {
			case 0:
				q.atLeast = c.index // its own writes
			case 1, 2:
				q.atLeast = w.oracle.highestAck // those of another client, which passed the index on
			case 3:
				q.atLeast = w.oracle.highestAck + ahead
			}
			c.readAt(q)
		})
	}
	// The service has one barrier under way at a time. Whoever else uses the node may ask beside it.
	n.later(w.between(0, 10*time.Millisecond), func() { n.prove(pendingRead{floor: uint64(len(w.oracle.committed))}) })
}

// readAt asks the node of the query, and others where that one refuses or is silent.
func (c *client) readAt(q query) {
	w, what := c.w, "read at any node"
	if q.stale = q.atLeast != 0; q.stale {
		what = "read at least at an index"
	}
	attempts, begun := 0, w.now
	c.request(what, 0, func() (message, bool) {
		try := q
		try.floor = w.oracle.highestAck
		if attempts++; attempts > 1 {
			try.at = w.nodes[c.rnd.intn(len(w.nodes))]
		}
		return message{read: &try}, attempts <= 3
	}, func(a *response, _ lease.Instant) { w.seen.read(c, &q, a, begun) })
}
