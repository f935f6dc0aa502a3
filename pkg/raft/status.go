package raft

import "time"

// Status is a copy of a core's state, for monitoring.
type Status struct {
	ID      MemberID
	Role    Role
	Term    uint64
	Vote    MemberID
	Leader  MemberID
	Commit  uint64
	Applied uint64
	Durable uint64 // last index persisted locally
	Base    uint64 // index before the first log entry
	Last    uint64
	// Snapshot is the index of this member's latest snapshot, or 0.
	Snapshot uint64

	Ready      bool // leader that has committed an entry in its term
	Recovering bool
	Blank      bool
	Removed    bool // see SoftState
	// Awaited lists the members that have not yet reported an empty log during bootstrap. It is
	// empty if this member may already vote or the cluster already exists.
	Awaited []MemberID
	// Transferee is the target of the leader transfer in progress, or 0.
	Transferee MemberID

	// Active is the last committed configuration. Proposed is the current configuration if it is
	// uncommitted, and nil otherwise.
	Active        Configuration
	ActiveIndex   uint64
	Proposed      *Configuration
	ProposedIndex uint64

	Peers []PeerStatus // leader only; sorted by ID
}

// PeerStatus is a leader's view of another member.
type PeerStatus struct {
	ID            MemberID
	Match         uint64
	Next          uint64
	State         string // probe, replicate or snapshot
	InflightBytes int
	// LastContact is the time of the peer's last response in this term. Before the first response,
	// it is the time at which the leader started tracking the peer.
	LastContact time.Duration
	// Unheard is true if the member was added or replaced in this term and has not responded since.
	Unheard bool
	// Counted is false if the member's acknowledgements do not count toward the quorum, because it
	// is a learner, is leaving, or has no recorded incarnation yet.
	Counted bool
	// Leaving is true if the member is no longer in the current configuration.
	Leaving bool
	// WarmupRound is the current catch-up round of a learner that is marked for promotion, starting
	// at 1. It is 0 for other peers.
	WarmupRound int
	// SnapshotIndex is the index of the snapshot being sent to the peer, or 0.
	SnapshotIndex uint64
}

// Stats holds counters of ignored inputs and notable events. The counters never decrease.
type Stats struct {
	BadMessages      uint64 // malformed or misaddressed messages
	UnknownMember    uint64
	WrongIncarnation uint64
	StaleTerm        uint64 // stale-term messages that were dropped without a response
	Unexpected       uint64 // messages for another role, a stale session or an old round
	CommitConflicts  uint64 // leader's messages that prove two histories; the caller must stop
	StaleCompletions uint64 // AppendDone calls that match no batch in flight
	StaleFetches     uint64
	MatchLowered     uint64 // number of times that a peer lost acknowledged entries
	Elections        uint64 // campaigns started by this member
	StickyRefusals   uint64
	LeaderChanges    uint64 // leader changes observed by this member
	// Votes that this standby rejected because the candidate's log was behind.
	StandbyRefusals uint64
	// CommitStalls counts how often this member stepped down because its entries did not commit.
	CommitStalls uint64
}

// Status returns a copy of the core's state.
func (c *Core) Status() Status {
	s := Status{
		ID: c.id, Role: c.role, Term: c.hard.Term, Vote: c.hard.Vote, Leader: c.leader,
		Commit: c.log.commit, Applied: c.log.applied, Durable: c.log.durable, Base: c.log.base, Last: c.log.last,
		Ready: c.ready(), Recovering: c.recovering != nil, Blank: c.log.last == 0 && !c.trusted(), Removed: c.removed(),
		Awaited: c.awaited(),
	}
	if c.snapshot != nil {
		s.Snapshot = c.snapshot.Index
	}
	active := c.configs.active(c.log.commit)
	s.Active = active.conf.Clone()
	s.ActiveIndex = active.index
	if at := c.current(); at.index != active.index {
		conf := at.conf.Clone()
		s.Proposed = &conf
		s.ProposedIndex = at.index
	}
	if c.role != Leader {
		return s
	}
	s.Transferee = c.lead.transfer.to
	for _, p := range c.peers {
		s.Peers = append(s.Peers, PeerStatus{
			ID: p.id, Match: p.pr.Match, Next: p.pr.Next, State: p.pr.State.String(),
			InflightBytes: p.pr.Inflight.Bytes(), LastContact: p.pr.Contact, Unheard: p.pr.Unheard,
			Counted: p.voter && (!p.recorded.IsZero() || p.seenIncarnation.IsZero()),
			Leaving: p.leaving, WarmupRound: p.catchup.round, SnapshotIndex: p.pr.Pending,
		})
	}
	return s
}
