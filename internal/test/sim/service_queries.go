package sim

import (
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// query asks for a lock, for a sequence, for a job, or where something came from.
type query struct {
	lock, sequence string
	origin         *origin
	job            *job
	view           func(*replicated.View) // of a gateway, which reads for itself
	fence          uint64                 // under which the job is about to begin
	stale          bool
	at             *node  // that is to answer from its own state; nil: the leader, or anybody if stale
	atLeast        uint64 // index that this state has to have
	floor          uint64 // the highest index that was acknowledged to anybody when it was asked
}

// readResult is what a read saw.
type readResult struct {
	held     string // see HeldIn
	digest   fnv    // of the lock
	found    bool   // the sequence, or the mark
	mayBegin bool   // the job
	id       uint64
	next     int64 // of the sequence
}

// indexedRead is a read that waits for its index.
type indexedRead struct {
	index uint64
	m     *message
}

// readThen proves a read's index and looks once that is applied. A proven read is final, whoever leads by then.
func (n *node) readThen(m *message) {
	n.prove(pendingRead{floor: m.read.floor, done: func(r raft.ReadState) {
		n.indexedReads = append(n.indexedReads, indexedRead{r.Index, m})
		n.serveIndexedReads()
	}})
}

// serveIndexedReads answers the reads whose index is applied.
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

// serveQuery answers a read from what is applied.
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
