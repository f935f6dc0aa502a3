package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/coordd/coordd/internal/raft/fork"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/transport"
)

// haltOnConflict stops a node whose log conflicts with the leader's (rule 28). The flag in the hard
// state prevents a restart, because the leader may compact the proof and then send a snapshot.
func (l *loop) haltOnConflict(leader raft.MemberID) {
	if l.coreFailed {
		return
	}
	l.coreFailed = true
	l.conflictLeader = leader
	queued := l.soft                                  // the log after the appender's last batch
	if start := &l.n.startupState; queued.Term == 0 { // no turn has ended yet
		queued = raft.SoftState{Term: start.HardState.Term, Commit: start.HardState.Commit, Last: start.Last}
	}
	flagged := raft.HardState{
		Term:    queued.Term + 1, // the current term may already have a vote
		Vote:    fork.Vote,
		Commit:  queued.Commit,
		Promise: max(l.n.startupState.HardState.Promise, l.n.cfg.ElectionTimeoutMin),
	}
	batch := raft.AppendBatch{HardState: flagged, TruncateAfter: queued.Last, Last: queued.Last, MustWrite: true}
	l.n.append.queue.push(pipeline.Item{Batch: batch})
	l.n.halt(fork.Error(fmt.Sprintf("the log of leader %s conflicts with this member's, which is committed up to index %d",
		l.memberLabel(leader), queued.Commit)))
}

// reportConflict notifies the leader after haltOnConflict. That leader may remain as the only running
// member, and would otherwise report the others as unreachable.
func (l *loop) reportConflict() {
	if l.conflictLeader == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if _, err := l.n.request(ctx, l.conflictLeader, frameConflict, nil); err != nil {
		l.n.cfg.Logger.Warn("failed to report the conflict to the leader", "error", err)
	}
}

// handleConflict records the report of reportConflict.
func (n *Node) handleConflict(from raft.MemberID) {
	m, listed := n.view.Load().config.Member(from)
	if !listed {
		return
	}
	reason := &transport.Refusal{Text: fork.Rejection}
	n.rejections.recordOutbound(from, outboundRejection{Refusal: reason, at: n.clock.now(), stopped: &m.Incarnation})
	n.cfg.Logger.Error("peer rejected this node", "peer", cmp.Or(m.Name, from.String()), "reason", reason.Text)
}

// warnOfLongerHistory logs, once per term, a follower that has committed more entries than this
// leader has. A follower of a release up to 0.5.0 does not report the conflict itself.
func (l *loop) warnOfLongerHistory(m *raft.Message) {
	if !l.soft.Ready || m.Term != l.soft.Term || m.Commit <= l.soft.Last || l.conflictTerm == m.Term {
		return
	}
	l.conflictTerm = m.Term
	l.n.cfg.Logger.Error("a member's committed entries conflict with this leader's log; "+
		"stop that member, and keep its data directory, which may hold the only copy of acknowledged writes",
		"member", l.memberLabel(m.From), "member_commit", m.Commit, "last", l.soft.Last)
}

func (l *loop) memberLabel(id raft.MemberID) string {
	m, _ := l.config.Member(id)
	return cmp.Or(m.Name, id.String())
}

// historyProbe returns a heartbeat that makes the receiver of a MsgSnapshot compare a position
// with its log. The probe has no session, so the leader ignores the response.
func historyProbe(m *raft.Message, index, term uint64) raft.Message {
	return raft.Message{
		Type:        raft.MsgHeartbeat,
		From:        m.From,
		To:          m.To,
		Term:        m.Term,
		Index:       index,
		LogTerm:     term,
		Commit:      min(index, m.Snapshot.Index),
		Promise:     unknownAge,
		Incarnation: m.Incarnation,
	}
}

// checkOffer compares an offered snapshot with the log, and returns an error if the node has
// stopped. A stored snapshot of another history would displace this member's own.
func (n *Node) checkOffer(offer *raft.Message) error {
	n.compareHash(offer.From, offer.Snapshot.Mark())
	n.compareTime(offer.From, offer.Snapshot)
	probe := historyProbe(offer, offer.Snapshot.Index, offer.Snapshot.Term)
	n.in.call(func(time.Duration) { n.loop.step(&probe) })
	if n.Alive(n.ctx) != nil { // waits for the calls above
		return ErrStopped
	}
	return nil
}

// compareTime stops the node if a snapshot follows a committed entry, but has an earlier cluster
// time. This proof remains after the leader has forgotten the terms of its compacted entries.
func (n *Node) compareTime(leader raft.MemberID, s *raft.SnapshotMeta) {
	commit := n.append.committed.Load()
	if commit == 0 || s.Index < commit || s.Time == 0 {
		return
	}
	if own, err := n.cfg.Log.Entries(commit, commit+1, 1); err == nil && s.Time < own[0].Time {
		n.in.call(func(time.Duration) { n.loop.haltOnConflict(leader) })
	}
}

// compareLeaderMarks compares the leader's reported marks with the log. It has its own goroutine,
// because a slow read must not delay the transport.
func (n *Node) compareLeaderMarks() {
	for {
		select {
		case <-n.halted:
			return
		case <-n.markSeen:
		}
		v := n.view.Load()
		leader, _ := v.config.Member(v.soft.Leader)
		// The mark of a replaced directory may be from the history that the operator has discarded.
		if seen := n.witness.latest(leader.ID); seen.Incarnation == leader.Incarnation {
			n.compareHash(leader.ID, seen.Mark)
		}
	}
}

// compareHash stops the node if its log has another chain hash at the index and term of a leader's
// mark. The core cannot distinguish such logs.
func (n *Node) compareHash(leader raft.MemberID, theirs raft.Mark) {
	var unknown [16]byte
	if theirs.Hash == unknown {
		return
	}
	own, err := n.cfg.Log.Position(theirs.Last)
	if err != nil { // an entry that is missing or unreadable proves nothing
		return
	}
	if own.LastTerm == theirs.LastTerm && own.Hash != unknown && own.Hash != theirs.Hash {
		n.in.call(func(time.Duration) { n.loop.haltOnConflict(leader) })
	}
}
