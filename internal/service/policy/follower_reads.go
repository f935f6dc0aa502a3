package policy

import (
	"slices"
	"time"
)

// NodeState is what a node, leader or not, knows of its place in the cluster when it is asked to read.
type NodeState struct {
	Removed    bool
	Recovering bool          // its log lacks something that it once acknowledged, or is blank
	HasLeader  bool          // it leads, or knows who does
	Silence    time.Duration // since the leader's last message; 0 on the leader
	Commit     uint64
	Applied    uint64
}

// ReadDecision is what a node does about a read that any node may answer.
type ReadDecision uint8

// The verdicts. After those from ReadRemoved on the client asks another node.
const (
	ReadServe      ReadDecision = iota // from the applied state, now
	ReadWait                           // for a read barrier that begins after the read came: see Readers
	ReadFuture                         // no node can answer: the cluster has not come as far as the index
	ReadRemoved                        // this node is no member
	ReadRecovering                     // it is getting its log back
	ReadCutOff                         // it hears no leader
	ReadLagging                        // it is too far behind
)

// MaxReadLag is how many committed entries a node may have left to apply and still let a read wait.
const MaxReadLag = 4096

// AdmitRead says what to do about a read that has just come. With atLeast 0 it is to be linearizable; otherwise any state
// that has the entry atLeast will do. timeout is how long the leader may be silent.
//
// A read of an entry that is not applied waits for a barrier, not for the entry: one round tells a node that is behind from an
// index that nobody was given.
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

// AfterBarrier says what to do about a read whose barrier has passed: all is applied that was committed when it came.
func AfterBarrier(applied, atLeast uint64) ReadDecision {
	if applied < atLeast {
		return ReadFuture
	}
	return ReadServe
}

// Readers are the reads that wait at one node. One barrier is under way at a time, for all that came before it began; those that come
// later share the next, because its index may be older than they are. The zero value is ready.
type Readers[C any] struct {
	calls    []C             // oldest first
	arrived  []time.Duration // of each
	covered  int             // so many of the first came before the barrier
	inFlight bool
}

// Put lets a read wait. Call Begin after it.
func (r *Readers[C]) Put(c C, now time.Duration) {
	r.calls, r.arrived = append(r.calls, c), append(r.arrived, now)
}

// Begin reports whether a barrier is to be asked for now. Each true has to be followed by an End.
func (r *Readers[C]) Begin() bool {
	if r.inFlight || len(r.calls) == 0 {
		return false
	}
	r.inFlight, r.covered = true, len(r.calls)
	return true
}

// End takes the reads of the barrier that has ended: for AfterBarrier if it passed, to be refused as ReadCutOff if it failed. Call
// Begin after it.
func (r *Readers[C]) End() []C {
	r.inFlight = false
	return r.pop(r.covered)
}

// Expire takes the reads that have waited for timeout, to be refused as ReadLagging, and says after what time to look again;
// 0: nothing waits.
func (r *Readers[C]) Expire(now, timeout time.Duration) (late []C, again time.Duration) {
	n := 0
	for n < len(r.arrived) && now-r.arrived[n] >= timeout {
		n++
	}
	if late = r.pop(n); len(r.arrived) > 0 {
		again = r.arrived[0] + timeout - now
	}
	return late, again
}

// Len is how many reads wait.
func (r *Readers[C]) Len() int { return len(r.calls) }

func (r *Readers[C]) pop(n int) []C {
	calls := slices.Clone(r.calls[:n])
	r.calls, r.arrived = slices.Delete(r.calls, 0, n), slices.Delete(r.arrived, 0, n)
	r.covered = max(r.covered-n, 0)
	return calls
}
