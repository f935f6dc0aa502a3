package versioncheck

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

func TestLowestSkipsUnreportedMembers(t *testing.T) {
	for _, c := range []struct{ limit, a, b, want uint32 }{{7, 7, 0, 7}, {7, 0, 6, 6}, {6, 7, 7, 6}, {0, 7, 7, 0}} {
		if got := Lowest(c.limit, []raft.Member{{Version: c.a}, {Version: c.b}}); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// appendAt appends one command per version, starting at an index.
func appendAt(l *Log, index uint64, versions ...byte) {
	var entries []raft.Entry
	for i, v := range versions {
		entries = append(entries, raft.Entry{Index: index + uint64(i), Kind: raft.EntryCommand, Data: []byte{v}})
	}
	l.Append(entries, func(data []byte) uint32 { return uint32(data[0]) })
}

func TestAdmitComparesWithLogAndSnapshot(t *testing.T) {
	var l Log
	appendAt(&l, 1, 3, 7, 5, 3)
	for _, c := range []struct {
		reported, snapshot uint32
		base               uint64
		admitted           bool
	}{{7, 0, 0, true}, {6, 0, 0, false}, {6, 3, 1, false}, {6, 3, 2, true}, {6, 7, 2, false}, {3, 3, 2, false}, {3, 3, 3, true}} {
		if err := Admit("n2", c.reported, c.snapshot, &l, c.base); errors.Is(err, ErrTooOld) == c.admitted {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestLogForgetsOverwrittenEntries(t *testing.T) {
	var l Log
	appendAt(&l, 1, 3, 5, 7, 5)
	appendAt(&l, 3, 3, 3)
	if all, tail := l.Highest(0), l.Highest(2); all != 5 || tail != 3 {
		t.Errorf("highest version %d, after index 2: %d; want 5 and 3", all, tail)
	}
}

func TestIgnoresOnlyUnreportedLearners(t *testing.T) {
	conf := raft.Configuration{Version: 7, Members: []raft.Member{
		{ID: 1}, {ID: 2, Learner: true, Version: 7}, {ID: 3, Learner: true}, {ID: 4, Learner: true, Incarnation: raft.Incarnation{4}}}}
	for _, c := range []struct {
		m    raft.Message
		want bool
	}{
		{raft.Message{From: 1, Type: raft.MsgAppendResp, Index: 10}, false},
		{raft.Message{From: 2, Type: raft.MsgAppendResp, Index: 10}, false},
		{raft.Message{From: 3, Type: raft.MsgHeartbeatResp}, true},
		{raft.Message{From: 3, Type: raft.MsgVote}, false},
		{raft.Message{From: 4, Type: raft.MsgAppendResp, Index: 9}, false},
		{raft.Message{From: 4, Type: raft.MsgAppendResp, Index: 10, Reject: true}, false},
		{raft.Message{From: 4, Type: raft.MsgAppendResp, Index: 10}, true},
	} {
		if got := Ignores(&conf, 10, &c.m); got != c.want {
			t.Errorf("%v from %d at index %d: ignored is %v", c.m.Type, c.m.From, c.m.Index, got)
		}
	}
}

func TestWithholdsEntriesThatALearnerCannotRead(t *testing.T) {
	conf := raft.Configuration{Members: []raft.Member{{ID: 1, Version: 5}, {ID: 2, Learner: true, Version: 5}}}
	var l Log
	appendAt(&l, 1, 3, 7, 3, 3)
	for _, c := range []struct {
		m    raft.Message
		base uint64
		want bool
	}{
		{raft.Message{From: 2, Index: 4, Reject: true}, 0, true},
		{raft.Message{From: 2, Index: 4, Reject: true}, 2, false},
		{raft.Message{From: 2, Index: 4, Hint: 2, Reject: true}, 0, false},
		{raft.Message{From: 2, Index: 1}, 0, true},
		{raft.Message{From: 2, Index: 2}, 0, false},
		{raft.Message{From: 1, Index: 1}, 0, false},
	} {
		c.m.Type = raft.MsgAppendResp
		if got := Withholds(&conf, &l, c.base, &c.m); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
