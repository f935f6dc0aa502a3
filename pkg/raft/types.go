package raft

import (
	"errors"
	"fmt"
	"time"
)

// MemberID identifies a member for the lifetime of a cluster. The zero value means no member.
type MemberID uint64

// String returns the ID as 16 hexadecimal digits, the form shown to operators.
func (id MemberID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// Incarnation identifies a data directory. It consists of 128 random bits that are generated when
// the directory is created. A member that reconnects with a different incarnation has lost the
// entries that it acknowledged. The zero value means unknown.
type Incarnation [16]byte

// IsZero reports whether the incarnation is unknown.
func (i Incarnation) IsZero() bool { return i == Incarnation{} }

// String returns the incarnation in hexadecimal.
func (i Incarnation) String() string { return fmt.Sprintf("%x", i[:]) }

// ClusterID identifies a cluster. It consists of 128 random bits chosen by the first leader.
type ClusterID [16]byte

// IsZero reports whether the cluster ID is unknown.
func (c ClusterID) IsZero() bool { return c == ClusterID{} }

// String returns the cluster ID in hexadecimal.
func (c ClusterID) String() string { return fmt.Sprintf("%x", c[:]) }

// Role is the current Raft role of a member.
type Role uint8

// Roles of a member. See the dissertation, section 3.3, and section 4.2.1 for learners. Standby is
// specific to this package.
const (
	// Follower replicates the log from the leader, and campaigns if the leader fails.
	Follower Role = iota
	// PreCandidate is running a pre-vote, without having incremented its term.
	PreCandidate
	// Candidate is running an election.
	Candidate
	// Leader accepts proposals and replicates the log.
	Leader
	// Standby votes and counts toward the quorum, but never campaigns.
	Standby
	// Learner receives the log, but does not count toward the quorum.
	Learner
)

// String returns the lower-case name of the role.
func (r Role) String() string {
	switch r {
	case Follower:
		return "follower"
	case PreCandidate, Candidate:
		return "candidate"
	case Leader:
		return "leader"
	case Standby:
		return "standby"
	case Learner:
		return "learner"
	}
	return fmt.Sprintf("role(%d)", uint8(r))
}

// EntryKind is the type of a log entry. It determines the meaning of Entry.Data.
type EntryKind uint8

// Entry kinds.
const (
	// EntryNoOp is the empty entry that a leader appends at the start of its term.
	EntryNoOp EntryKind = iota
	// EntryCommand holds a command for the state machine.
	EntryCommand
	// EntryConfig holds an encoded Configuration.
	EntryConfig
)

// Entry is an entry in the replicated log.
type Entry struct {
	Index uint64
	Term  uint64
	// Time is the cluster time at which the leader appended the entry, in nanoseconds since the
	// cluster was created. It never decreases from one entry to the next.
	Time int64
	// Wall is the leader's wall-clock time at the append, in Unix nanoseconds, or 0 if unknown. It
	// is informational only.
	Wall int64
	Kind EntryKind
	Data []byte
}

// entryOverheadBytes is the fixed overhead that is added to the data size of each entry.
const entryOverheadBytes = 48

// Size returns the size of the entry in bytes, as used for enforcing size limits.
func (e *Entry) Size() int { return entryOverheadBytes + len(e.Data) }

// Member describes a member of a configuration.
type Member struct {
	ID          MemberID
	Name        string
	Address     string // peer address, as host:port
	Incarnation Incarnation
	// Former is the incarnation that was retired when the member was replaced. Messages from that
	// incarnation are no longer attributed to the member. Otherwise the old node, if still running,
	// would respond first and its incarnation would be recorded again.
	Former  Incarnation
	Learner bool // does not count toward the quorum
	Standby bool // counts toward the quorum, but never campaigns
	// Promote marks a learner for promotion to voter as soon as it has caught up (dissertation,
	// section 4.2.1).
	Promote bool
	// Version is the highest command version that the member supports, or 0 if the member has not
	// announced a version yet.
	Version  uint32
	Metadata map[string]string
}

// Configuration is the cluster membership, stored in an EntryConfig. It takes effect on a member as
// soon as the entry is appended to that member's log (dissertation, section 4.1).
type Configuration struct {
	ClusterID ClusterID
	// Version is the highest command version that may be proposed. Every member has announced
	// support for it (rule 17), except learners that have never responded. It never decreases.
	Version uint32
	// SetVoters is the intended number of voters, set by the operator's last membership change and
	// raised when members join on their own. The failure detector never reduces the voter count
	// below a majority of this number. It is 0 until first set.
	SetVoters uint32
	Members   []Member // sorted by ID
}

// SnapshotMeta describes a snapshot, which holds the state after the entry at Index.
type SnapshotMeta struct {
	Index uint64
	Term  uint64
	Time  int64    // cluster time of that entry
	Hash  [16]byte // chain hash of that entry; computed and compared only by storage
	// Config is the configuration in effect at Index. ConfigIndex is the index of its entry, or 0
	// for the static configuration.
	ConfigIndex uint64
	Config      Configuration
}

// Mark returns the position of the snapshot's last entry.
func (m *SnapshotMeta) Mark() Mark { return Mark{LastTerm: m.Term, Last: m.Index, Hash: m.Hash} }

// HardState is the state that must be persisted before sending any dependent message.
type HardState struct {
	Term   uint64
	Vote   MemberID
	Commit uint64
	// Promise is the longest sticky window that this member has ever promised in an
	// acknowledgement. After a restart, the member grants no vote for this duration.
	Promise time.Duration
}

// Mark is a durable log position: the term and index of an entry that was persisted at some point.
// Hash is the chain hash of the entry at Last. Only storage compares hashes; the core never does.
type Mark struct {
	LastTerm uint64
	Last     uint64
	Hash     [16]byte
}

// Before reports whether a log that ends at m is less up-to-date than a log that ends at o.
func (m Mark) Before(o Mark) bool {
	return m.LastTerm < o.LastTerm || (m.LastTerm == o.LastTerm && m.Last < o.Last)
}

// TermRun is a run of consecutive entries with the same term. It extends from index First to the
// start of the next run.
type TermRun struct {
	First uint64
	Term  uint64
}

// MessageType is the type of a Message.
type MessageType uint8

// Message types.
const (
	// MsgPreVote checks whether the receiver would vote for the sender in the next term.
	MsgPreVote MessageType = iota + 1
	// MsgPreVoteResp grants or rejects a pre-vote.
	MsgPreVoteResp
	// MsgVote is a vote request (RequestVote in the dissertation).
	MsgVote
	// MsgVoteResp grants or rejects a vote.
	MsgVoteResp
	// MsgAppend replicates entries (AppendEntries in the dissertation).
	MsgAppend
	// MsgAppendResp acknowledges or rejects an append or a snapshot.
	MsgAppendResp
	// MsgHeartbeat asserts leadership and carries the commit index.
	MsgHeartbeat
	// MsgHeartbeatResp acknowledges a heartbeat round.
	MsgHeartbeatResp
	// MsgTimeoutNow tells the target of a leader transfer to campaign immediately.
	MsgTimeoutNow
	// MsgReadIndex is a follower's request to the leader for a read index.
	MsgReadIndex
	// MsgReadIndexResp returns the confirmed read index, or a rejection.
	MsgReadIndexResp
	// MsgHello is sent by an uninitialized member during bootstrap, to learn a peer's incarnation
	// and whether its log is empty.
	MsgHello
	// MsgHelloResp reports whether the sender's log is empty.
	MsgHelloResp
	// MsgSnapshot tells the receiver to install the snapshot that Message.Snapshot describes. When
	// a core emits this message, the caller first transfers the snapshot out of band, and delivers
	// the message only after the snapshot is durable and verified on the receiver.
	MsgSnapshot
	numMessageTypes
)

var messageNames = [...]string{"none", "pre-vote", "pre-vote-resp", "vote", "vote-resp", "append", "append-resp",
	"heartbeat", "heartbeat-resp", "timeout-now", "read-index", "read-index-resp", "hello", "hello-resp", "snapshot"}

// String returns the name of the type.
func (t MessageType) String() string {
	if int(t) < len(messageNames) {
		return messageNames[t]
	}
	return fmt.Sprintf("message(%d)", uint8(t))
}

// Valid reports whether t is a known message type.
func (t MessageType) Valid() bool { return t > 0 && t < numMessageTypes }

// Message is a message between two cores. All message types share this struct, and each field
// documents the types that use it. Unused fields are zero.
type Message struct {
	Type MessageType
	From MemberID
	To   MemberID
	Term uint64

	// Index depends on the message type:
	//   - append: the index before the first entry
	//   - append-resp: the last index known to match, or the rejected index
	//   - vote, pre-vote: the candidate's last index
	//   - heartbeat: the leader's match index for the receiver
	//   - read-index-resp: the read index
	//   - snapshot: an index that the receiver has committed, at which it compares the logs
	Index uint64
	// LogTerm is the term of the entry at Index in an append, vote, pre-vote, heartbeat or snapshot.
	// In the last two, 0 means that the leader has compacted that entry. In a rejection, LogTerm is
	// the term of the entry at Hint.
	LogTerm uint64
	// Commit is the sender's commit index in an append, a heartbeat and their responses. In a
	// heartbeat it is capped at the receiver's match index.
	Commit uint64
	// Hint depends on the message type:
	//   - rejected append-resp: the highest index in the sender's log that may still match
	//   - heartbeat-resp: the number of writes in flight; always 0 before release 0.4.0
	//
	// In a heartbeat, the core ignores Hint and Promise. Package node uses them for a commit index
	// and its age.
	Hint uint64
	// Round identifies a heartbeat round, a follower's read request or a hello. Responses echo it.
	Round uint64
	// Session is the leader's replication session number for the peer. Responses echo it, unless
	// they reject the request's term. A member that is removed and added again within one term gets
	// a new session.
	Session uint64
	// Promise is the sender's sticky window in an append-resp or heartbeat-resp. The sender does
	// not vote for another member for this duration after receiving the request.
	Promise time.Duration

	Reject   bool
	Transfer bool // vote, pre-vote: the leader requested this campaign with MsgTimeoutNow
	Blank    bool // hello-resp: the sender's log is empty

	Entries []Entry
	// Snapshot describes the snapshot in a MsgSnapshot.
	Snapshot *SnapshotMeta

	// Incarnation is the sender's incarnation. It is not sent with each message; the receiving
	// transport fills it in from the connection handshake.
	Incarnation Incarnation
}

// AppendBatch is one durable write. The caller must process batches in Seq order.
type AppendBatch struct {
	Seq uint64
	// HardState must be persisted in the same transaction as Entries.
	HardState HardState
	// TruncateAfter is the index of the last existing entry to keep. Entries start at TruncateAfter
	// + 1. If nothing is truncated, it equals the last index of the log.
	TruncateAfter uint64
	// Snapshot is set if a snapshot replaces the whole log. All entries are discarded, and the log
	// restarts after Snapshot.Index, which equals TruncateAfter. The snapshot itself is already
	// durable.
	Snapshot *SnapshotMeta
	Entries  []Entry
	// Last and LastTerm identify the end of the log after this batch. Pass them to AppendDone.
	Last, LastTerm uint64
	// MustWrite is false if the batch changes no durable state and only delays ThenSend until
	// earlier batches are durable.
	MustWrite bool
	// ThenSend must not be sent until this batch and all earlier batches are durable.
	ThenSend []Message
}

// ReadState is the result of a ReadIndex call.
type ReadState struct {
	ID    uint64 // as passed to ReadIndex
	Index uint64 // the read can be served once this index is applied
	// Err is nil if Index is valid. Otherwise it is ErrLeadershipLost, or ErrNotLeader if no leader
	// is known or the leader rejected the request.
	Err error
}

// FetchRequest asks the caller to read entries that the core has evicted from memory. The caller
// responds by calling Core.Fetched with the same To.
type FetchRequest struct {
	To       MemberID // destination peer, or the core's own ID for entries to apply
	Lo, Hi   uint64   // half-open range: Lo ≤ index < Hi
	MaxBytes int      // size limit; at least one entry is returned regardless
}

// Output is the work that the caller of a Core must perform.
type Output struct {
	// Send holds messages that can be sent immediately, without waiting for any write.
	Send []Message
	// Append is the batch to persist, or nil. Each call to Core.Output returns at most one batch.
	Append *AppendBatch
	// Restore is a snapshot that must replace the state machine's state before Apply is processed,
	// or nil. Call ApplyDone with its index after restoring it.
	Restore *SnapshotMeta
	// Apply holds the committed entries to apply, in order and without gaps.
	Apply []Entry
	Reads []ReadState
	Fetch []FetchRequest
	// Broadcast is the time from sending a heartbeat round until a quorum responded to that round
	// or a later one. It is the longest such time since the previous Output, or 0 if there is none.
	Broadcast time.Duration
	// State is the current soft state. Changed reports whether it differs from the state in the
	// previous Output.
	State   SoftState
	Changed bool
}

// SoftState is the volatile state of a core, which does not need to be persisted.
type SoftState struct {
	Role   Role
	Term   uint64
	Leader MemberID // 0 if unknown
	Commit uint64
	Last   uint64
	// Ready is true for a leader that has committed an entry in its term.
	Ready bool
	// Recovering is true while the log is missing entries that this member once acknowledged.
	Recovering bool
	// Blank is true for an uninitialized member: its log is empty, and it may not vote or campaign
	// yet.
	Blank bool
	// ConfigIndex is the index of the current configuration.
	ConfigIndex uint64
	// Contacts increases whenever the result of Core.Contacts changes.
	Contacts uint64
	// Removed is true if an earlier committed configuration listed this member, but the latest
	// committed one does not.
	Removed bool
}

// Proposal is a request to the leader to append an entry.
type Proposal struct {
	Kind EntryKind // EntryCommand or EntryConfig
	Wall int64     // the caller's wall-clock time, in Unix nanoseconds
	Data []byte
}

// Errors returned by a Core and by configuration changes.
var (
	// ErrNotLeader is returned when this member is not the leader. The request had no effect.
	ErrNotLeader = errors.New("raft: not the leader")
	// ErrBusy is returned when a limit on pending work is reached. The request had no effect and
	// can be retried.
	ErrBusy = errors.New("raft: too many requests in flight")
	// ErrLeadershipLost is returned when leadership changes while a request is pending. The outcome
	// of a proposal is unknown: its entry may still be committed.
	ErrLeadershipLost = errors.New("raft: leadership lost; outcome unknown")
	// ErrTransferring is returned while a leader transfer is in progress. The request had no
	// effect.
	ErrTransferring = errors.New("raft: leadership transfer in progress")
	// ErrNotMember indicates that a node is not in the configuration. This package does not return
	// it.
	ErrNotMember = errors.New("raft: not a member of the configuration")
	// ErrChangePending is returned when a configuration change must wait for the previous change,
	// or for the first entry of the term, to commit, or for first contact with a voter that it needs.
	ErrChangePending = errors.New("raft: a configuration change is in progress")
	// ErrMemberExists is returned when the ID, name or address of a member is already in use.
	ErrMemberExists = errors.New("raft: member already exists")
	// ErrNoMember is returned when the configuration does not contain the given member.
	ErrNoMember = errors.New("raft: member not found")
	// ErrLastVoter is returned when a change would leave no voter that can become leader.
	ErrLastVoter = errors.New("raft: no other voter can become leader")
	// ErrTooLarge is returned when a proposal or a batch of proposals exceeds the size limit.
	ErrTooLarge = errors.New("raft: entry too large")
)
