package raft

import (
	"fmt"
	"maps"
	"slices"
)

// The methods in this file implement operator changes to a configuration. Each returns a new
// configuration without modifying the receiver. Pass the results to ProposeConfChange, one at a
// time. WithMember, Without and Promoted store the operator's intended number of voters in
// SetVoters. Joined and Replaced never lower that number, because rejoining after an automatic
// removal or replacing a data directory does not mean that the operator has given up on other
// missing members.

// WithMember adds m as a learner. The learner is marked for promotion unless m.Learner is set.
// WithMember returns ErrMemberExists if the ID, name or address is already in use.
func (c Configuration) WithMember(m Member) (Configuration, error) {
	for i := range c.Members {
		switch o := &c.Members[i]; {
		case o.ID == m.ID || (m.Name != "" && o.Name == m.Name):
			return c, fmt.Errorf("cannot add %s: %w", m.label(), ErrMemberExists)
		case m.Address != "" && o.Address == m.Address:
			return c, fmt.Errorf("cannot add %s: %w: %s already uses address %s",
				m.label(), ErrMemberExists, o.label(), m.Address)
		}
	}
	m.Promote = !m.Learner
	m.Learner = true
	m.Metadata = maps.Clone(m.Metadata)
	next := c.Clone()
	next.Members = append(next.Members, m)
	slices.SortFunc(next.Members, byID)
	return next.set(), next.valid()
}

// Joined is like WithMember, but for a member that announced itself. It never lowers SetVoters,
// because no operator chose a new number of voters.
func (c Configuration) Joined(m Member) (Configuration, error) {
	next, err := c.WithMember(m)
	next.SetVoters = max(next.SetVoters, c.SetVoters)
	return next, err
}

// Without removes a member. It returns ErrNoMember if the member does not exist, and ErrLastVoter
// if no remaining member could become leader.
func (c Configuration) Without(id MemberID) (Configuration, error) {
	m, ok := c.Member(id)
	if !ok {
		return c, fmt.Errorf("cannot remove %v: %w", id, ErrNoMember)
	}
	if c.indispensable(id) {
		return c, fmt.Errorf("cannot remove %s: %w", m.label(), ErrLastVoter)
	}
	next := c.Clone()
	next.Members = slices.DeleteFunc(next.Members, func(o Member) bool { return o.ID == id })
	return next.set(), next.valid()
}

// Replaced retires a member's data directory. The next node that connects as this member with a new
// data directory takes over its role, voter or learner, after catching up. If the address is empty,
// the current address is kept. Replaced returns the same errors as Without.
func (c Configuration) Replaced(id MemberID, address string) (Configuration, error) {
	m, ok := c.Member(id)
	if !ok {
		return c, fmt.Errorf("cannot replace %v: %w", id, ErrNoMember)
	}
	if c.indispensable(id) {
		return c, fmt.Errorf("cannot replace %s: %w", m.label(), ErrLastVoter)
	}
	next := c.with(id, func(m *Member) {
		if !m.Incarnation.IsZero() {
			m.Former = m.Incarnation
		}
		m.Incarnation = Incarnation{}
		m.Version = 0
		m.Promote = m.Promote || !m.Learner
		m.Learner = true
		if address != "" {
			m.Address = address
		}
	}).set()
	next.SetVoters = max(next.SetVoters, c.SetVoters)
	return next, next.valid()
}

// Promoted marks a learner for promotion to voter once it has caught up. A voter is left unchanged.
// Promoted returns ErrNoMember if the member does not exist.
func (c Configuration) Promoted(id MemberID) (Configuration, error) {
	if _, ok := c.Member(id); !ok {
		return c, fmt.Errorf("cannot promote %v: %w", id, ErrNoMember)
	}
	return c.with(id, func(m *Member) { m.Promote = m.Learner }).set(), nil
}

// WithStandby sets or clears the standby flag of a member. A standby never campaigns. WithStandby
// returns the same errors as Without.
func (c Configuration) WithStandby(id MemberID, on bool) (Configuration, error) {
	m, ok := c.Member(id)
	if !ok {
		return c, fmt.Errorf("cannot make %v a standby: %w", id, ErrNoMember)
	}
	if on && c.indispensable(id) {
		return c, fmt.Errorf("cannot make %s a standby: %w", m.label(), ErrLastVoter)
	}
	return c.with(id, func(m *Member) { m.Standby = on }), nil
}

// Updated replaces the address, metadata and version of a member with those of m. It returns
// ErrNoMember if the member does not exist, and ErrMemberExists if another member uses the address.
func (c Configuration) Updated(m Member) (Configuration, error) {
	if _, ok := c.Member(m.ID); !ok {
		return c, fmt.Errorf("cannot update %v: %w", m.ID, ErrNoMember)
	}
	for i := range c.Members {
		if o := &c.Members[i]; o.ID != m.ID && m.Address != "" && o.Address == m.Address {
			return c, fmt.Errorf("cannot update %s: %w: %s already uses address %s",
				m.label(), ErrMemberExists, o.label(), m.Address)
		}
	}
	return c.with(m.ID, func(o *Member) {
		o.Address = m.Address
		o.Version = m.Version
		o.Metadata = maps.Clone(m.Metadata)
	}), nil
}

// with returns a copy of c with change applied to the given member.
func (c Configuration) with(id MemberID, change func(*Member)) Configuration {
	next := c.Clone()
	for i := range next.Members {
		if next.Members[i].ID == id {
			change(&next.Members[i])
		}
	}
	return next
}

// set updates SetVoters to the number of voters, including learners marked for promotion.
func (c Configuration) set() Configuration {
	c.SetVoters = 0
	for i := range c.Members {
		if !c.Members[i].Learner || c.Members[i].Promote {
			c.SetVoters++
		}
	}
	return c
}

// indispensable reports whether a member is the only voter, or the only voter that can become
// leader.
func (c Configuration) indispensable(id MemberID) bool {
	var others, leaders int
	leads := false
	for i := range c.Members {
		switch m := &c.Members[i]; {
		case m.Learner:
		case m.ID == id:
			leads = !m.Standby
		default:
			others++
			if !m.Standby {
				leaders++
			}
		}
	}
	return c.isVoter(id) && (others == 0 || (leads && leaders == 0))
}

// label returns the member's name, or its ID if it has no name.
func (m *Member) label() string {
	if m.Name == "" {
		return m.ID.String()
	}
	return m.Name
}
