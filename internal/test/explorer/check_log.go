package explorer

import (
	"bytes"
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// appendToLog applies a batch to the host's log. Two logs with the same index and term must be
// equal up to that entry (dissertation, figure 3.2).
func (w *world) appendToLog(h *host, b *raft.AppendBatch) {
	if s := b.Snapshot; s != nil {
		h.log = w.committed.upTo(s.Index)
		h.installed = s.Index
		w.count(h, "snapshot installation")
	} else if b.TruncateAfter < h.log.last().Index {
		h.log = h.log.upTo(b.TruncateAfter)
		w.count(h, "truncation")
	}
	for _, appended := range b.Entries {
		e := w.entries[raft.Mark{Last: appended.Index, LastTerm: appended.Term}]
		if e == nil {
			e = w.newEntry(h, appended)
		}
		if e.previous != h.log.last() {
			failf("n%d appended entry %v after %v, want it after %v", h.id, e, h.log.last(), e.previous)
		}
		if e.Kind != appended.Kind || e.Time != appended.Time || !bytes.Equal(e.Data, appended.Data) {
			failf("n%d appended entry %v with other content than its first copy", h.id, e)
		}
		h.log = append(h.log, e)
	}
	if want := h.log.last().confIndex; h.state.ConfigIndex != want {
		failf("n%d uses configuration %d, want %d, the last in its log", h.id, h.state.ConfigIndex, want)
	}
}

// newEntry validates and records an entry that a leader has created.
func (w *world) newEntry(h *host, created raft.Entry) *entry {
	previous := h.log.last()
	e := &entry{Entry: created, previous: previous, conf: previous.conf, confIndex: previous.confIndex}
	if e.Time < previous.Time {
		failf("n%d created entry %v with cluster time %d, want at least %d", h.id, e, e.Time, previous.Time)
	}
	if e.Kind == raft.EntryConfig {
		conf, err := raft.DecodeConfiguration(e.Data)
		if err != nil {
			failf("DecodeConfiguration failed for entry %v of n%d: %v", e, h.id, err)
		}
		e.conf = &conf
		e.confIndex = e.Index
		if previous.confIndex > h.state.Commit { // storage restores only the last two configurations
			failf("n%d created configuration %v before it committed configuration %d", h.id, e, previous.confIndex)
		}
	}
	w.entries[e.mark()] = e
	return e
}

// checkCommit requires all members to commit the same entries, and a quorum of the recorded
// directories to have stored them. One output can both commit and change the configuration.
func (w *world) checkCommit(h *host, confBefore *raft.Configuration) {
	if h.core.Stats.CommitConflicts > 0 {
		failf("n%d received an entry that conflicts with a committed one", h.id)
	}
	known := w.committed[min(h.state.Commit, w.committed.last().Index)]
	if !h.log.contains(known) {
		failf("n%d committed entry %v, want %v", h.id, h.log[known.Index], known)
	}
	for _, e := range h.log[known.Index+1 : h.state.Commit+1] {
		stored := func(m raft.Member) bool {
			if m.ID == h.id {
				return h.disk.log.contains(e)
			}
			return slices.Contains(e.storedOn, m.Incarnation)
		}
		if !hasQuorum(confBefore, stored) && !hasQuorum(h.conf(), stored) {
			failf("n%d committed entry %v before a quorum of the recorded directories stored it", h.id, e)
		}
		e.committedIn = h.state.Term
		w.committed = append(w.committed, e)
	}
}

// checkApply requires the state machine to receive the committed entries in order.
func (w *world) checkApply(h *host, out *raft.Output) {
	if s := out.Restore; s != nil {
		if s.Index <= h.applying {
			failf("n%d restored a snapshot at index %d, want one after index %d", h.id, s.Index, h.applying)
		}
		h.applying = s.Index
	}
	for _, e := range out.Apply {
		h.applying++
		if h.applying > h.state.Commit {
			failf("n%d applied index %d, want at most the commit index %d", h.id, e.Index, h.state.Commit)
		}
		if want := w.committed[h.applying]; e.Index != want.Index || e.Term != want.Term {
			failf("n%d applied entry %d/%d, want %v", h.id, e.Index, e.Term, want)
		}
	}
}

// checkDurableIndex compares the core's view of its disk with the disk (rule 9).
func checkDurableIndex(h *host) {
	if e := h.log[h.core.Status().Durable]; !h.disk.log.contains(e) {
		failf("n%d reported entry %v as durable, but its disk does not have that entry", h.id, e)
	}
}

// checkDurableBeforeSent requires that no crash can revoke a message (rules 1 and 18).
func checkDurableBeforeSent(h *host, m *raft.Message) {
	hard := h.disk.hard
	durable := true
	switch {
	case m.Reject:
	case m.Promise > hard.Promise:
		durable = false
	case hard.Term > m.Term: // the disk has left the message's term for good
	case m.Type == raft.MsgVote:
		durable = hard.Term == m.Term && hard.Vote == m.From
	case m.Type == raft.MsgVoteResp:
		durable = hard.Term == m.Term && hard.Vote == m.To
	case m.Type == raft.MsgAppendResp:
		durable = hard.Term == m.Term && h.disk.log.last().Index >= m.Index
	}
	if !durable {
		failf("n%d sent %v in term %d before the write that the message depends on", h.id, m.Type, m.Term)
	}
}
