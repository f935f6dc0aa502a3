package peers

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// downHeader, in a probe response, lists the members that the sender has no contact with, so that a
// node that started later learns when they failed. Each value is "EXACT NANOSECONDS NAME". The
// value is a duration because nodes do not compare their wall clocks.
const downHeader = "Coordd-Down"

// sighting is the latest evidence that a member was running.
type sighting struct {
	at time.Time
	// exact is false if no node has seen the member; at is then the earliest time at which a node
	// began to probe it.
	exact bool
}

// supersedes reports whether s is better evidence than old.
func (s sighting) supersedes(old sighting) bool {
	switch {
	case s.exact != old.exact:
		return s.exact
	case s.exact:
		return s.at.After(old.at)
	}
	return s.at.Before(old.at)
}

// sightings records when each other member was last seen. Unlike the leader's view of its peers,
// the record exists on every node, and so survives a leader change and the loss of the quorum.
type sightings struct {
	mu  sync.Mutex
	own map[string]sighting // by this node; only these are reported, so delays never accumulate
	all map[string]sighting // by any node
}

func newSightings() *sightings {
	return &sightings{own: make(map[string]sighting), all: make(map[string]sighting)}
}

// track sets the members to keep records for.
func (s *sightings) track(names []string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, member := range []map[string]sighting{s.own, s.all} {
		maps.DeleteFunc(member, func(name string, _ sighting) bool { return !slices.Contains(names, name) })
		for _, name := range names {
			if _, ok := member[name]; !ok {
				member[name] = sighting{at: now}
			}
		}
	}
}

// recordResponse records a probe response from a member, and the values of its downHeader.
func (s *sightings) recordResponse(name string, down []string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.own[name]; !ok {
		return
	}
	s.own[name] = sighting{now, true}
	s.all[name] = sighting{now, true}
	for _, value := range down {
		var exact bool
		var ago time.Duration
		var other string
		if _, err := fmt.Sscan(value, &exact, &ago, &other); err != nil {
			continue
		}
		old, ok := s.all[other]
		if reported := (sighting{now.Add(-ago), exact}); ok && reported.supersedes(old) {
			s.all[other] = reported
		}
	}
}

// report returns the values of downHeader for the members that have been silent for longer than
// limit.
func (s *sightings) report(now time.Time, limit time.Duration) (values []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, seen := range s.own {
		if ago := now.Sub(seen.at); ago > limit {
			values = append(values, fmt.Sprintf("%t %d %s", seen.exact, ago, name))
		}
	}
	slices.Sort(values)
	return values
}

func (s *sightings) lastSeen(name string) sighting {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[name]
}

// LastSeen returns when a member last responded to a probe from this node or one of its peers. If
// the member never responded, exact is false, and the member has been down since at least that
// time. The time is zero for an unknown member.
func (m *Monitor) LastSeen(name string) (at time.Time, exact bool) {
	seen := m.sightings.lastSeen(name)
	return seen.at, seen.exact
}
