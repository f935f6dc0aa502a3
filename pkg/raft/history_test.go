package raft

import "testing"

// committedFollower returns a follower in term 5 whose log has the terms 2, 2, 4, 4 and 4. Index 4
// is committed.
func committedFollower(t *testing.T) *coreHarness {
	t.Helper()
	y := one(t, 3, HardState{Term: 5, Commit: 4}, 2, 2, 4, 4, 4)
	y.out()
	return y
}

func snapshotAt(index, term uint64) *SnapshotMeta {
	return &SnapshotMeta{Index: index, Term: term, Config: Configuration{Members: members(3)}}
}

func TestFollowerDetectsTwoHistories(t *testing.T) {
	t.Parallel()
	otherData := entries(4, 4)
	otherData[0].Data = []byte("other")
	otherTime := entries(4, 4)
	otherTime[0].Time++
	for name, m := range map[string]Message{
		"entry":                     {Type: MsgAppend, Index: 3, LogTerm: 4, Entries: entries(4, 5)},
		"entry with other data":     {Type: MsgAppend, Index: 3, LogTerm: 4, Entries: otherData},
		"entry with other time":     {Type: MsgAppend, Index: 3, LogTerm: 4, Entries: otherTime},
		"previous entry":            {Type: MsgAppend, Index: 3, LogTerm: 5},
		"short log":                 {Type: MsgAppend, Index: 1, LogTerm: 2, Entries: entries(2, 5)},
		"later entry of older term": {Type: MsgAppend, Index: 9, LogTerm: 3},
		"heartbeat":                 {Type: MsgHeartbeat, Index: 4, LogTerm: 5},
		"earlier snapshot":          {Type: MsgSnapshot, Snapshot: snapshotAt(2, 5)},
		"snapshot of older term":    {Type: MsgSnapshot, Snapshot: snapshotAt(9, 3)},
		"entry behind a snapshot":   {Type: MsgSnapshot, Index: 4, LogTerm: 5, Snapshot: snapshotAt(9, 5)},
	} {
		compacted := newCoreHarness(t, Config{Members: members(3)}, Restored{
			HardState: HardState{Term: 5, Commit: 4}, Base: Mark{LastTerm: 4, Last: 3}, Snapshot: snapshotAt(3, 4),
			First: 4, Last: 5, LastTerm: 4, Tail: entries(4, 4, 4),
		})
		m.From = 2
		m.Term = 5
		for log, y := range map[string]*coreHarness{"full": committedFollower(t), "compacted": compacted} {
			y.step(m)
			if got := y.c.Stats.CommitConflicts; got != 1 || len(y.batches)+len(y.sent) > 0 {
				t.Errorf("%s, %s log: Step caused %d conflicts, writes %v and messages %v, want only one conflict",
					name, log, got, y.batches, y.sent)
			}
		}
	}
}

func TestFollowerAcceptsOneHistory(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]Message{
		"deposed leader":      {Type: MsgAppend, Term: 3, Index: 2, LogTerm: 2, Entries: entries(3, 3)},
		"duplicate":           {Type: MsgAppend, Term: 5, Entries: entries(1, 2, 2, 4)},
		"uncommitted entry":   {Type: MsgAppend, Term: 5, Index: 4, LogTerm: 4, Entries: entries(5, 5)},
		"gap":                 {Type: MsgAppend, Term: 5, Index: 9, LogTerm: 4},
		"compacted heartbeat": {Type: MsgHeartbeat, Term: 5, Index: 3},
		"delayed snapshot":    {Type: MsgSnapshot, Term: 5, Snapshot: snapshotAt(2, 2)},
		"later snapshot":      {Type: MsgSnapshot, Term: 5, Index: 4, LogTerm: 4, Snapshot: snapshotAt(9, 5)},
	} {
		y := committedFollower(t)
		m.From = 2
		y.step(m)
		if got := y.c.Stats; got.CommitConflicts+got.BadMessages != 0 {
			t.Errorf("%s: Step counted %+v, want no conflict and no bad message", name, got)
		}
	}
}

// The leader of term 4 committed entry 2, which the member applied before that term was durable.
func TestForgottenTermNeedsCommittedProof(t *testing.T) {
	t.Parallel()
	h := &host{id: 1, log: entries(1, 1, 2), hard: HardState{Term: 3, Commit: 1}}
	r := h.restored(9)
	r.Applied = 2
	y := newCoreHarness(t, Config{Members: members(3)}, r)
	for want, commit := range []uint64{1, 2} {
		y.step(Message{Type: MsgAppend, From: 2, Term: 3, Index: 1, LogTerm: 1, Entries: entries(2, 3), Commit: commit})
		if got := y.c.Stats.CommitConflicts; got != uint64(want) || y.c.log.lastTerm != 2 {
			t.Errorf("append with commit %d caused %d conflicts and last term %d, want %d and 2",
				commit, got, y.c.log.lastTerm, want)
		}
	}
}

func TestReadIndexMustCoverEarlierCommits(t *testing.T) {
	t.Parallel()
	for index, want := range map[uint64]uint64{3: 1, 4: 0} {
		y := committedFollower(t)
		y.step(Message{Type: MsgHeartbeat, From: 2, Term: 5})
		y.c.ReadIndex(1, y.now)
		y.out()
		request := y.drainSent(MsgReadIndex)[0]
		y.step(Message{Type: MsgHeartbeat, From: 2, Term: 5, Index: 5, LogTerm: 4, Commit: 5})
		y.step(Message{Type: MsgReadIndexResp, From: 2, Term: 5, Round: request.Round, Index: index})
		if got := y.c.Stats.CommitConflicts; got != want || (y.reads[0].Err != nil) != (want > 0) {
			t.Errorf("read index %d caused %d conflicts and result %+v, want %d conflicts and failures", index, got, y.reads, want)
		}
	}
}

func TestVoterRejectsCandidateOfAnotherHistory(t *testing.T) {
	t.Parallel()
	for _, request := range []MessageType{MsgPreVote, MsgVote} {
		for last, want := range map[uint64]bool{4: true, 5: false} {
			y := committedFollower(t)
			y.step(Message{Type: request, From: 2, Term: 6, Index: last, LogTerm: 5})
			if got := y.respond(request + 1); len(got) != 1 || got[0].Reject != want {
				t.Errorf("%v with last index %d returned %+v, want Reject %v", request, last, got, want)
			}
		}
	}
}

func TestLogRecallsCompactedTerms(t *testing.T) {
	t.Parallel()
	terms := []uint64{1, 1, 2, 4, 4, 4, 5}
	l := &one(t, 3, HardState{Term: 5}, terms...).c.log
	for _, to := range []uint64{1, 3, 4, 6} {
		l.compact(to)
		for i, want := range terms {
			if got := l.recalledTerm(uint64(i + 1)); got != want {
				t.Errorf("recalledTerm(%d) returned %d after compaction to %d, want %d", i+1, got, to, want)
			}
		}
	}
}
