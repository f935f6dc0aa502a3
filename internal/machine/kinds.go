package machine

import (
	"cmp"

	"github.com/coordd/coordd/internal/protocol/version"
)

// CommandVersion is the highest version of log entry data that this binary reads and writes. It
// also reads all lower versions. Each version adds:
//
//  1. exclusive locks, sessions and sequences
//  2. the other lock modes, elections, barriers and latches
//  3. gapless sequences, range purposes, worker pools and timestamps
//  4. resizing a semaphore that is in use
//  5. lock.take
//  6. marks
//  7. at-most-once lock.take, guest seqs, and short or returned worker windows
//  8. closing a session and forgetting the result of its lock.take
//  9. job records, and deleting marks by scheduled time
//  10. records of shard groups
//  11. namespace quotas, and advancing the fencing counter
//  12. finishing the upgrade to 0.5.0, and the cluster secret
//  13. finishing the upgrade to 0.6.0 or a later release, default namespaces, and the sequence base
const CommandVersion = version.Current

// Kind identifies the operation of a command.
type Kind uint8

// Command kinds. Values are stored in the log and must never be reused.
const (
	// KindInit sets the cluster's ID domain. Only the first one has an effect.
	KindInit Kind = 1
	// KindTick advances cluster time and processes due deadlines.
	KindTick Kind = 2
	// KindServing extends sessions by the grace period and resumes expiry.
	KindServing Kind = 3
	// KindNotServing suspends expiry after the leader has lost NATS.
	KindNotServing Kind = 4
	// KindFinishUpgrade records that the cluster has left the earlier releases.
	KindFinishUpgrade Kind = 5
	// KindSetSecret sets the cluster secret. Only the first one has an effect.
	KindSetSecret Kind = 6
	// KindSetDefault records the default namespace of a user.
	KindSetDefault Kind = 7
	// KindSetSequenceBase sets the base of a new cluster's sequence IDs.
	KindSetSequenceBase Kind = 8

	// KindSessionOpen opens a session.
	KindSessionOpen Kind = 10
	// KindSessionKeepalive renews a session.
	KindSessionKeepalive Kind = 11
	// KindSessionResume transfers a session to another process.
	KindSessionResume Kind = 12
	// KindSessionClose ends a session and releases its locks.
	KindSessionClose Kind = 13
	// KindSessionGuest allocates a guest seq.
	KindSessionGuest Kind = 14

	// KindLockAcquire acquires a lock or queues for it.
	KindLockAcquire Kind = 20
	// KindLockCancel cancels an acquire.
	KindLockCancel Kind = 21
	// KindLockRelease releases a lock.
	KindLockRelease Kind = 22
	// KindLockForceRelease revokes a lock at an operator's request.
	KindLockForceRelease Kind = 23
	// KindLockAcquireAll acquires several locks. Name is empty: the names are in AcquireAll.
	KindLockAcquireAll Kind = 24
	// KindLockHandOver transfers a lock to a waiter.
	KindLockHandOver Kind = 25
	// KindElectionProclaim sets an election leader's value.
	KindElectionProclaim Kind = 26
	// KindLockResize changes a semaphore's limit.
	KindLockResize Kind = 27
	// KindLockTake opens a session and acquires a lock.
	KindLockTake Kind = 28

	// KindSeqCreate creates a sequence.
	KindSeqCreate Kind = 30
	// KindSeqAlloc allocates a range of numbers.
	KindSeqAlloc Kind = 31
	// KindSeqAdvance moves a sequence forward.
	KindSeqAdvance Kind = 32
	// KindSeqDelete deletes a sequence.
	KindSeqDelete Kind = 33

	// KindSeqReserve reserves a number from a gapless sequence.
	KindSeqReserve Kind = 34
	// KindSeqConfirm confirms or returns a reserved number.
	KindSeqConfirm Kind = 35

	// KindBarrierWait waits at a barrier.
	KindBarrierWait Kind = 40
	// KindLatchSet sets a latch's count.
	KindLatchSet Kind = 41
	// KindLatchCountDown decrements a latch's count.
	KindLatchCountDown Kind = 42
	// KindLatchWait waits for a latch to open.
	KindLatchWait Kind = 43

	// KindWorkerAcquire leases a worker ID.
	KindWorkerAcquire Kind = 50
	// KindWorkerExtend extends a worker lease.
	KindWorkerExtend Kind = 51
	// KindWorkerRelease releases a worker lease.
	KindWorkerRelease Kind = 52
	// KindWorkerAcceptClock accepts the leader's clock on an operator's request.
	KindWorkerAcceptClock Kind = 53
	// KindWorkerConfirm unblocks a restored pool on an operator's request.
	KindWorkerConfirm Kind = 54
	// KindTimestampWindow reserves timestamps for the leader.
	KindTimestampWindow Kind = 55

	// KindLockDone releases a lock and stores a mark.
	KindLockDone Kind = 60
	// KindLockUnmark deletes marks.
	KindLockUnmark Kind = 61
	// KindEnableJobs starts the recording of job attempts. Only the first one has an effect.
	KindEnableJobs Kind = 62
	// KindLockFail releases a lock and reports why its job failed.
	KindLockFail Kind = 63
	// KindJobForget deletes a job's record.
	KindJobForget Kind = 64

	// KindShardReport replaces or removes a worker's entry in the record of a shard group.
	KindShardReport Kind = 70
	// KindShardForget deletes the record of a shard group.
	KindShardForget Kind = 71

	// KindQuotaSet changes the quota of a namespace at an operator's request.
	KindQuotaSet Kind = 80
	// KindFenceAdvance raises the fencing counter at an operator's request.
	KindFenceAdvance Kind = 81
)

// kindSpec describes one kind of command.
type kindSpec struct {
	version byte // first command version with this kind; 0 if the kind does not exist
	// Version that extended the body (see extensible); 0 if the body was never extended.
	extension byte
	body      bodyType
	quota     string // metric label for QUOTA rejections; defaults to "locks"
	adds      bool   // the usual purpose is new state; see Command.AddsState

	// preview applies a command to a scratch machine, and reports whether it has no effect. It must
	// leave sessions unchanged. A kind after 0.4.0 needs none, because only the finish enables it.
	preview func(m *Machine, s *session, c *Command) (r Reply, idle bool)

	// Each row sets one apply function, except that a kind with an optional session sets two:
	// direct for commands without a session, and request for the others.

	// direct applies a command without a seq. The function must check the session and the deadline.
	direct func(m *Machine, c *Command, hash uint64) Reply
	// request applies a session's command at most once, after Machine.request has authorized the
	// command and checked its deadline. Retries get the stored reply.
	request func(m *Machine, s *session, c *Command) Reply
	// wait is like request, but may create a ticket. Retries are then served from the ticket's
	// state.
	wait func(m *Machine, s *session, c *Command, hash uint64) (r Reply, ticketed bool)
}

// kinds has one row per command kind. The body type, its codec and the apply function are in the
// file of the command's primitive.
var kinds [256]kindSpec

// The table is filled here to avoid an initialization cycle: the apply functions read it.
func init() {
	kinds = [256]kindSpec{
		KindInit:       {version: 1, body: bodyOf[Init](), direct: (*Machine).init},
		KindTick:       {version: 1, body: noBody, direct: (*Machine).tick},
		KindServing:    {version: 1, body: bodyOf[Serving](), direct: (*Machine).serve},
		KindNotServing: {version: 1, body: noBody, direct: (*Machine).stopServing},

		KindFinishUpgrade: {version: version.V050, extension: version.V060, body: optionalBody[FinishUpgrade](),
			direct: (*Machine).finishUpgrade},
		KindSetSecret:  {version: version.V050, body: bodyOf[SetSecret](), direct: (*Machine).setSecret},
		KindSetDefault: {version: version.V060, body: bodyOf[SetDefault](), direct: (*Machine).setDefault},
		KindSetSequenceBase: {version: version.V060, body: bodyOf[SetSequenceBase](),
			direct: (*Machine).setSequenceBase},

		KindSessionOpen: {version: 1, body: bodyOf[Open](), direct: (*Machine).open, quota: "sessions",
			adds: true},
		KindSessionKeepalive: {version: 1, body: noBody, direct: (*Machine).keepalive},
		KindSessionResume:    {version: 1, body: bodyOf[Resume](), direct: (*Machine).resume},
		KindSessionClose:     {version: 1, extension: 8, body: optionalBody[Close](), request: (*Machine).close},
		KindSessionGuest:     {version: 7, body: noBody, direct: (*Machine).allocateGuest},

		KindLockAcquire: {version: 1, extension: 2, body: pooledBody[Acquire]((*bodyPool).acquire),
			wait: (*Machine).acquire, adds: true},
		KindLockCancel: {version: 1, body: bodyOf[Cancel](), request: (*Machine).cancel},
		KindLockRelease: {version: 1, body: pooledBody[Release]((*bodyPool).release),
			request: (*Machine).release},
		KindLockForceRelease: {version: 1, body: bodyOf[Force](), direct: (*Machine).forceRelease},
		KindLockAcquireAll:   {version: 2, body: bodyOf[AcquireAll](), wait: (*Machine).acquireAll, adds: true},
		KindLockHandOver:     {version: 2, body: bodyOf[HandOver](), request: (*Machine).handOverTo},
		KindElectionProclaim: {version: 2, body: bodyOf[Proclaim](), request: (*Machine).proclaim},
		KindLockResize:       {version: 4, body: bodyOf[LockResize](), request: (*Machine).resize},
		KindLockTake: {version: 5, extension: 7, body: pooledBody[Take]((*bodyPool).take),
			direct: (*Machine).take, quota: "sessions", adds: true},

		KindSeqCreate: {version: 1, extension: 3, body: bodyOf[SeqCreate](),
			request: (*Machine).create, quota: "sequences", adds: true},
		KindSeqAlloc: {version: 1, extension: 3, body: bodyOf[SeqAlloc](),
			request: (*Machine).alloc, direct: (*Machine).allocWithoutSession, quota: "sequences", adds: true},
		KindSeqAdvance: {version: 1, body: bodyOf[SeqAdvance](), request: (*Machine).advance},
		KindSeqDelete:  {version: 1, body: noBody, request: (*Machine).deleteSequence},
		KindSeqReserve: {version: 3, body: noBody, request: (*Machine).reserve, quota: "sequences", adds: true},
		KindSeqConfirm: {version: 3, body: bodyOf[SeqConfirm](), request: (*Machine).confirm},

		KindBarrierWait: {version: 2, body: bodyOf[BarrierWait](), wait: (*Machine).barrierWait, adds: true},
		KindLatchSet:    {version: 2, body: bodyOf[LatchSet](), request: (*Machine).latchSet, adds: true},
		KindLatchCountDown: {version: 2, body: bodyOf[LatchCountDown](),
			request: (*Machine).latchCountDown},
		KindLatchWait: {version: 2, body: bodyOf[LatchWait](), wait: (*Machine).latchWait, adds: true},

		KindWorkerAcquire: {version: 3, extension: 7, body: bodyOf[WorkerAcquire](),
			request: (*Machine).acquireWorker, quota: "pools", adds: true},
		KindWorkerExtend: {version: 3, body: bodyOf[WorkerLease](), request: (*Machine).extendWorker},
		KindWorkerRelease: {version: 3, extension: 7, body: bodyOf[WorkerLease](),
			request: (*Machine).releaseWorker},
		KindWorkerAcceptClock: {version: 3, body: bodyOf[AcceptClock](), direct: (*Machine).acceptClock},
		KindWorkerConfirm:     {version: 3, body: bodyOf[WorkerConfirm](), direct: (*Machine).confirmPool},
		KindTimestampWindow: {version: 3, body: bodyOf[TimestampWindow](),
			direct: (*Machine).reserveTimestamps},

		KindLockDone: {version: 6, body: bodyOf[Done](), request: (*Machine).done, quota: "marks"},
		KindLockUnmark: {version: 6, extension: 9, body: bodyOf[Unmark](), request: (*Machine).unmark,
			preview: (*Machine).previewDeletion},
		KindEnableJobs: {version: 9, body: noBody, direct: (*Machine).enableJobs},
		KindLockFail:   {version: 9, body: bodyOf[Fail](), request: (*Machine).failJob},
		KindJobForget: {version: 9, body: noBody, request: (*Machine).forgetJob,
			preview: (*Machine).previewDeletion},

		KindShardReport: {version: 10, body: bodyOf[ShardReport](), request: (*Machine).reportShards, quota: "shards",
			adds: true},
		KindShardForget: {version: 10, body: bodyOf[ShardForget](), request: (*Machine).forgetShards,
			preview: (*Machine).previewDeletion},

		KindQuotaSet: {version: 11, body: bodyOf[QuotaSet](), direct: (*Machine).setQuota, quota: "quotas",
			preview: (*Machine).previewQuota},

		KindFenceAdvance: {version: 11, body: bodyOf[FenceAdvance](), direct: (*Machine).advanceFence,
			preview: (*Machine).previewFence},
	}
}

// QuotaLabel returns the metric label for QUOTA rejections of this kind. Inlining would expose the
// type Machine to the caller's package; see [Replica].
//
//go:noinline
func (k Kind) QuotaLabel() string { return cmp.Or(kinds[k].quota, "locks") }

// Kinds returns every kind of command, in ascending order.
func Kinds() (all []Kind) {
	for k := range kinds {
		if kinds[k].version != 0 {
			all = append(all, Kind(k))
		}
	}
	return all
}

// bodyType constructs and recognizes the body of a kind.
type bodyType struct {
	new     func(*bodyPool) Body
	matches func(Body) bool
	// An optional body consists of an extension. A command without the extension has no body.
	optional bool
}

var noBody = bodyType{
	new:     func(*bodyPool) Body { return nil },
	matches: func(b Body) bool { return b == nil },
}

// bodyPointer constrains a *T to implement Body.
type bodyPointer[T any] interface {
	*T
	Body
}

func bodyOf[T any, P bodyPointer[T]]() bodyType {
	return pooledBody[T, P](func(*bodyPool) Body { return P(new(T)) })
}

func optionalBody[T any, P bodyPointer[T]]() bodyType {
	required := bodyOf[T, P]()
	return bodyType{new: required.new, optional: true, matches: func(b Body) bool {
		return b == nil || required.matches(b)
	}}
}

func pooledBody[T any, P bodyPointer[T]](construct func(*bodyPool) Body) bodyType {
	return bodyType{new: construct, matches: func(b Body) bool { return As[P](b) != nil }}
}
