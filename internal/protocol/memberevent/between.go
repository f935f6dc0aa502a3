package memberevent

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Of returns an event that carries a copy of state.
func Of(state *coorddv1.MemberEvent, kind coorddv1.MemberEvent_Kind, name string) *coorddv1.MemberEvent {
	e := proto.CloneOf(state)
	e.Kind = kind
	e.Name = name
	return e
}

// Between returns the events between two states: first a leader change, then departures, then the
// other changes by member. Each event carries a copy of the later state.
func Between(before, now *coorddv1.MemberEvent) (events []*coorddv1.MemberEvent) {
	add := func(kind coorddv1.MemberEvent_Kind, name string) { events = append(events, Of(now, kind, name)) }
	switch {
	case now.Leader == before.Leader && now.Term == before.Term && now.Cluster == before.Cluster:
	case now.Leader == "":
		add(coorddv1.MemberEvent_NO_LEADER, "")
	default:
		add(coorddv1.MemberEvent_LEADER, now.Leader)
	}
	for _, m := range before.Members {
		if findMember(now, m.Name) == nil {
			add(coorddv1.MemberEvent_LEFT, m.Name)
		}
	}
	for _, m := range now.Members {
		old := findMember(before, m.Name)
		switch {
		case old == nil:
			add(coorddv1.MemberEvent_JOINED, m.Name)
		case old.Role != m.Role || old.Address != m.Address || !maps.Equal(old.Metadata, m.Metadata):
			add(coorddv1.MemberEvent_CHANGED, m.Name)
		}
		switch {
		case m.Reachable && !old.GetReachable():
			add(coorddv1.MemberEvent_REACHABLE, m.Name)
		case !m.Reachable && old.GetReachable():
			add(coorddv1.MemberEvent_UNREACHABLE, m.Name)
		}
		switch was, is := slices.Contains(before.Ready, m.Name), slices.Contains(now.Ready, m.Name); {
		case is && !was:
			add(coorddv1.MemberEvent_READY, m.Name)
		case was && !is && m.Reachable:
			add(coorddv1.MemberEvent_NOT_READY, m.Name)
		}
	}
	return events
}

func findMember(state *coorddv1.MemberEvent, name string) *coorddv1.Member {
	for _, m := range state.Members {
		if m.Name == name {
			return m
		}
	}
	return nil
}
