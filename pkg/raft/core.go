package raft

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft/tracker"
)

// Core is the Raft state machine of one member. It is not safe for concurrent use. Its methods
// never block, read a clock or perform I/O.
type Core struct {
	// Stats may be read between inputs.
	Stats Stats

	cfg Config
	id  MemberID
	now time.Duration // time of the latest input; never decreases

	// hard is the state that must be persisted before sending any dependent message. Its Commit
	// field is set only on output. stored is the latest persisted value of hard.
	hard, stored HardState
	hardChanged  bool
	log          raftLog
	configs      configStack
	peers        []*peer // other members, including recently removed ones; sorted by ID

	role   Role
	leader MemberID

	// snapshot is this member's latest durable snapshot, or nil.
	snapshot *SnapshotMeta
	// installing and restoring hold a snapshot received from the leader. installing replaces the
	// log in the next batch; restoring replaces the state machine's state in the next Output.
	installing, restoring *SnapshotMeta
	// listed is true once a committed configuration has included this data directory. contacts is
	// incremented whenever the result of Contacts changes.
	listed   bool
	contacts uint64

	election  election
	bootstrap bootstrapState
	// recovering is the position that the log must reach to end recovery, or nil if no entries were
	// lost.
	recovering *Mark
	clock      clock
	writes     writes
	applies    applyBacklog
	batch      []Entry // scratch buffer for Propose
	reads      reads
	lead       leadership
	stalls     stalls

	send        []Message // can be sent immediately
	onceDurable []Message // sent after all earlier writes are durable (rule 1)
	readStates  []ReadState
	fetches     []FetchRequest
	reported    SoftState // state in the last Output
}

// peer holds the core's state for another member.
type peer struct {
	id MemberID
	// voter and recorded mirror the current configuration. voter is false for a peer that is
	// leaving.
	voter    bool
	standby  bool
	recorded Incarnation
	member   Member // from the last configuration that listed the peer
	// seenIncarnation is the incarnation that the peer last presented. It is tracked only while the
	// configuration records none.
	seenIncarnation Incarnation

	vote     voteResponse // response in the current pre-vote or vote
	logEmpty bool         // hello response reported an empty log
	hasLog   bool         // hello response reported a non-empty log

	pr               tracker.Progress // leader only
	catchup          catchup          // leader only; for a learner marked for promotion
	sendEmptyAppend  bool             // true if in-flight appends appear to be lost
	request          readRequest      // the peer's latest read request
	advancedAt       time.Duration    // leader only; when the match index last increased
	writingAt        time.Duration    // leader only; when the peer last reported a write in flight
	failedTransferAt time.Duration    // when a leader transfer to the peer last timed out
	// Set if the peer was removed at index leftAt; the leader notifies it until leaveBy.
	leaving      bool
	leftAt       uint64
	leaveBy      time.Duration
	notifyCommit bool // send the commit index in the next Output
}

// New creates a Core from its settings and the state loaded from storage. now is a monotonic time
// with an arbitrary origin; all later calls must use the same origin.
func New(cfg Config, r Restored, now time.Duration) (*Core, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Core{cfg: cfg, id: cfg.ID, now: now, hard: r.HardState}
	if c.log, err = restoreLog(&r); err != nil {
		return nil, fmt.Errorf("raft: failed to restore the log: %w", err)
	}
	if c.log.lastTerm > r.HardState.Term {
		return nil, fmt.Errorf("raft: failed to restore the log: last term %d exceeds current term %d",
			c.log.lastTerm, r.HardState.Term)
	}
	if c.configs, err = restoreConfigs(&cfg, &r); err != nil {
		return nil, fmt.Errorf("raft: failed to restore the configuration: %w", err)
	}
	c.hard.Commit = 0
	c.writes.submitted = c.log.last
	c.stored = c.hard
	c.recovering = r.Recovering
	c.applies.waitingBytes = c.log.bytesBetween(c.log.applied, c.log.commit)
	if r.Snapshot != nil {
		meta := *r.Snapshot
		c.snapshot = &meta
	}
	c.clock.restore(c.log.lastEntry(), c.snapshot, now)
	c.reads.nextRequest = cfg.Rand(1 << 62)
	// After a restart, a voter must still honor its earlier promise not to vote (rule 18).
	c.election.boundUntil = now + r.HardState.Promise
	c.election.ledTerm = c.hard.Term
	c.recordListed()
	c.syncPeers()
	c.restoreBootstrap(r.HardState.Vote)
	c.role = c.passiveRole()
	c.resetElectionTimer()
	if c.soleVoter() {
		c.election.at = c.election.boundUntil
	}
	c.leaveRecovery()
	c.Tick(now)
	return c, nil
}

// beginInput advances the core's time at the start of an input.
func (c *Core) beginInput(now time.Duration) { c.now = max(c.now, now) }

// finishInput performs the follow-up work after each input and checks the invariants.
func (c *Core) finishInput() {
	if c.recovering != nil {
		c.leaveRecovery()
	}
	if c.role == Leader {
		c.proposeAutoChange()
	}
	c.valid()
}

// Tick fires any timers that are due. Call it no later than NextTick. Extra calls are harmless.
func (c *Core) Tick(now time.Duration) {
	c.beginInput(now)
	if c.role == Leader {
		c.tickLeader()
	} else {
		c.tickElection()
		c.tickBootstrap()
		c.tickForwarded()
	}
	c.finishInput()
}

// NextTick returns the time at which Tick must next be called. The result may be earlier than
// necessary.
func (c *Core) NextTick() time.Duration {
	if c.role == Leader {
		return c.nextLeaderTick()
	}
	next := c.election.campaignAt()
	if c.role == PreCandidate || c.role == Candidate {
		next = min(next, c.election.resendAt)
	}
	if at, ok := c.earlyCampaignAt(); ok {
		next = min(next, at)
	}
	if c.bootstrapping() {
		next = min(next, c.bootstrap.helloAt)
	}
	if len(c.reads.forwarded) > 0 {
		next = min(next, c.reads.resendAt)
	}
	return next
}

// current returns the configuration in effect, which may be uncommitted.
func (c *Core) current() *configAt { return c.configs.current() }

// soleVoter reports whether this member is the only voter.
func (c *Core) soleVoter() bool {
	if !c.current().conf.isVoter(c.id) {
		return false
	}
	for _, p := range c.peers {
		if p.voter {
			return false
		}
	}
	return true
}

// peer returns the peer with the given ID, or nil if the ID is unknown.
func (c *Core) peer(id MemberID) *peer {
	for _, p := range c.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}

// passiveRole returns this member's role when it is neither leader nor candidate. A member that is
// not in the configuration acts as a standby (rule 7).
func (c *Core) passiveRole() Role {
	conf := c.current().conf
	m, listed := conf.Member(c.id)
	switch {
	case len(conf.Members) == 0:
		return Follower
	case listed && m.Learner:
		return Learner
	case !listed || m.Standby || c.cfg.Standby:
		return Standby
	}
	return Follower
}

// becomeFollower ends any leadership or campaign and moves to the given term. leader is 0 if the
// leader is unknown.
func (c *Core) becomeFollower(term uint64, leader MemberID) {
	if term > c.hard.Term {
		c.hard.Term = term
		c.hard.Vote = 0
		c.hardChanged = true
	}
	previous := c.role
	c.role = c.passiveRole()
	if previous == Leader {
		c.endLeadership()
	}
	if previous == Leader || previous == PreCandidate || previous == Candidate {
		c.clearVotes()
		c.resetElectionTimer()
	}
	c.setLeader(leader)
}

// setLeader records the current leader and fails the reads that were forwarded to the previous one.
func (c *Core) setLeader(id MemberID) {
	if c.leader == id {
		return
	}
	c.leader = id
	if id != 0 {
		c.Stats.LeaderChanges++
	}
	c.failForwarded(ErrLeadershipLost)
}

// StepDown makes a leader become a follower without choosing a successor. It is intended for a
// leader with a stalled disk (rule 13). In other cases TransferLeadership is less disruptive.
func (c *Core) StepDown(now time.Duration) {
	c.beginInput(now)
	if c.role == Leader {
		c.becomeFollower(c.hard.Term, 0)
	}
	c.finishInput()
}
