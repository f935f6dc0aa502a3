package handler

import (
	"fmt"
	"strings"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// feedRig adds entries to a feed. The machine only supplies the applied index.
type feedRig struct {
	*Feed
	t *testing.T
	m machine.Replica
}

func newFeedRig(t *testing.T) feedRig { return feedRig{NewFeed(), t, machine.NewReplica()} }

func (f feedRig) apply(term uint64, r machine.Result) {
	e := machine.Entry{Index: f.m.Live().Index() + 1, Term: term}
	if err := f.m.Apply(e).Err; err != nil {
		f.t.Fatal(err)
	}
	e.Command = true
	f.Add(&e, &r)
}

func (f feedRig) force(ns, name string) {
	f.apply(1, machine.Result{Changes: []machine.Change{{Namespace: ns, Name: name, Transition: machine.Transition{Kind: machine.TransitionForced}}}})
}

func (f feedRig) read(v *verb.Spec, ns, after string, limit uint32) *coorddv1.FeedReply {
	f.t.Helper()
	m, bad := readFeed(operation{node: fakeNode{}, verb: v, ns: ns, feed: f.Feed}, f.m.Live(), &coorddv1.FeedRequest{After: after, Limit: limit})
	if bad != nil {
		f.t.Fatal(bad)
	}
	return m
}

func summary(m *coorddv1.FeedReply) string {
	var b strings.Builder
	for _, e := range m.Events {
		fmt.Fprintf(&b, "%s %s %s; ", e.Id, e.Kind, e.Name)
	}
	return fmt.Sprintf("%scursor %s, missed %t", &b, m.Cursor, m.Missed)
}

func TestFeedResumesAfterCursor(t *testing.T) {
	t.Parallel()
	f := newFeedRig(t)
	f.force("ns", "a")
	f.force("ns", "b")
	f.apply(2, machine.Result{})
	f.SetLeaderName(1, "outdated")
	f.SetLeaderName(2, "n2")
	f.apply(2, machine.Result{})
	for _, tc := range []struct {
		verb  *verb.Spec
		after string
		limit uint32
		want  string
	}{
		{verb.NamespaceFeed, "", 0, "1-0 LEADER ; 1-1 FORCED a; 2-1 FORCED b; 3-0 LEADER n2; cursor 3, missed false"},
		{verb.NamespaceFeed, "", 1, "3-0 LEADER n2; cursor 3, missed false"},
		{verb.NamespaceFeed, "1", 2, "2-1 FORCED b; 3-0 LEADER n2; cursor 3, missed false"},
		{verb.NamespaceFeed, "1", 1, "3-0 LEADER n2; cursor 3, missed true"},
		{verb.NamespaceFeed, "3", 0, "cursor 3, missed false"},
		{verb.NamespaceFeed, "9", 1, "3-0 LEADER n2; cursor 3, missed true"}, // from another log
		{verb.StaleNamespaceFeed, "9", 1, "cursor 9, missed false"},          // this node lags
	} {
		if got := summary(f.read(tc.verb, "ns", tc.after, tc.limit)); got != tc.want {
			t.Errorf("%s after %q, limit %d:\ngot  %s\nwant %s", tc.verb, tc.after, tc.limit, got, tc.want)
		}
	}
	f.Skip(4, 2)
	if got, want := summary(f.read(verb.NamespaceFeed, "ns", "2", 0)), "3-0 LEADER n2; cursor 4, missed true"; got != want {
		t.Errorf("after a snapshot: got %s, want %s", got, want)
	}
}

func TestFeedFloodDoesNotAffectOtherNamespaces(t *testing.T) {
	t.Parallel()
	f := newFeedRig(t)
	f.force("quiet", "a")
	others := func() string {
		return fmt.Sprint(summary(f.read(verb.NamespaceFeed, "quiet", "0", 0)), summary(f.read(verb.NamespaceFeed, "empty", "0", 0)))
	}
	before := others()
	for range 5 * feedLength {
		f.force("busy", "b")
	}
	if after := others(); after != before {
		t.Errorf("before the flood: %s\nafter: %s", before, after)
	}
	if m := f.read(verb.NamespaceFeed, "busy", "1", maxPage); len(m.Events) != feedLength || !m.Missed {
		t.Errorf("the flooded namespace has %d events, missed %t", len(m.Events), m.Missed)
	}
}

func TestFeedIsBounded(t *testing.T) {
	t.Parallel()
	f := newFeedRig(t)
	cycle := make([]string, 1000)
	for i := range cycle {
		cycle[i] = strings.Repeat("x", 1000)
	}
	for range 50 {
		f.apply(1, machine.Result{Deadlocks: []machine.Deadlock{{Namespace: "first", Cycle: cycle}}})
	}
	m := f.read(verb.NamespaceFeed, "first", "1", 0)
	if len(m.Events) != feedBytes/(feedCycleLinks*1000) || !m.Missed || m.Events[0].Cycle[feedCycleLinks] != "and 984 more" {
		t.Errorf("long cycles: %s", summary(m))
	}
	for i := range feedNamespaces {
		f.force(fmt.Sprint("ns", i), "a")
	}
	if m := f.read(verb.NamespaceFeed, "first", "49", 0); len(f.spaces) != feedNamespaces || len(m.Events) > 0 || !m.Missed {
		t.Errorf("%d namespaces; the evicted one has %s", len(f.spaces), summary(m))
	}
}

func TestFeedIgnoresOrdinaryEntriesWithoutAllocating(t *testing.T) {
	f, e, r := NewFeed(), machine.Entry{Command: true}, machine.Result{Changes: changesAt(1, "a", "b")}
	if n := testing.AllocsPerRun(100, func() { f.Add(&e, &r) }); n != 0 || len(f.spaces) != 0 {
		t.Errorf("%v allocations, %d namespaces", n, len(f.spaces))
	}
}
