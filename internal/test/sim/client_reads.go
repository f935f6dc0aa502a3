package sim

import (
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

// Clients read from arbitrary nodes only if seed%readerCycle is in readerSeeds. Other seeds consume
// no randomness for these reads, so changes here do not invalidate the seeds recorded for other
// mutants.
const readerCycle = 31

var readerSeeds = []uint64{0, 11, 16, 18, 19, 22, 25, 28}

// readAnywhere makes a few clients read from one node in quick succession, so that some reads
// arrive while a read barrier is in flight.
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
				q.atLeast = c.index // read its own writes
			case 1, 2:
				// read the writes of another client that shared its index.
				q.atLeast = w.oracle.highestAck
			case 3:
				q.atLeast = w.oracle.highestAck + ahead
			}
			c.readAt(q)
		})
	}
	// The service has one barrier in flight at a time, but other users of the node may request one
	// concurrently.
	n.later(w.between(0, 10*time.Millisecond), func() { n.prove(pendingRead{floor: uint64(len(w.oracle.committed))}) })
}

// readAt sends the query to its node, and retries on other nodes after a rejection or a timeout.
func (c *client) readAt(q query) {
	w, what := c.w, "read at any node"
	if q.stale = q.atLeast != 0; q.stale {
		what = "read with a minimum index"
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
