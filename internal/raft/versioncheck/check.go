package versioncheck

import (
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/pkg/raft"
)

// Format reports the command version required to read a state machine's data. Its methods must be
// safe for concurrent use.
type Format interface {
	EntryVersion(data []byte) uint32
	SnapshotVersion(r io.Reader) (uint32, error)
}

// Machine is a state machine that enables the version check in its node.
type Machine interface{ VersionFormat() Format }

// Lowest returns the highest command version, at most limit, that all members support. A member
// that has never reported a version is ignored: [Admit] checks that member when it reports one.
func Lowest(limit uint32, members []raft.Member) uint32 {
	for i := range members {
		if v := members[i].Version; v != 0 {
			limit = min(limit, v)
		}
	}
	return limit
}

// ErrTooOld is wrapped by errors returned from [Admit]. Do not change the text: old nodes relay it,
// and `coordd status` matches on it.
var ErrTooOld = errors.New("upgrade the node and start it again")

// Admit checks the version that a node reports. The node must be able to read the leader's snapshot
// and the leader's log after index base. snapshot is the command version required to read the
// snapshot.
//
// Admit does not compare against the version limit, because a cluster can also return to an
// earlier release whose formats its data still has.
func Admit(name string, reported, snapshot uint32, log *Log, base uint64) error {
	needed := max(snapshot, log.Highest(base))
	if reported < needed {
		return fmt.Errorf("node %s is too old for this cluster: it supports commands up to version %d, "+
			"but the cluster's log or snapshot requires version %d; %w",
			name, reported, needed, ErrTooOld)
	}
	return nil
}

// Bind ties a member to the data directory of the admitted node. Otherwise a node with a different
// directory and an unchecked version could respond first and take the member's place.
func Bind(conf *raft.Configuration, id raft.MemberID, directory raft.Incarnation) {
	for i := range conf.Members {
		if m := &conf.Members[i]; m.ID == id && m.Incarnation.IsZero() {
			m.Incarnation = directory
		}
	}
}

// Ignores reports whether the leader must drop a message. conf is the leader's configuration, and
// index is its log index. A node with a static member list responds to the leader without having
// joined, and would otherwise become a voter before [Admit] has checked its version.
func Ignores(conf *raft.Configuration, index uint64, m *raft.Message) bool {
	from, listed := conf.Member(m.From)
	if !listed || !from.Learner || from.Version != 0 || conf.Version == 0 {
		return false
	}
	switch m.Type {
	case raft.MsgAppend, raft.MsgHeartbeat, raft.MsgSnapshot, raft.MsgPreVote, raft.MsgVote:
		return false // the sender may have a newer configuration
	}
	if from.Incarnation.IsZero() {
		return true // withhold entries, so that the learner keeps running and can log a rejection
	}
	// An earlier leader may have sent part of the log. The learner reports its version only after
	// it has received its own member record, so drop only the responses that would mark it as
	// caught up.
	return m.Type == raft.MsgAppendResp && !m.Reject && m.Index >= index
}

// Withholds reports whether a leader must drop a learner's response because the entries that the
// learner needs next are too new for it. An earlier leader, which had compacted those entries, may
// have admitted the learner. The learner continues once this leader has compacted them too.
func Withholds(conf *raft.Configuration, log *Log, base uint64, m *raft.Message) bool {
	if m.Type != raft.MsgAppendResp {
		return false
	}
	from, _ := conf.Member(m.From)
	has := m.Index
	if m.Reject {
		has = min(m.Hint, m.Index)
	}
	return from.Learner && from.Version != 0 && from.Version < log.Highest(max(base, has))
}
