package node

import (
	"math"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// unknownAge is the age of a state that was never known to be current.
const unknownAge time.Duration = math.MaxInt64

// commitPoint states that the cluster had committed no entry after index at the given time. The
// zero value states nothing.
type commitPoint struct {
	index uint64
	at    time.Duration
}

func (p commitPoint) age(now time.Duration) time.Duration {
	if p.index == 0 {
		return unknownAge
	}
	return max(now-p.at, 0)
}

// freshness bounds the staleness of the applied state. Neither the leader's role nor a message from
// a leader proves freshness: the leader may be deposed, and a follower may lag.
type freshness struct {
	mu      sync.Mutex
	reached commitPoint // latest point that the state machine has applied
	next    commitPoint // fixed until applied, so that a member that always lags still advances
	newest  commitPoint
}

func (f *freshness) record(p commitPoint, applied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(applied)
	if p.index > 0 && (f.newest.index == 0 || p.at > f.newest.at) {
		f.newest = p
	}
}

func (f *freshness) advance(applied uint64) {
	switch {
	case f.newest.index <= applied:
		f.reached = f.newest
		f.next = f.newest
	case f.next.index <= applied:
		f.reached = f.next
		f.next = f.newest
	}
}

// points returns the latest point that is applied, and the latest point that is known.
func (f *freshness) points(applied uint64) (reached, newest commitPoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(applied)
	return f.reached, f.newest
}

// age returns the value of ReadResult.Age.
func (n *Node) age() time.Duration {
	if commit, ok := n.leaseIndex(); ok && n.apply.applied.Load() >= commit {
		return 0
	}
	reached, _ := n.freshness.points(n.apply.applied.Load())
	return reached.age(n.clock.now())
}

func (n *Node) recordCommitPoint(index uint64, at time.Duration) {
	n.freshness.record(commitPoint{index, at}, n.apply.applied.Load())
}

// shareFreshness records the leader's contact with a quorum, and adds the latest commit point to
// the outgoing heartbeats. The core ignores the Hint and Promise of a heartbeat in every release.
func (l *loop) shareFreshness(out *raft.Output, now time.Duration) {
	switch {
	case !out.State.Ready:
	case l.n.clock.lease.Load() > int64(now):
		l.n.recordCommitPoint(out.State.Commit, now)
	case out.Broadcast > 0:
		l.n.recordCommitPoint(out.State.Commit, now-out.Broadcast)
	}
	for i := range out.Send {
		if m := &out.Send[i]; m.Type == raft.MsgHeartbeat {
			_, newest := l.n.freshness.points(l.n.apply.applied.Load())
			m.Hint = newest.index
			m.Promise = newest.age(now)
		}
	}
}

// receiveFreshness records the commit point in a message from the leader. Releases up to 0.3.0 send
// none, so their heartbeats count as current.
func (l *loop) receiveFreshness(m *raft.Message, now time.Duration) {
	if m.Type == raft.MsgHeartbeat && m.Promise >= 0 && m.Promise != unknownAge {
		l.n.recordCommitPoint(max(m.Hint, m.Commit), now-m.Promise)
	}
}
