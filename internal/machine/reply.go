package machine

// Code is the result code of a command. String returns its name in the API.
type Code uint8

// Result codes. The values are stored in snapshots and must never be reused.
const (
	// OK means that the command succeeded.
	OK Code = 0
	// CodeBadRequest means that an argument is invalid.
	CodeBadRequest Code = 1
	// CodeBadName means that a name or namespace is invalid.
	CodeBadName Code = 2
	// CodeDenied means that the session secret or namespace is wrong.
	CodeDenied Code = 3
	// CodeSessionUnknown means that the session never existed.
	CodeSessionUnknown Code = 4
	// CodeSessionExpired means that the session has ended or was resumed by another process.
	CodeSessionExpired Code = 5
	// CodeRequestStale means that the seq is below the session's floor.
	CodeRequestStale Code = 6
	// CodeRequestReused means that the seq or nonce was used for a different command.
	CodeRequestReused Code = 7
	// CodeWindowFull means that the seq is too far above the floor. The code is also used to return
	// a guest seq (see GuestSeq).
	CodeWindowFull Code = 8
	// CodeDeadline means that the command's NotAfter has passed (DEADLINE_EXCEEDED).
	CodeDeadline Code = 9
	// CodeLocked means that a try-acquire would have had to wait.
	CodeLocked Code = 10
	// CodeNotHeld means that the lock or reservation does not exist or is another session's.
	CodeNotHeld Code = 11
	// CodeWaitTimeout means that the request timed out while waiting.
	CodeWaitTimeout Code = 12
	// CodeNotFound means that a latch, semaphore, waiter or pool does not exist.
	CodeNotFound Code = 13
	// CodeSeqNotFound means that the sequence does not exist.
	CodeSeqNotFound Code = 14
	// CodeSeqConflict means that the sequence exists with different parameters.
	CodeSeqConflict Code = 15
	// CodeSeqBackward means that a sequence, floor or timestamp limit would move backward.
	CodeSeqBackward Code = 16
	// CodeSeqExhausted means that the sequence has too few numbers left.
	CodeSeqExhausted Code = 17
	// CodeCountTooLarge means that the count exceeds the sequence's maximum range.
	CodeCountTooLarge Code = 18
	// CodeQuota means that a quota would be exceeded.
	CodeQuota Code = 19
	// CodeInternal means that a counter is exhausted or the cluster is not initialized.
	CodeInternal Code = 20
	// CodeLimitMismatch means that a semaphore limit, party count or pool size conflicts.
	CodeLimitMismatch Code = 21
	// CodeDeadlock means that waiting would complete a cycle.
	CodeDeadlock Code = 22
	// CodeTooLarge means that an election value is too large.
	CodeTooLarge Code = 23
	// CodePoolFull means that no worker is available.
	CodePoolFull Code = 24
	// CodeLeaseLost means that the worker lease is no longer valid.
	CodeLeaseLost Code = 25
	// CodeTimeOverflow means that a clock or timestamp is out of range.
	CodeTimeOverflow Code = 26
	// CodeRestored means that restored state awaits an operator's confirmation.
	CodeRestored Code = 27
)

var codeNames = [...]string{"OK", "BAD_REQUEST", "BAD_NAME", "DENIED", "SESSION_UNKNOWN", "SESSION_EXPIRED",
	"REQUEST_STALE", "REQUEST_REUSED", "WINDOW_FULL", "DEADLINE_EXCEEDED", "LOCKED", "NOT_HELD", "WAIT_TIMEOUT",
	"NOT_FOUND", "SEQ_NOT_FOUND", "SEQ_CONFLICT", "SEQ_BACKWARD", "SEQ_EXHAUSTED", "COUNT_TOO_LARGE",
	"QUOTA", "INTERNAL", "LIMIT_MISMATCH", "DEADLOCK", "TOO_LARGE", "POOL_FULL", "LEASE_LOST", "TIME_OVERFLOW",
	"RESTORED"}

// String returns the code's name in the API.
func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return "INTERNAL"
}

// TicketState is the state of a ticket. It only advances: QUEUED → GRANTED → ENDED.
type TicketState uint8

// Ticket states, as reported in replies.
const (
	// TicketQueued is waiting.
	TicketQueued TicketState = 1
	// TicketGranted holds its locks, or has passed a barrier or latch.
	TicketGranted TicketState = 2
	// TicketEnded was granted and has since been released or lost.
	TicketEnded TicketState = 3
	// TicketCancelled was cancelled while waiting.
	TicketCancelled TicketState = 4
	// TicketTimedOut timed out while waiting.
	TicketTimedOut TicketState = 5
)

// Reply is the result of a command. The command's kind determines which parts are set. An error
// reply has Code ≠ OK and no part other than Detail.
//
// The golden hashes in testdata cover the JSON of Reply, Event and Change. Before you rename a
// field of these types or of their parts, pin its old name with a JSON tag.
type Reply struct {
	Code  Code
	Index uint64 // log index at which the command was first executed

	Session *SessionReply // open, keepalive, resume, take
	Lock    *LockReply    // acquire, take, cancel, release, force, hand-over, barrier and latch waits
	Take    *TakeReply    `json:",omitzero"`
	Range   *RangeReply   // alloc
	Seq     *SeqInfo      // create, advance, delete
	Number  *NumberReply  `json:",omitzero"` // reserve, confirm
	Worker  *WorkerReply  `json:",omitzero"` // worker.acquire, worker.extend
	Shard   *ShardReply   `json:",omitzero"` // shard.report
	Stamps  int64         `json:",omitzero"` // timestamp window: the end of the window
	Closed  uint64        // close: number of locks released
	Latch   uint64        // latch.set, latch.count-down: the new count
	Detail  *Detail
}

// TextLockHeld is the text of a LOCKED reply that has no cause other than the holder. The handlers
// of all releases match this text in cached replies and replace it with a description of the
// holder.
const TextLockHeld = "the lock is held"

// Detail describes an error.
//
// The reply cache stores Text, but the machine never branches on it, so members of different
// releases may store different texts. Released programs depend on two things: [TextLockHeld], and
// the seq as the last word of a WINDOW_FULL or REQUEST_STALE text.
type Detail struct {
	Text      string // message for clients, lower case without a final period
	Holder    string // owner of the blocking hold
	HolderID  uint64 // session of the blocking hold
	Fence     uint64
	Queue     uint64 // number of waiters
	ExpiresIn int64  // nanoseconds until the holder's session expires
	Cycle     []string
	// Seq is the new guest seq or the session's floor, for CodeWindowFull and CodeRequestStale.
	// These replies are never cached, so Seq is neither stored nor hashed.
	Seq uint64 `json:"-"`
}

// SessionReply reports a session's state and updates the client's lease clock. It is never served
// from the reply cache.
type SessionReply struct {
	ID         uint64
	TTL        int64
	Now        int64 // cluster time when applied
	Deadline   int64
	Generation uint64
	Domain     uint16 // the cluster's ID domain (open, resume)
	HighestSeq uint64 // resume: highest seq ever seen
	Holds      []Hold
	Waits      []Wait
	EventSeq   uint64
	Unlisted   bool `json:",omitzero"` // keepalive: the Audience does not need Holds and Waits
	Repeated   bool `json:",omitzero"` // keepalive: only an earlier reply of the entry has Holds and Waits
}

// TakeReply holds the lock.take reply fields that distinguish the original request from a retry.
type TakeReply struct {
	Repeated bool
	Ended    bool   // the lock was released or lost; the reply has its final fencing token
	Sealed   []byte // on a retry, the Sealed value of the original request
}

// Hold describes a lock held by a session.
type Hold struct {
	Name   string
	Fence  uint64
	Mode   Mode
	Count  uint64 // semaphore permits, or the entry count of a lock
	Ticket uint64
	Until  int64 // when the max-hold elapses; 0 if unlimited
}

// Wait describes a ticket that does not hold a lock.
type Wait struct {
	Name     string
	Seq      uint64
	State    TicketState
	Position uint64   // 1 is next in line; for an acquire-all, the position at its first name
	Names    []string // acquire-all only
}

// LockState is the state reported in the reply to a lock command.
type LockState uint8

// States in lock replies.
const (
	// StateGranted means that the request was granted.
	StateGranted LockState = 1
	// StateQueued means that the request is waiting.
	StateQueued LockState = 2
	// StateCancelled means that the request was cancelled and holds nothing.
	StateCancelled LockState = 3
	// StateAlreadyGranted means that a cancel arrived after the grant.
	StateAlreadyGranted LockState = 4
	// StateReleased means that the lock was released.
	StateReleased LockState = 5
	// StateDelayed means that the lock was revoked but its lock-delay is in effect.
	StateDelayed LockState = 6
	// StateHandedOver means that the lock was transferred to a waiter.
	StateHandedOver LockState = 7
	// StateHandOverRequested means that the holder was notified of a hand-over request.
	StateHandOverRequested LockState = 8
	// StateUnmarked means that any matching marks, job records or shard records were deleted.
	StateUnmarked LockState = 9
)

// LockReply is the reply to acquire, cancel, release and force-release.
type LockReply struct {
	State    LockState
	Fence    uint64
	Until    int64
	Position uint64
	Holders  []HolderInfo // set when queued
	Fences   []NamedFence // granted acquire-all: in request order
	Entries  uint64       // reentrant release: remaining depth; unmark, forget: records deleted
}

// NamedFence is the grant of one lock in an acquire-all.
type NamedFence struct {
	Name  string
	Fence uint64
	Until int64
}

// WaiterInfo describes a queued ticket.
type WaiterInfo struct {
	Session uint64
	Owner   string
	Ticket  uint64
	Mode    Mode
	Since   int64
	Count   uint64
	Names   []string // acquire-all only
}

// LockInfo describes a lock in the result of a read.
type LockInfo struct {
	Namespace string
	Name      string
	// The first MaxShownHolders by fencing token; empty if the lock is not held.
	Holders []HolderInfo
	Holds   uint64       // total number of holds
	Queue   []WaiterInfo // the first MaxShownWaiters
	Waiting uint64       // total number of waiters
	Delayed bool         // all blocking holds are delayed
	Until   int64        // when the lock-delay ends
	Limit   uint64       // semaphore limit
	InUse   uint64       // semaphore permits in use
	Rank    uint64       // in a listing, the sort key for the requested order
}

// TransitionKind identifies a change to a lock. The values match Transition.Kind in the API and are
// stored in snapshots.
type TransitionKind uint8

// Transition kinds.
const (
	// TransitionGranted records a new grant.
	TransitionGranted TransitionKind = 1
	// TransitionQueued records a new waiter.
	TransitionQueued TransitionKind = 2
	// TransitionReleased records a release or the end of a lock-delay.
	TransitionReleased TransitionKind = 3
	// TransitionExpired records a lock lost to session expiry or max-hold.
	TransitionExpired TransitionKind = 4
	// TransitionForced records a forced release.
	TransitionForced TransitionKind = 5
	// TransitionDelayed records the start of a lock-delay.
	TransitionDelayed TransitionKind = 6
	// TransitionLeft records a waiter leaving the queue without a grant.
	TransitionLeft TransitionKind = 7
	// TransitionHandedOver records a hand-over.
	TransitionHandedOver TransitionKind = 8
	// TransitionProclaimed records a new election value.
	TransitionProclaimed TransitionKind = 9
	// TransitionRefenced records a new fencing token after a session resume.
	TransitionRefenced TransitionKind = 10
	// TransitionReentered records a reentrant acquire.
	TransitionReentered TransitionKind = 11
)

// Transition is one change to a lock.
type Transition struct {
	Number  uint64 // starts at 1; restarts if the lock's timeline is evicted
	Kind    TransitionKind
	At      int64
	Index   uint64 // log index
	Session uint64
	Owner   string
	Ticket  uint64
	Fence   uint64
	Mode    Mode
	Count   uint64
	Until   int64 // delayed: when the lock-delay ends
	Reason  string
}

// Change is a transition as it is published to watchers.
type Change struct {
	Namespace, Name string
	Ordinal         uint32 `json:"-"` // position within the log entry, starting at 1
	Transition
	Value []byte // election value, for granted and proclaimed
}

// SessionInfo describes a session in the result of a read.
type SessionInfo struct {
	ID         uint64
	Owner      string
	TTL        int64
	Deadline   int64
	Generation uint64
	Holds      uint64
	Waits      uint64
	Metadata   map[string]string
}

// RangeReply is the reply to alloc: Count numbers Lo, Lo + Step, and so on.
type RangeReply struct {
	Lo, Count, Step int64
	SequenceID      uint64 // 24 bits
	Generation      uint64
	Domain          uint16
	// Stamp is the timestamp for version 7 UUIDs, in Unix milliseconds. It is taken from the
	// entry's wall clock and never decreases within a term.
	Stamp int64 `json:",omitzero"`
}

// NumberReply is the reply to reserve and confirm.
type NumberReply struct {
	Number     int64
	Fence      uint64
	SequenceID uint64
	Generation uint64
	GivenBack  bool // confirm: the number was returned rather than used
}

// WorkerReply is the reply to worker.acquire and worker.extend. TsLo and TsHi are in Unix
// milliseconds; Until is in cluster time.
type WorkerReply struct {
	Worker     uint32
	TsLo, TsHi int64
	Lease      uint64
	Until      int64
	Workers    uint32
}

// PoolInfo describes a worker pool in the result of a read.
type PoolInfo struct {
	Name     string
	Workers  uint32
	Leased   uint32
	Restored bool
	Slots    []SlotInfo // every slot that was ever leased, ordered by worker
}

// SlotInfo describes one worker of a pool.
type SlotInfo struct {
	Worker  uint32
	Lease   uint64
	Floor   int64 // Unix milliseconds
	Leased  bool
	Session uint64
	Owner   string
	Until   int64
}

// Origin is an allocation history record for a sequence range or a worker window.
type Origin struct {
	Namespace, Name string
	Index           uint64
	Session         uint64 // 0 if the request had no session
	Owner           string
	At, Wall        int64

	Lo, Count, Step int64
	SequenceID      uint64
	Generation      uint64
	Purpose         Purpose

	Worker     uint32
	TsLo, TsHi int64
}

// SeqInfo describes a sequence in the result of a read.
type SeqInfo struct {
	Name                       string
	SequenceID                 uint64
	Generation                 uint64
	Next                       int64
	Remaining                  uint64
	Min, Max, Step, Start      int64
	Cycle, Strict, IsExhausted bool
	MaxRange                   int64
	Dense, Restored            bool   `json:",omitzero"`
	Reserved, Returned         uint64 `json:",omitzero"` // gapless sequences only
}

// EventKind identifies a session event.
type EventKind uint8

// Event kinds.
const (
	// EventGranted reports that a queued ticket was granted.
	EventGranted EventKind = 1
	// EventLost reports that a lock was force-released or reached its max-hold.
	EventLost EventKind = 2
	// EventTimedOut reports that a queued ticket timed out.
	EventTimedOut EventKind = 3
	// EventHandOverRequested reports that a waiter requested a hand-over.
	EventHandOverRequested EventKind = 4
	// EventSessionExpired reports that the session expired, was closed or was resumed.
	EventSessionExpired EventKind = 5
)

// Event is a notification pushed to a session's client. A session's events are numbered
// consecutively from 1.
type Event struct {
	Namespace  string
	Session    uint64
	Seq        uint64
	Kind       EventKind
	Name       string
	Ticket     uint64
	Generation uint64
	Fence      uint64
	Until      int64
	Reason     string
	At         int64
}

// Deadlock describes a request that was rejected because waiting would complete a cycle.
type Deadlock struct {
	Namespace, Name string // the requested lock; the first one for an acquire-all
	Session         uint64
	Owner           string
	Cycle           []string // shared with the reply's Detail
}

// Result is the outcome of applying one entry: one reply per command, in order, and the resulting
// events.
type Result struct {
	Replies []Reply
	Events  []Event
	Changes []Change // lock transitions in order; valid until the next Apply
	// Deadlocks lists the requests that this entry rejected with CodeDeadlock. A retry receives the
	// cached reply and is not listed again.
	Deadlocks []Deadlock
	// Missed lists the runs that jobs missed before the attempts that ended in this entry.
	Missed []RunSpan
	// Waited holds the wait time of each grant in this entry, and Held the duration of each hold
	// that ended, both in nanoseconds of cluster time. They are used for metrics and are valid
	// until the next Apply.
	Waited, Held []int64
	// Err is set if the entry cannot be applied. The node must stop rather than diverge.
	Err error
}
