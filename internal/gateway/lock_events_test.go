package gateway

import (
	"fmt"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// describeUpdate lists the gap, the IDs of the events and the next position.
func describeUpdate(got update, indexed bool) string {
	var parts []string
	if got.gap {
		parts = append(parts, gapEvent)
	}
	for _, e := range got.events {
		parts = append(parts, eventID(e.at, indexed, ""))
	}
	return strings.Join(append(parts, "next", eventID(got.next, indexed, "")), " ")
}

func positionOf(t *testing.T, id string, indexed bool) *position {
	t.Helper()
	cur, err := parseEventID(id, indexed)
	if err != nil {
		t.Fatal(err)
	}
	return cur.at
}

func TestTimelineUpdate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, after, timeline string
		evicted               uint64
		want                  string
	}{
		{"new stream", "", "10.1 20.2", 5, "next 100.2"},
		{"nothing new", "20.2", "10.1 20.2", 0, "next 100.2"},
		{"resume", "10.1", "10.1 20.2", 0, "20.2 next 100.2"},
		{"resume within an entry", "20.2", "10.1 20.2 20.3", 0, "20.3 next 100.3"},
		{"resume from an ID without an event", "15.1", "10.1 20.2", 0, "20.2 next 100.2"},
		{"other timelines were evicted", "10.1", "10.1 90.2", 50, "90.2 next 100.2"},
		{"first use", "5.0", "10.1", 0, "10.1 next 100.1"},
		{"never used", "60.0", "", 50, "next 100.0"},
		{"the oldest retained transition is the next", "10.4", "20.5 30.6", 0, "20.5 30.6 next 100.6"},
		{"evicted after the client saw everything", "60.2", "", 50, "next 100.0"},
		{"re-created after the client saw everything", "60.2", "70.1", 50, "70.1 next 100.1"},
		{"cut off", "10.1", "20.5", 0, "GAP 20.5 next 100.5"},
		{"evicted", "10.1", "", 50, "GAP next 100.0"},
		{"evicted with the rest of the entry", "10.1", "", 10, "GAP next 100.0"},
		{"created and evicted", "10.0", "", 50, "GAP next 100.0"},
		{"re-created", "10.1", "70.1", 50, "GAP 70.1 next 100.1"},
		{"re-created up to the next number", "10.4", "70.5", 50, "GAP 70.5 next 100.5"},
		{"evicted at an old leader", "10.1", "", 0, "GAP next 100.0"},
		{"re-created at an old leader", "10.1", "70.1", 0, "GAP 70.1 next 100.1"},
		{"ahead of the log", "200.1", "10.1", 0, "GAP next 100.1"},
		{"another cluster's number", "15.3", "10.1 20.2", 0, "GAP 20.2 next 100.2"},
		{"unused in another cluster", "15.0", "10.1", 0, "GAP next 100.1"},
	} {
		r := &coorddv1.LockWhyReply{Index: 100, EvictedIndex: c.evicted}
		for id := range strings.FieldsSeq(c.timeline) {
			at := positionOf(t, id, true)
			r.Timeline = append(r.Timeline, &coorddv1.Transition{Index: at.index, Number: at.number})
		}
		if got := describeUpdate(timelineUpdate(r, "x", positionOf(t, c.after, true)), true); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTimelinePollsBeforeEviction(t *testing.T) {
	t.Parallel()
	// The log grew by 1,000 entries in the second since the previous read.
	for evicted, want := range map[uint64]time.Duration{0: pollInterval, 1: pollInterval, 98_000: time.Second, 100_000: readSpacing} {
		r := &coorddv1.LockWhyReply{Index: 100_000, EvictedIndex: evicted, Lock: &coorddv1.Lock{State: coorddv1.Lock_FREE}}
		if got := pollBeforeEviction(r, 99_000, time.Second); got != want {
			t.Errorf("evicted up to %d: got %v, want %v", evicted, got, want)
		}
	}
}

func TestEventIDs(t *testing.T) {
	t.Parallel()
	for id, indexed := range map[string]bool{"72.4": true, "72.0.c0ffee": true, "3": false, "0.c0ffee": false} {
		if cur, err := parseEventID(id, indexed); err != nil || cur.lost || eventID(*cur.at, indexed, cur.cluster) != id {
			t.Errorf("%s: %+v, %v", id, cur, err)
		}
	}
	for _, id := range []string{"72", "72.", ".4", "72.4.", "72.4.xy", "72.4.c0.ff", "-1.0", "yesterday"} {
		if _, err := parseEventID(id, true); codeOf(err) != coorddv1.CodeBadRequest {
			t.Errorf("%s: %v", id, err)
		}
	}
	for _, indexed := range []bool{true, false} {
		if cur, err := parseEventID(noPosition, indexed); err != nil || !cur.lost || cur.at != nil {
			t.Errorf("%s: %+v, %v", noPosition, cur, err)
		}
	}
}

func TestStreamSkipsState(t *testing.T) {
	t.Parallel()
	last := &coorddv1.MemberEvent{Cluster: "a", Term: 3, Number: 5}
	for state, want := range map[string]bool{"a 3 5": false, "a 3 6": false, "a 4 1": false, "a 3 7": true, "a 4 2": true, "b 3 5": true, "b 4 1": true} {
		next := new(coorddv1.MemberEvent)
		if _, err := fmt.Sscan(state, &next.Cluster, &next.Term, &next.Number); err != nil {
			t.Fatal(err)
		}
		if got := skipsState(last, next); got != want {
			t.Errorf("%s: got %t", state, got)
		}
	}
}
