package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/quorum"
)

// election holds the election timers of a member that is not the leader.
type election struct {
	at       time.Duration // start of the next campaign, unless the timeouts are stretched
	timeout  time.Duration // the randomized timeout that ends at that time
	stretch  time.Duration // number of additional timeouts to wait
	resendAt time.Duration // next retry of pending vote requests
	// contact is the time of the last message from a leader. hasContact is false until the first
	// such message since startup.
	contact    time.Duration
	hasContact bool
	// boundUntil is the time at which promises made before the last restart expire.
	boundUntil time.Duration
	// abstainUntil is the end of the other members' head start after this member has yielded.
	abstainUntil time.Duration
	ledTerm      uint64 // the last term with a known leader, or the term at startup
	lost         lostLeader
	early        bool // the current pre-vote started before the election timer fired
	rank         rank // since the election timer was last reset or fired
}

// voteResponse is a peer's response to a vote or pre-vote request.
type voteResponse uint8

const (
	votePending voteResponse = iota
	voteGranted
	voteRejected
)

// resetElectionTimer restarts the election timer with a newly randomized timeout.
func (c *Core) resetElectionTimer() {
	spread := uint64(c.cfg.ElectionTimeoutMax - c.cfg.ElectionTimeoutMin)
	c.election.timeout = c.cfg.ElectionTimeoutMin + time.Duration(c.cfg.Rand(spread))
	// An election fails if a disk write outlasts the timeout (rule 25).
	if terms := c.hard.Term - c.election.ledTerm; terms > 1 {
		c.election.timeout <<= min(terms-1, maxDoublings)
	}
	c.election.at = c.now + c.election.timeout
	c.election.early = false
	c.election.rank = rankAlone
}

// These limits bound the delay of a failover.
const (
	maxDoublings = 3
	maxStretch   = 5
	// maxStretchTime lets a failover with timeouts of 2 s finish within half of a 15 s lease.
	maxStretchTime = 1500 * time.Millisecond
)

// StretchTimeouts multiplies this member's election timeouts by a factor between 1 and 5, until the
// next call, but adds at most 1.5 s. A member that is short of CPU cannot tell a silent peer from
// its own unread messages, and an election would add to its load. Promises and leases keep their
// length, so any factor is safe (rule 22).
func (c *Core) StretchTimeouts(factor int, now time.Duration) {
	c.beginInput(now)
	c.election.stretch = time.Duration(min(max(factor, 1), maxStretch) - 1)
	c.finishInput()
}

// stretched returns the effective length of a timeout.
func (e *election) stretched(timeout time.Duration) time.Duration {
	return timeout + min(e.stretch*timeout, maxStretchTime)
}

// campaignAt returns the time at which the election timer fires.
func (e *election) campaignAt() time.Duration {
	timeout := e.stretched(e.timeout)
	if e.rank == rankFirst {
		timeout = min(timeout, splitTimeout)
	}
	return e.at - e.timeout + timeout
}

// quorumTimeout returns how long a leader stays in office without contact with a quorum.
func (c *Core) quorumTimeout() time.Duration {
	return c.election.stretched(c.cfg.ElectionTimeoutMax)
}

// contact records a message from the current term's leader and resets the election timer.
func (c *Core) contact() {
	c.election.contact = c.now
	c.election.hasContact = true
	c.election.ledTerm = c.hard.Term
	c.election.abstainUntil = 0
	c.resetElectionTimer()
}

// boundByPromise reports whether this member is still bound by its promise to a leader not to take
// part in an election (dissertation, sections 4.2.3 and 6.4.1; rule 18).
func (c *Core) boundByPromise() bool {
	return c.now < c.election.boundUntil ||
		(c.election.hasContact && c.now < c.election.contact+c.cfg.ElectionTimeoutMin)
}

// transferOverridesPromise reports whether the Transfer flag of m may override the promise to the
// leader, which gave up its lease when it started the transfer. The flag is honored only on a vote
// request for the term that immediately follows the leader's term (rule 6).
func (c *Core) transferOverridesPromise(m *Message) bool {
	return m.Type == MsgVote && m.Term == c.hard.Term+1 && (c.role != Leader || c.lead.noLease)
}

// sticky reports whether leader stickiness requires rejecting a vote request for a newer term,
// regardless of the candidate's log.
func (c *Core) sticky(m *Message) bool {
	if m.Transfer {
		return false
	}
	if c.role == Leader {
		return c.hasQuorumContact(c.cfg.ElectionTimeoutMin)
	}
	return c.boundByPromise()
}

// eligible reports whether this member may campaign. A member may not campaign until a received
// snapshot is durable and restored (rule 8).
func (c *Core) eligible() bool {
	return c.electable() && c.recovering == nil && c.trusted() && !c.diskStalled() &&
		c.log.durable >= c.log.base && c.log.applied >= c.log.base
}

// electable reports whether the configuration allows this member to campaign. A member remains
// eligible until the change that makes it ineligible is committed, because it may be the only
// member that can win an election and commit the change (dissertation, section 4.2.2). For example,
// the leader of a two-member cluster may persist its own removal, or its change to standby, and
// then crash with a longer log than the other member. A replacement data directory does not inherit
// this eligibility from its predecessor.
func (c *Core) electable() bool {
	if c.cfg.Standby {
		return false
	}
	canCampaign := func(conf *Configuration) bool {
		m, listed := conf.Member(c.id)
		return listed && !m.Learner && !m.Standby && (m.Incarnation.IsZero() || m.Incarnation == c.cfg.Incarnation)
	}
	before := c.configs.before(c.log.commit)
	return canCampaign(&c.current().conf) || (before != nil && canCampaign(&before.conf))
}

// SetStandby disables campaigning at run time if standby is true. Otherwise the configuration
// decides whether the member campaigns. Package node enables standby when the disk stalls and
// disables it once a probe write completes in time, because a member that cannot write must not
// become leader (rule 13). SetStandby does not make a leader step down; see TransferLeadership and
// StepDown.
func (c *Core) SetStandby(standby bool, now time.Duration) {
	c.beginInput(now)
	c.cfg.Standby = standby
	switch c.role {
	case Leader:
	case PreCandidate, Candidate:
		if standby {
			c.becomeFollower(c.hard.Term, 0)
		}
	default:
		c.role = c.passiveRole()
	}
	c.finishInput()
}

func (c *Core) tickElection() {
	if c.now >= c.election.campaignAt() {
		c.election.rank = rankAlone
		c.setLeader(0)
		switch {
		case c.now < c.election.boundUntil:
			c.election.at = c.election.boundUntil
		case c.now < c.election.abstainUntil:
			c.resetElectionTimer()
		case c.eligible():
			c.preCampaign()
		default:
			c.becomeFollower(c.hard.Term, 0)
			c.resetElectionTimer()
		}
		return
	}
	c.tickEarlyCampaign()
	if (c.role == PreCandidate || c.role == Candidate) && c.now >= c.election.resendAt {
		c.requestVotes(false)
	}
}

func (c *Core) clearVotes() {
	for _, p := range c.peers {
		p.vote = votePending
	}
}

// preCampaign starts a pre-vote, which checks whether this member could win an election before it
// disrupts the cluster with a new term (dissertation, section 9.6).
func (c *Core) preCampaign() {
	c.Stats.Elections++
	c.role = PreCandidate
	c.clearVotes()
	c.resetElectionTimer()
	c.requestVotes(false)
	c.countVotes()
}

// campaign starts an election for the next term. Vote requests are sent, and the self-vote is
// counted, only after the term and vote are persisted.
func (c *Core) campaign(transfer bool) {
	c.hard.Term++
	c.hard.Vote = c.id
	c.hardChanged = true
	c.role = Candidate
	c.setLeader(0)
	c.clearVotes()
	c.resetElectionTimer()
	c.requestVotes(transfer)
}

// requestVotes sends a vote or pre-vote request to each voter that has not granted it yet. A
// pre-vote is retried even after a rejection, because the voter may have been bound to a leader
// that has since failed.
func (c *Core) requestVotes(transfer bool) {
	c.election.resendAt = c.now + c.voteRetryPeriod()
	for _, p := range c.peers {
		if !p.voter || p.vote == voteGranted {
			continue
		}
		m := Message{From: c.id, To: p.id, Index: c.log.last, LogTerm: c.log.lastTerm}
		switch {
		case c.role == PreCandidate:
			m.Type = MsgPreVote
			m.Term = c.hard.Term + 1
			c.send = append(c.send, m)
		case p.vote == votePending:
			m.Type = MsgVote
			m.Term = c.hard.Term
			m.Transfer = transfer
			c.onceDurable = append(c.onceDurable, m)
		}
	}
}

// countVotes tallies the votes and ends the campaign as soon as it is won or lost.
func (c *Core) countVotes() {
	var granted, rejected, voters int
	if c.current().conf.isVoter(c.id) {
		voters++
		// A candidate's self-vote counts only once it is durable (rule 1).
		if c.role == PreCandidate || (c.stored.Term == c.hard.Term && c.stored.Vote == c.id) {
			granted++
		}
	}
	for _, p := range c.peers {
		if !p.voter {
			continue
		}
		voters++
		switch p.vote {
		case voteGranted:
			granted++
		case voteRejected:
			rejected++
		}
	}
	outcome := quorum.Decide(voters, granted, rejected)
	switch {
	case outcome == quorum.Won && c.role == PreCandidate:
		c.campaign(false)
	case outcome == quorum.Won:
		c.becomeLeader()
	case outcome == quorum.Lost && !c.election.early: // the voters' promises may be about to expire
		rank := c.election.rank // the other candidates may have lost too
		c.becomeFollower(c.hard.Term, 0)
		c.election.rank = rank
	}
}

func onPreVoteResp(c *Core, p *peer, m *Message) {
	switch {
	case !p.voter || (!m.Reject && m.Term != c.hard.Term+1):
		c.Stats.Unexpected++
		return
	case !m.Reject:
		p.vote = voteGranted
	case p.vote == votePending:
		p.vote = voteRejected
	}
	c.countVotes()
}

func onVoteResp(c *Core, p *peer, m *Message) {
	if !p.voter || p.vote != votePending {
		c.Stats.Unexpected++
		return
	}
	p.vote = voteGranted
	if m.Reject {
		p.vote = voteRejected
	}
	c.countVotes()
}

// onTimeoutNow campaigns immediately at the leader's request (dissertation, section 3.10).
func onTimeoutNow(c *Core, p *peer, m *Message) {
	if m.From != c.leader || !c.eligible() {
		c.Stats.Unexpected++
		return
	}
	c.Stats.Elections++
	c.campaign(true)
}
