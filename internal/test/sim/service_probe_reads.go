package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// natsLost is for how long a node is without an answered probe when NATS counts as lost.
const natsLost = 2 * time.Second

// carried reports whether a probe through the servers of the other members would come back to a node, from as many as
// make a majority with it. Who is alone has an outside NATS, and probes itself through that.
func (w *world) carried(n *node) bool {
	others, need := policy.Probed(n.conf().Members, n.id)
	for i := range others {
		if o := w.byID[others[i].ID]; o != nil && o.awake() && w.bus.reaches(o) {
			need--
		}
	}
	return need <= 0 && w.bus.reaches(n)
}

// handOver gives the leadership to a member that says of itself that it can serve; the peers' network carries the
// question.
func (r *leadership) handOver() {
	n, w := r.n, r.n.w
	successor := policy.Successor(n.conf().Members, n.id, func(m *raft.Member) bool {
		to := w.byID[m.ID]
		return to != nil && to.awake() && !w.net.blocked(n.id, m.ID) && w.carried(to)
	})
	if successor == 0 {
		return
	}
	err := n.core.TransferLeadership(successor, n.clock())
	w.note("node %d hands over to %d, which NATS reaches: %v", n.id, successor, err)
	if err == nil {
		w.operated("hand-over without NATS")
	}
	n.turn()
}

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

// sight is what a read saw.
type sight struct {
	held     string // see HeldIn
	digest   fnv    // of the lock
	found    bool   // the sequence, or the mark
	mayBegin bool   // the job
	id       uint64
	next     int64 // of the sequence
}

// looker is a read that waits for its index.
type looker struct {
	index uint64
	m     *message
}

// readThen proves a read's index and looks once that is applied. A proven read is final, whoever leads by then.
func (n *node) readThen(m *message) {
	n.prove(pendingRead{floor: m.read.floor, done: func(r raft.ReadState) {
		n.lookers = append(n.lookers, looker{r.Index, m})
		n.lookAll()
	}})
}

// lookAll answers the reads whose index is applied.
func (n *node) lookAll() {
	kept := n.lookers[:0]
	for _, l := range n.lookers {
		if l.index <= n.machine.applied {
			n.look(l.m)
		} else {
			kept = append(kept, l)
		}
	}
	n.lookers = kept
	n.passBarrier()
}

// look answers a read from what is applied.
func (n *node) look(m *message) {
	w, v, q := n.w, n.machine.service.Live(), m.read
	if q.view != nil {
		q.view(v)
		w.bus.respond(w, n, m, &answer{index: n.machine.applied})
		return
	}
	s := &sight{}
	if q.origin != nil {
		got, found := q.origin.whose(v)
		w.seen.originTold(n, q.origin, got, found)
	} else if q.job != nil {
		n.lookAtJob(q, s)
	} else if q.lock != "" {
		info, _ := v.Lock(namespace, q.lock)
		s.held, s.digest = seenHeld(&info), sightOf(&info)
	} else {
		info, found := v.Sequence(namespace, q.sequence)
		s.found, s.id, s.next = found, info.SequenceID, info.Next
	}
	w.seen.looked(n, q, s)
	w.bus.respond(w, n, m, &answer{index: n.machine.applied, seen: s})
}
