package node

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// statusPeriod is the maximum age of the periodically refreshed parts of a Status: peer progress
// and the configurations.
const statusPeriod = 20 * time.Millisecond

// Status is a copy of a node's state and its view of the cluster. Role, Term, Leader and the
// indexes reflect the loop's last turn. Peers and the configurations may lag by up to 20 ms.
type Status struct {
	ID          raft.MemberID
	Name        string
	Incarnation raft.Incarnation
	ClusterID   raft.ClusterID // zero if not yet known

	Role       raft.Role
	Term       uint64
	Leader     raft.MemberID // 0 if unknown
	LeaderName string
	// LeaderContact is the time since the leader's last message. It is 0 on the leader and if no
	// leader is known.
	LeaderContact time.Duration

	Commit  uint64
	Applied uint64
	Durable uint64 // last index persisted locally
	First   uint64 // first index in the log; earlier entries are in the snapshot
	Last    uint64
	// LogBytes is the total raft.Entry.Size of the log's entries, if the log implements
	// storage.Sizer.
	LogBytes int64
	Snapshot *raft.SnapshotMeta // latest local snapshot, or nil

	Leading    bool // LeadershipContext is active
	Ready      bool // the Ready channel is closed
	Recovering bool // the log is missing entries that this member once acknowledged
	Blank      bool // uninitialized: the log is empty and the member may not vote or campaign yet
	Stalled    bool // the disk is stalled or full, so this member does not campaign
	Full       bool // a write is waiting for disk space
	Removed    bool // this member was removed from the cluster
	// NotReady is the reason why Ready is false. It is empty once the node is ready.
	NotReady string
	// Joining describes the progress of a pending request to join the cluster or to update this
	// member's record. It is empty if no request is pending.
	Joining string
	// JoinPending is true if Joining describes a join request, and not an update or a lack of join
	// addresses.
	JoinPending bool
	// RefusedBy lists the members that rejected this node's connections in the last 10 s and have
	// accepted none since, each as "name: reason". A member that stopped because its log conflicts
	// with this node's is listed until it is replaced or removed.
	RefusedBy []string
	// Awaited lists the static members that bootstrap is waiting for. FirstStart formats the list
	// as text.
	Awaited      []Awaited
	unknownPeers []string // other nodes that were rejected during bootstrap
	// ClusterVersion is the highest command version that may be proposed.
	ClusterVersion uint32
	Lease          bool
	// CommitStall is how long this member's log has had uncommitted entries without any commit. It is
	// 0 if no leader is known, and until the wait exceeds both 2 s and four election timeouts.
	CommitStall time.Duration
	// Transferee is the target of the leader transfer in progress, or 0.
	Transferee raft.MemberID

	Active        raft.Configuration // last committed configuration
	ActiveIndex   uint64
	Proposed      *raft.Configuration // current configuration if it is uncommitted, or nil
	ProposedIndex uint64

	Peers []PeerStatus // leader only; sorted by ID

	Core raft.Stats // counters of the Raft core
}

// PeerStatus is the leader's view of another member.
type PeerStatus struct {
	ID            raft.MemberID
	Name          string
	Match         uint64 // last index known to be durable on the peer
	Next          uint64 // next index to send
	State         string // probe, replicate or snapshot
	InflightBytes int
	// LastContact is the time since the peer's last response in this term, or since this member
	// became leader if the peer has not responded. It is negative if the peer was added or replaced
	// in this term and has not responded yet.
	LastContact time.Duration
	Counted     bool // true if the peer's acknowledgements count toward the quorum
	Leaving     bool // true if the peer was removed and is still being notified
	// Role is the peer's role in the current configuration: follower, standby or learner.
	Role raft.Role
	// WarmupRound is the current catch-up round of a learner that is marked for promotion, starting
	// at 1. It is 0 for other peers.
	WarmupRound int
	// SnapshotIndex is the index of the snapshot being sent to the peer. The peer has received
	// SnapshotSent of its SnapshotSize bytes.
	SnapshotIndex              uint64
	SnapshotSent, SnapshotSize int64
	// Phi is the failure detector's suspicion level, or 0 if no detector is configured.
	Phi float64
}

// refreshStatus publishes the periodically refreshed parts of Status. The stored value is never
// modified afterwards.
func (l *loop) refreshStatus(now time.Duration) {
	l.stale = false
	core, n := l.core.Status(), l.n
	leader, _ := l.config.Member(l.soft.Leader)
	s := &Status{
		ID: n.cfg.ID, Name: n.cfg.Name, Incarnation: n.startupState.Incarnation,
		Role: l.soft.Role, Term: l.soft.Term, Leader: l.soft.Leader, LeaderName: leader.Name,
		Durable: core.Durable, Removed: core.Removed,
		Recovering: l.soft.Recovering, Blank: l.soft.Blank, Stalled: l.disk.stalled,
		Full: l.disk.full, Transferee: core.Transferee,
		Active: core.Active, ActiveIndex: core.ActiveIndex, Proposed: core.Proposed, ProposedIndex: core.ProposedIndex,
		Core: l.core.Stats, Awaited: awaitedOf(core.Awaited, &l.config),
	}
	if n.clusterExists.Load() {
		s.Awaited = nil
	}
	for _, p := range core.Peers {
		m, listed := l.config.Member(p.ID)
		if listed {
			l.reachable(m, p.LastContact > 0 && now-p.LastContact <= n.cfg.ElectionTimeoutMax)
		}
		if p.Unheard {
			p.LastContact = 0
		}
		s.Peers = append(s.Peers, PeerStatus{ID: p.ID, Name: m.Name, Match: p.Match, Next: p.Next, State: p.State,
			InflightBytes: p.InflightBytes, LastContact: p.LastContact, Counted: p.Counted, Leaving: p.Leaving,
			Role: roleOf(&m), WarmupRound: p.WarmupRound, SnapshotIndex: p.SnapshotIndex, Phi: l.phi(p.ID, now)})
	}
	n.status.Store(s)
	if l.bootstrapLog.waiting || len(s.Awaited) > 0 {
		status := *s
		status.Awaited, status.unknownPeers = n.rejections.explain(s.Awaited, now)
		l.bootstrapLog.report(n, &status, now)
	}
}

// reachable emits an event when a member stops or resumes responding to this leader.
func (l *loop) reachable(m raft.Member, responsive bool) {
	if l.unreachable[m.ID] == !responsive {
		return
	}
	if l.unreachable == nil {
		l.unreachable = make(map[raft.MemberID]bool)
	}
	l.unreachable[m.ID] = !responsive
	l.n.events.publish(EventStatus, func(e *Event) {
		e.Member = m
		e.Reachable = responsive
	})
}

// roleOf returns a member's configured role, regardless of its current election state.
func roleOf(m *raft.Member) raft.Role {
	switch {
	case m.Learner:
		return raft.Learner
	case m.Standby:
		return raft.Standby
	}
	return raft.Follower
}

// Status returns the node's current status, or its final status if the node has stopped. It may be
// called from any goroutine and does not wait for the loop. The caller may retain the result, but
// must not modify the data behind its pointers and slices.
func (n *Node) Status() Status {
	s := *n.status.Load()
	now := n.clock.now()
	s.ClusterID = n.clusterID()
	s.ClusterVersion = n.version.Load()
	s.RefusedBy = n.rejections.rejectedBy(now, &s.Active, s.Proposed)
	s.Awaited, s.unknownPeers = n.rejections.explain(s.Awaited, now)
	if n.clusterExists.Load() {
		// The loop may not have refreshed the status yet.
		s.Awaited = nil
		s.unknownPeers = nil
	}
	if progress := n.joining.Load(); progress != nil {
		s.Joining = progress.text
		s.JoinPending = progress.pending
	}
	if n.snaps != nil {
		if info := n.snaps.newest.Load(); info != nil {
			s.Snapshot = &info.Meta
		}
	}
	if sizer, ok := n.cfg.Log.(storage.Sizer); ok {
		s.LogBytes = sizer.Bytes()
	}
	s.First = n.base.Load() + 1
	s.Applied = n.apply.applied.Load()
	s.Commit = n.commit.Load()
	s.Last = n.last.Load()
	s.CommitStall = n.commitStall(&s, now)
	if s.Leader != 0 && s.Leader != s.ID {
		s.LeaderContact = max(now-time.Duration(n.leaderContact.Load()), 0)
	}
	peers := make([]PeerStatus, len(s.Peers))
	for i, p := range s.Peers {
		if p.LastContact > 0 {
			p.LastContact = max(now-p.LastContact, 0)
		} else {
			p.LastContact = -1
		}
		p.SnapshotSent, p.SnapshotSize = n.snapshotSender.sent(p.ID)
		peers[i] = p
	}
	s.Peers = peers
	s.Leading = n.leadership.context().Err() == nil
	s.Lease = n.clock.leased()
	select {
	case <-n.ready:
		s.Ready = true
	default:
		s.NotReady = n.notReadyReason(&s)
	}
	return s
}

// commitStall returns the value of Status.CommitStall.
func (n *Node) commitStall(s *Status, now time.Duration) time.Duration {
	wait := now - time.Duration(n.progressAt.Load())
	if s.Leader == 0 || s.Commit >= s.Last || wait < max(2*time.Second, 4*n.cfg.ElectionTimeoutMax) {
		return 0
	}
	return wait
}
