package policy

import (
	"time"

	"github.com/coordd/coordd/pkg/idgen"
)

const (
	// ClockBackoff is the delay between a leader's attempts to have its clock confirmed.
	ClockBackoff = time.Second
	// ClockHandoverBackoff is the delay after a failed handover to a member with a better clock. Each
	// attempt pauses the locks, which do not depend on the clock.
	ClockHandoverBackoff = 10 * time.Second
	// minClockGap is the gap above which a leader has its clock confirmed. The other half of
	// idgen.MaxClockAhead remains for corrections of the clock during the term.
	minClockGap = idgen.MaxClockAhead / 2
	// maxSingleVoterGap is the largest gap that a single voter accepts. No second clock checks that
	// voter, and timestamps that were issued in the future cannot be revoked.
	maxSingleVoterGap = int64(7 * 24 * time.Hour)
)

// ClockGap describes how far a leader's wall clock is ahead of the time that the replicated state
// expects. Cluster time omits the time during which the leader's process was down, so an outage
// looks like a clock jump. A quorum of clocks tells the two apart.
type ClockGap struct {
	Recorded idgen.Clock  // the replicated sample
	Restored bool         // timestamps are blocked after a restore
	Elected  idgen.Moment // the leader's clocks at the start of its term
	Now      idgen.Moment // the leader's clocks now
	Voters   int
}

// Size returns the gap in nanoseconds.
func (g ClockGap) Size() int64 {
	return g.Now.Wall - g.Recorded.Wall - (g.Now.Now - g.Recorded.At)
}

// NeedsQuorum reports whether the leader should read the other voters' clocks, and propose
// AcceptClock if they confirm its own.
func (g ClockGap) NeedsQuorum() bool {
	jump := g.Now.Wall - g.Elected.Wall - (g.Now.Now - g.Elected.Now)
	switch {
	case !g.Recorded.Seen() || g.Size() <= minClockGap:
		return false
	case g.Restored:
		// AcceptClock would also assert that the backup's source cluster has stopped.
		return false
	case jump > idgen.MaxClockApart:
		// No outage explains a jump during the term, and one bad time server moves all clocks.
		return false
	}
	return g.Voters > 1 || g.Size() <= maxSingleVoterGap
}

// Confirmed reports whether a quorum of clocks agrees with the leader's. walls has the wall clock
// of each voter that responded, including the leader if it is a voter.
func (g ClockGap) Confirmed(walls []int64) bool {
	agreeing := 0
	for _, wall := range walls {
		if wall >= g.Now.Wall-idgen.MaxClockApart && wall <= g.Now.Wall+idgen.MaxClockApart {
			agreeing++
		}
	}
	return agreeing > g.Voters/2
}

// Outvoted reports whether a quorum agrees with another voter's clock, and not with the leader's.
// That voter should lead. The same quorum then confirms its clock, so leadership does not return.
func (g ClockGap) Outvoted(other int64, walls []int64) bool {
	successor := g
	successor.Now.Wall = other
	return successor.Confirmed(walls) && !g.Confirmed(walls)
}

// ClockWatch decides when a leader compares its wall clock with the other voters' clocks: until a
// quorum confirms the clock, and again after the clock jumps. A jump of the other clocks does not
// unseat a confirmed leader.
type ClockWatch struct {
	confirmed bool
	offset    int64 // of the confirmed wall clock from cluster time
}

// Due reports whether the leader's clock needs a confirmation.
func (c *ClockWatch) Due(now idgen.Moment) bool {
	jump := now.Wall - now.Now - c.offset
	return !c.confirmed || max(jump, -jump) > idgen.MaxClockApart
}

// Confirm records that a quorum agrees with the leader's clock.
func (c *ClockWatch) Confirm(now idgen.Moment) {
	*c = ClockWatch{confirmed: true, offset: now.Wall - now.Now}
}
