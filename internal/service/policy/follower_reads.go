package policy

import (
	"slices"
	"time"
)

// NodeState is the state of a node, leader or follower, when it receives a read.
type NodeState struct {
	Removed    bool
	Recovering bool          // the node's log is uninitialized or is missing previously acknowledged entries
	HasLeader  bool          // the node is the leader or knows the current leader
	Silence    time.Duration // time since the leader's last message; 0 on the leader
	Commit     uint64
	Applied    uint64
}

// ReadDecision is how a node handles a read that any node may serve.
type ReadDecision uint8

// Read decisions. For ReadRemoved and later values, the client retries on another node.
const (
	// ReadServe serves the read immediately from the applied state.
	ReadServe ReadDecision = iota
	// ReadWait waits for a read barrier that starts after the read arrived; see Readers.
	ReadWait
	// ReadFuture means that no node can serve the read, because the cluster has not reached the
	// requested index.
	ReadFuture
	// ReadRemoved means that this node is not a member.
	ReadRemoved
	// ReadRecovering means that this node is recovering its log.
	ReadRecovering
	// ReadCutOff means that this node has no contact with a leader.
	ReadCutOff
	// ReadLagging means that this node is too far behind.
	ReadLagging
)

// MaxReadLag is the maximum apply lag, in committed entries. A node that lags further does not
// queue reads.
const MaxReadLag = 4096

// AdmitRead decides how to handle a newly arrived read. If atLeast is 0, the read must be
// linearizable; otherwise any state that includes index atLeast suffices. timeout is the maximum
// time since the leader's last message.
//
// A read of an unapplied index waits for a barrier rather than for that entry: a single round
// distinguishes a lagging node from an index that was never committed.
func AdmitRead(s NodeState, atLeast uint64, timeout time.Duration) ReadDecision {
	switch {
	case s.Removed:
		return ReadRemoved
	case s.Recovering:
		return ReadRecovering
	case !s.HasLeader || s.Silence > timeout:
		return ReadCutOff
	case atLeast != 0 && s.Applied >= atLeast:
		return ReadServe
	case s.Commit > s.Applied+MaxReadLag:
		return ReadLagging
	}
	return ReadWait
}

// AfterBarrier decides how to handle a read whose barrier has passed, at which point everything
// committed before the read arrived is applied.
func AfterBarrier(applied, atLeast uint64) ReadDecision {
	if applied < atLeast {
		return ReadFuture
	}
	return ReadServe
}

// Readers holds the reads waiting at one node. One barrier is in flight at a time, and covers all
// reads that arrived before it started. Later reads share the next barrier, because the current
// one's index may predate them. The zero value is ready to use.
type Readers[C any] struct {
	calls    []C             // oldest first
	arrived  []time.Duration // arrival time of each call
	covered  int             // number of leading calls that the barrier covers
	inFlight bool
}

// Put queues a read. Call Begin afterward.
func (r *Readers[C]) Put(c C, now time.Duration) {
	r.calls = append(r.calls, c)
	r.arrived = append(r.arrived, now)
}

// Begin reports whether to request a barrier now. If it returns true, the caller must call End when
// the barrier finishes.
func (r *Readers[C]) Begin() bool {
	if r.inFlight || len(r.calls) == 0 {
		return false
	}
	r.inFlight = true
	r.covered = len(r.calls)
	return true
}

// End dequeues the reads covered by the finished barrier. The caller passes them to AfterBarrier if
// it succeeded, and rejects them as ReadCutOff otherwise. Call Begin afterward.
func (r *Readers[C]) End() []C {
	r.inFlight = false
	return r.pop(r.covered)
}

// Expire dequeues the reads that have timed out, which the caller rejects as ReadLagging.
// recheckAfter is the delay before the next check, or 0 if no reads are waiting.
func (r *Readers[C]) Expire(now, timeout time.Duration) (late []C, recheckAfter time.Duration) {
	n := 0
	for n < len(r.arrived) && now-r.arrived[n] >= timeout {
		n++
	}
	late = r.pop(n)
	if len(r.arrived) > 0 {
		recheckAfter = r.arrived[0] + timeout - now
	}
	return late, recheckAfter
}

// Len returns the number of waiting reads.
func (r *Readers[C]) Len() int { return len(r.calls) }

func (r *Readers[C]) pop(n int) []C {
	calls := slices.Clone(r.calls[:n])
	r.calls = slices.Delete(r.calls, 0, n)
	r.arrived = slices.Delete(r.arrived, 0, n)
	r.covered = max(r.covered-n, 0)
	return calls
}
