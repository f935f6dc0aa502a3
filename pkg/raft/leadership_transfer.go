package raft

import (
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft/tracker"
)

// ErrNoTransferTarget is returned when no member can take over leadership. A target must be another
// voter that may campaign and has responded recently.
var ErrNoTransferTarget = errors.New("raft: no eligible member to transfer leadership to")

// transfer describes a leader transfer in progress.
type transfer struct {
	to    MemberID // 0 if no transfer is in progress
	until time.Duration
}

// TransferLeadership starts a leader transfer to the given member, or to the most up-to-date voter
// if to is 0. The leader brings the target up to date and then tells it to campaign immediately
// (dissertation, section 3.10). During the transfer, proposals fail with ErrTransferring. After one
// election timeout the leader aborts the transfer and resumes. A target that was told to campaign
// could still do so, so the leader then gets itself elected for a new term to regain its lease. The
// transfer has ended when Output.State shows another leader or proposals are accepted again.
func (c *Core) TransferLeadership(to MemberID, now time.Duration) error {
	c.beginInput(now)
	if c.role != Leader {
		return ErrNotLeader
	}
	if to == c.id {
		return nil
	}
	if c.lead.transfer.to != 0 {
		if to == 0 || to == c.lead.transfer.to {
			return nil
		}
		return ErrTransferring
	}
	target := c.transferTarget(to)
	if target == nil {
		if to != 0 {
			return fmt.Errorf("%w: %v", ErrNoTransferTarget, to)
		}
		return ErrNoTransferTarget
	}
	c.lead.transfer = transfer{to: target.id, until: c.now + c.cfg.ElectionTimeoutMax}
	c.lead.noLease = true
	c.sendTimeoutNow()
	c.finishInput()
	return nil
}

// transferTarget returns the given member if it can take over leadership, and nil otherwise. If to
// is 0, it returns the best of the voters that responded within an election timeout.
func (c *Core) transferTarget(to MemberID) *peer {
	var best *peer
	for _, p := range c.peers {
		if !p.voter || p.standby || (to != 0 && p.id != to) {
			continue
		}
		// A peer that is unresponsive or receiving a snapshot cannot catch up before the transfer
		// times out, and the leader would reject proposals while it waits.
		if c.now-p.pr.Contact > c.cfg.ElectionTimeoutMax || p.pr.State == tracker.Snapshot {
			continue
		}
		if best == nil || betterTarget(p, best) {
			best = p
		}
	}
	return best
}

// betterTarget reports whether a transfer should go to p instead of other. A member can have the
// whole log and still be unable to campaign, so failed targets take turns.
func betterTarget(p, other *peer) bool {
	if p.pr.Match != other.pr.Match {
		return p.pr.Match > other.pr.Match
	}
	return p.failedTransferAt < other.failedTransferAt
}

// sendTimeoutNow tells the transfer target to campaign, once the target has the whole log.
func (c *Core) sendTimeoutNow() {
	p := c.peer(c.lead.transfer.to)
	if p == nil || !p.voter {
		c.lead.transfer = transfer{}
		return
	}
	if p.pr.Match == c.log.last {
		c.lead.timeoutNowSent = true
		c.send = append(c.send, Message{Type: MsgTimeoutNow, From: c.id, To: p.id, Term: c.hard.Term})
	}
}

func (c *Core) tickTransfer() {
	if c.lead.transfer.to != 0 && c.now >= c.lead.transfer.until {
		if p := c.peer(c.lead.transfer.to); p != nil {
			p.failedTransferAt = c.now
		}
		c.lead.transfer = transfer{}
	}
	if c.lead.transfer.to == 0 && !c.lead.timeoutNowSent {
		c.lead.noLease = false
	}
}

// shouldRenewTerm reports whether a failed transfer has cost the leader its lease, and an election
// would succeed without losing a proposal.
func (c *Core) shouldRenewTerm() bool {
	return c.lead.noLease && c.lead.transfer.to == 0 && c.log.commit == c.log.last &&
		c.hasQuorumContact(c.cfg.ElectionTimeoutMin) && c.eligible()
}

// renewTerm makes the leader campaign as the target of its own transfer. The new term invalidates
// any MsgTimeoutNow that is still in flight (rule 26).
func (c *Core) renewTerm() {
	c.becomeFollower(c.hard.Term, 0)
	c.Stats.Elections++
	c.campaign(true)
}
