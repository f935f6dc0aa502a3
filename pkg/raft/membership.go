package raft

import (
	"fmt"
	"slices"
)

// configAt is a configuration and the index of its log entry. The static configuration has index 0.
type configAt struct {
	index uint64
	conf  Configuration
}

// configStack holds the last committed configuration and all later ones. The last configuration is
// in effect from the moment it is appended. Truncating the log reverts the truncated configurations
// (dissertation, section 4.1).
type configStack struct {
	stack []configAt // ascending by index; never empty, but stack[0] may have no members
}

func (s *configStack) current() *configAt { return &s.stack[len(s.stack)-1] }

// active returns the last configuration at or below the commit index.
func (s *configStack) active(commit uint64) *configAt {
	for i := len(s.stack) - 1; i > 0; i-- {
		if s.stack[i].index <= commit {
			return &s.stack[i]
		}
	}
	return &s.stack[0]
}

// pending reports whether the current configuration is uncommitted.
func (s *configStack) pending(commit uint64) bool { return s.current().index > commit }

// before returns the predecessor of the current configuration, or nil if the current configuration
// is committed. Because only one change is pending at a time, the predecessor is committed, even if
// this member does not know it yet.
func (s *configStack) before(commit uint64) *configAt {
	if n := len(s.stack); n > 1 && s.pending(commit) {
		return &s.stack[n-2]
	}
	return nil
}

func (s *configStack) push(index uint64, conf Configuration) {
	s.stack = append(s.stack, configAt{index, conf})
}

// replace resets the stack to the configuration of a snapshot.
func (s *configStack) replace(index uint64, conf Configuration) {
	s.stack = []configAt{{index, conf}}
}

// truncate removes the configurations after the given index and reports whether it removed any.
func (s *configStack) truncate(after uint64) bool {
	n := len(s.stack)
	for n > 1 && s.stack[n-1].index > after {
		n--
	}
	changed := n < len(s.stack)
	s.stack = slices.Delete(s.stack, n, len(s.stack))
	return changed
}

// dropObsolete removes the configurations before the last committed one and reports whether it
// removed any.
func (s *configStack) dropObsolete(commit uint64) bool {
	n := 0
	for n+1 < len(s.stack) && s.stack[n+1].index <= commit {
		n++
	}
	s.stack = slices.Delete(s.stack, 0, n)
	return n > 0
}

// restoreConfigs builds the stack from the snapshot's configuration (or the static members, if no
// snapshot exists) and the last two configurations in the log.
func restoreConfigs(cfg *Config, r *Restored) (configStack, error) {
	s := configStack{stack: []configAt{{conf: Configuration{Members: cfg.Members}}}}
	if m := r.Snapshot; m != nil {
		if err := m.Config.valid(); err != nil {
			return s, fmt.Errorf("failed to read the configuration of the snapshot at index %d: %w", m.Index, err)
		}
		s.stack[0] = configAt{m.ConfigIndex, m.Config.Clone()}
	}
	for _, e := range []*Entry{r.ConfigPrev, r.Config} {
		if e == nil || (r.Snapshot != nil && e.Index <= r.Snapshot.ConfigIndex) {
			continue // superseded by the snapshot's configuration
		}
		conf, err := DecodeConfiguration(e.Data)
		if err != nil {
			return s, fmt.Errorf("failed to read the configuration at index %d: %w", e.Index, err)
		}
		if e.Kind != EntryConfig || e.Index <= s.current().index || e.Index > r.Last {
			return s, fmt.Errorf("configuration entry at index %d has the wrong kind or is out of order", e.Index)
		}
		s.push(e.Index, conf)
	}
	return s, nil
}

// checkChange validates a configuration change. A change may add or remove at most one voter, which
// guarantees that any majority of the old configuration intersects any majority of the new one
// (dissertation, section 4.1).
func checkChange(from, to Configuration) error {
	if err := to.valid(); err != nil {
		return err
	}
	if to.ClusterID != from.ClusterID {
		return fmt.Errorf("%w: cluster ID must not change", errConfiguration)
	}
	if to.Version < from.Version {
		return fmt.Errorf("%w: version must not decrease from %d to %d", errConfiguration, from.Version, to.Version)
	}
	changed := 0
	for _, id := range to.Voters() {
		if !from.isVoter(id) {
			changed++
		}
	}
	for _, id := range from.Voters() {
		if !to.isVoter(id) {
			changed++
		}
	}
	if changed > 1 {
		return fmt.Errorf("%w: cannot change %d voters in one step", errConfiguration, changed)
	}
	return nil
}

// hasRecordedQuorum reports whether conf records the incarnations of a majority of its voters.
func hasRecordedQuorum(conf Configuration) bool {
	recorded := 0
	for i := range conf.Members {
		if m := &conf.Members[i]; !m.Learner && !m.Incarnation.IsZero() {
			recorded++
		}
	}
	return recorded > len(conf.Voters())/2
}

// recordListed records whether a committed configuration lists this data directory. Uncommitted
// configurations do not count: they can be truncated, and a member that is still joining must not
// consider itself removed. The static members count only until the log has a configuration, and
// never for a member that may join instead of bootstrapping.
func (c *Core) recordListed() {
	staticCounts := len(c.configs.stack) == 1 && !c.cfg.HoldBootstrap
	for i := range c.configs.stack {
		at := &c.configs.stack[i]
		if at.index == 0 && !staticCounts {
			continue
		}
		me, ok := at.conf.Member(c.id)
		if ok && at.index <= c.log.commit && (me.Incarnation.IsZero() || me.Incarnation == c.cfg.Incarnation) {
			c.listed = true
		}
	}
}

// removed reports whether this member was once listed and is absent from the last committed
// configuration.
func (c *Core) removed() bool {
	active := c.configs.active(c.log.commit)
	_, is := active.conf.Member(c.id)
	return c.listed && !is && len(active.conf.Members) > 0 && active.index > 0
}

// Contacts returns the other members that this member may need to communicate with, sorted by ID:
// the members of the current configuration, the members of earlier configurations that a truncation
// could restore, and removed members that have not yet learned of their removal. The caller should
// maintain connections to exactly these members.
func (c *Core) Contacts() []Member {
	var all []Member
	add := func(m Member) {
		if m.ID != c.id && !slices.ContainsFunc(all, func(o Member) bool { return o.ID == m.ID }) {
			all = append(all, m)
		}
	}
	for i := len(c.configs.stack) - 1; i >= 0; i-- {
		for _, m := range c.configs.stack[i].conf.Clone().Members {
			add(m)
		}
	}
	for _, p := range c.peers {
		add(p.member)
	}
	slices.SortFunc(all, byID)
	return all
}
