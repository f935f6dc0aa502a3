package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Tolerance returns the number of voters that can fail, in any combination, while writes continue.
// The number is unknown if it depends on a node that did not respond, and during an election.
func (c *Cluster) Tolerance() (failures int, known bool) {
	switch c.State {
	case Unknown, NoLeader:
		return 0, false
	case NoQuorum: // the silent voters may have a leader of their own
		silent := c.countVoters(func(m *Member) bool { return m.Status == nil })
		return 0, c.Voters > 0 && silent < c.Quorum
	case Stalled, Failing:
		return 0, true
	}
	failures = c.spare()
	return failures, failures == c.spare(NoStatus)
}

// spare returns the failure tolerance if the given problems are ignored, or -1 without a quorum.
func (c *Cluster) spare(ignored ...Code) int {
	return spare(c.voters(func(m *Member) bool { return m.fault(ignored...) == nil }), c.Quorum)
}

// spare returns how many of the healthy voters can fail while one possible leader stays connected
// with a quorum, or -1 if none is connected with a quorum now. Of any k+1 possible leaders, one
// survives k failures, and loses at most k of its connections.
func spare(healthy []*Member, quorum int) int {
	var margins []int
	for _, candidate := range healthy {
		if candidate.mayLead() {
			margins = append(margins, votes(candidate, healthy)-quorum)
		}
	}
	slices.Sort(margins)
	slices.Reverse(margins)
	k := 0
	for k < len(margins) && margins[k] >= k {
		k++
	}
	return k - 1
}

// votes returns the number of voters that a candidate is connected with, including itself.
func votes(candidate *Member, voters []*Member) (count int) {
	for _, m := range voters {
		if connected(candidate, m) {
			count++
		}
	}
	return count
}

// The reasons why a member cannot stop that waiting does not change.
var (
	ErrNotMember = errors.New("member not found")
	ErrTooFew    = errors.New("the other members cannot elect a leader; add voters first, or accept an outage")
)

// CheckStop returns an error unless the cluster keeps serving while the named member is stopped.
func (c *Cluster) CheckStop(name string) error {
	if c.Member(name) == nil {
		return fmt.Errorf("%w; the members are %s", ErrNotMember, strings.Join(names(c.Members), ", "))
	}
	if len(c.reference.GetProposed()) > 0 {
		return errors.New("a membership change is not committed yet")
	}
	others := c.votersExcept(name)
	switch {
	case len(others) < c.Quorum || !slices.ContainsFunc(others, (*Member).mayLead):
		return ErrTooFew
	case spare(healthyAmong(others), c.Quorum) < 0:
		return fmt.Errorf("the cluster would lose its quorum, because %s; run `%s` for a remedy",
			Join(causes(others), "and"), checkCluster)
	case c.State == Stalled:
		return fmt.Errorf("no entry commits; run `%s` for a remedy", checkCluster)
	case c.leader == nil:
		return errors.New("no leader has reported its status")
	}
	return nil
}

// CheckRemove returns an error unless the other voters could commit and elect a leader as a
// configuration of their own. A configuration takes effect before it commits, so the cluster could
// not undo a change that fails this check. The member's own problems are irrelevant.
func (c *Cluster) CheckRemove(name string) error { return c.checkRemaining(name) }

// CheckLeave is CheckRemove for a member that removes itself as it stops. Other stopping members
// count, because they vote until they have left too.
func (c *Cluster) CheckLeave(name string) error { return c.checkRemaining(name, Stopping) }

func (c *Cluster) checkRemaining(name string, ignored ...Code) error {
	others := c.votersExcept(name)
	// Raft itself protects the last member that may lead.
	if len(others) == c.Voters || !slices.ContainsFunc(others, (*Member).mayLead) {
		return nil
	}
	healthy, quorum := healthyAmong(others, ignored...), QuorumOf(len(others))
	if spare(healthy, quorum) >= 0 {
		return nil
	}
	remedy := "restore the connections first"
	if broken := unhealthyNames(others, Stopping); len(broken) > 0 {
		remedy = "start, replace or remove " + strings.Join(broken, ", ") + " first"
	} else if stopping := unhealthyNames(others, ignored...); len(stopping) > 0 {
		remedy = "retry after the restart of " + Join(stopping, "and")
	}
	because := Join(causes(others, ignored...), "and")
	if len(healthy) >= quorum {
		return fmt.Errorf("the cluster could not elect a leader, because %s; %s", because, remedy)
	}
	return fmt.Errorf("the cluster would lose its quorum, with %d of %d voters healthy and %d required, because %s; %s",
		len(healthy), len(others), quorum, because, remedy)
}

// CheckStandby returns an error if the named member is the last healthy one that could lead.
func (c *Cluster) CheckStandby(name string) error {
	healthy := c.voters((*Member).Healthy)
	couldLead := func(m *Member) bool { return m.Name != name && m.mayLead() && votes(m, healthy) >= c.Quorum }
	if slices.ContainsFunc(healthy, couldLead) || c.spare(NoStatus) < 0 { // the change makes nothing worse
		return nil
	}
	return fmt.Errorf("no other healthy member could become leader, because %s", Join(c.Causes(), "and"))
}

// Successors returns the healthy members that could take over from the leader.
func (c *Cluster) Successors() (successors []string) {
	healthy := c.voters((*Member).Healthy)
	for _, m := range healthy {
		if m.Name != c.Leader && m.mayLead() && !m.Has(Diverged) && votes(m, healthy) >= c.Quorum {
			successors = append(successors, m.Name)
		}
	}
	return successors
}

func (c *Cluster) votersExcept(name string) []*Member {
	return c.voters(func(m *Member) bool { return m.Name != name })
}

func healthyAmong(members []*Member, ignored ...Code) []*Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *Member) bool { return m.fault(ignored...) != nil })
}

func unhealthyNames(members []*Member, ignored ...Code) []string {
	return names(slices.DeleteFunc(slices.Clone(members), func(m *Member) bool { return m.fault(ignored...) == nil }))
}

func names(members []*Member) (all []string) {
	for _, m := range members {
		all = append(all, m.Name)
	}
	return all
}
