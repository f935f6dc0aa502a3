package sim

import (
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// query is a read of a lock, a sequence, a job or the origin of an ID.
type query struct {
	lock, sequence string
	origin         *origin
	job            *job
	run            *policy.RunQuery
	view           func(replicated.Reader) // set by a gateway, which reads the view directly
	fence          uint64                  // fencing token under which the job is about to start
	stale          bool
	at             *node  // node that must serve the read locally; nil means the leader, or any node if stale
	atLeast        uint64 // minimum applied index
	floor          uint64 // highest index acknowledged to any client when the query was sent
}

// readResult is the result of a read.
type readResult struct {
	held     string // see HeldIn
	digest   fnv    // digest of the lock
	found    bool   // the sequence or mark exists
	mayBegin bool   // the job may start
	id       uint64
	next     int64 // the sequence's next number
	run      *runResult
}

// indexedRead is a read that waits for its index to be applied.
type indexedRead struct {
	index uint64
	m     *message
}

// readThen obtains a read index and serves the read once that index is applied. The read stays
// valid even if leadership changes in between.
func (n *node) readThen(m *message) {
	if n.readUnderLease(m) {
		return
	}
	n.prove(pendingRead{floor: m.read.floor, done: func(r raft.ReadState) {
		n.indexedReads = append(n.indexedReads, indexedRead{r.Index, m})
		n.serveIndexedReads()
	}})
}

// serveIndexedReads serves the reads whose index has been applied.
func (n *node) serveIndexedReads() {
	kept := n.indexedReads[:0]
	for _, l := range n.indexedReads {
		if l.index <= n.machine.applied {
			n.serveQuery(l.m)
		} else {
			kept = append(kept, l)
		}
	}
	n.indexedReads = kept
	n.passBarrier()
}

// serveQuery serves a read from the applied state.
func (n *node) serveQuery(m *message) {
	w, v, q := n.w, n.machine.service.Live(), m.read
	if q.view != nil {
		q.view(v)
		w.bus.respond(w, n, m, &response{index: n.machine.applied})
		return
	}
	s := &readResult{}
	if q.origin != nil {
		got, found := q.origin.lookup(v)
		w.seen.checkOrigin(n, q.origin, got, found)
	} else if q.run != nil {
		s.run = n.lookUpRun(*q.run, q.fence)
	} else if q.job != nil {
		n.readJob(q, s)
	} else if q.lock != "" {
		info, _ := v.Lock(namespace, q.lock)
		s.held, s.digest = seenHeld(&info), readResultOf(&info)
	} else {
		info, found := v.Sequence(namespace, q.sequence)
		s.found, s.id, s.next = found, info.SequenceID, info.Next
	}
	w.seen.checkRead(n, q, s)
	w.bus.respond(w, n, m, &response{index: n.machine.applied, seen: s})
}
