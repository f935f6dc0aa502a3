package machine

import "cmp"

// CommandVersion is the highest version of log entry data that this program writes and reads. It
// reads all lower versions too. Each version adds:
//
//  1. exclusive locks, sessions and sequences
//  2. the other lock modes, elections, barriers and latches
//  3. dense sequences, purposes of ranges, worker pools and timestamps
//  4. resizing a semaphore that is in use
//  5. lock.take
//  6. marks
//  7. at-most-once lock.take, guest seqs, and short or returned worker windows
const CommandVersion = 7

// Kind says what a command does.
type Kind uint8

// The kinds of commands. A number is never used again for something else.
const (
	KindInit       Kind = 1 // first command of a cluster: its ID domain; later ones change nothing
	KindTick       Kind = 2 // lets time pass; everything due ends
	KindServing    Kind = 3 // the leader can be reached: sessions get their grace, expiry goes on
	KindNotServing Kind = 4 // the leader lost NATS: expiry stops

	KindSessionOpen      Kind = 10
	KindSessionKeepalive Kind = 11
	KindSessionResume    Kind = 12
	KindSessionClose     Kind = 13
	KindSessionGuest     Kind = 14 // allocates a guest seq

	KindLockAcquire      Kind = 20
	KindLockCancel       Kind = 21
	KindLockRelease      Kind = 22
	KindLockForceRelease Kind = 23
	KindLockAcquireAll   Kind = 24 // Name is empty: the names are in AcquireAll
	KindLockHandOver     Kind = 25
	KindElectionProclaim Kind = 26
	KindLockResize       Kind = 27 // of a semaphore
	KindLockTake         Kind = 28 // opens a session too

	KindSeqCreate  Kind = 30
	KindSeqAlloc   Kind = 31
	KindSeqAdvance Kind = 32
	KindSeqDelete  Kind = 33

	KindSeqReserve Kind = 34 // of a dense sequence
	KindSeqConfirm Kind = 35

	KindBarrierWait    Kind = 40
	KindLatchSet       Kind = 41
	KindLatchCountDown Kind = 42
	KindLatchWait      Kind = 43

	KindWorkerAcquire     Kind = 50
	KindWorkerExtend      Kind = 51
	KindWorkerRelease     Kind = 52
	KindWorkerAcceptClock Kind = 53 // an operator's
	KindWorkerConfirm     Kind = 54 // an operator's
	KindTimestampWindow   Kind = 55 // the leader's

	KindLockDone   Kind = 60 // a release that leaves a mark
	KindLockUnmark Kind = 61
)

// kindSpec describes one kind of command.
type kindSpec struct {
	version   byte // first command version with this kind; 0: the kind does not exist
	extension byte // first version with the body's later fields (see extensible); 0: it has none
	body      bodyType
	quota     string // metric label of its QUOTA rejections; "": "locks"

	// A row has one apply function. Only a kind whose session is optional has two: direct for
	// commands without a session, and request for the others.

	// direct applies a command without a seq. The function checks session and deadline itself.
	direct func(m *Machine, c *Command, hash uint64) Reply
	// request applies a session's command at most once, after Machine.request has authorized the
	// command and checked its deadline. Retries get the stored reply.
	request func(m *Machine, s *session, c *Command) Reply
	// wait is like request, but may create a ticket, which then supplies the reply to retries.
	wait func(m *Machine, s *session, c *Command, hash uint64) (r Reply, ticketed bool)
}

// kinds has one row for each kind of command. The body type, its codec and the apply function are
// in the file of the command's primitive.
var kinds [256]kindSpec

// An initializer on the variable would be a cycle, because apply functions read the table.
func init() {
	kinds = [256]kindSpec{
		KindInit:       {version: 1, body: bodyOf[Init](), direct: (*Machine).init},
		KindTick:       {version: 1, body: noBody, direct: (*Machine).tick},
		KindServing:    {version: 1, body: bodyOf[Serving](), direct: (*Machine).serve},
		KindNotServing: {version: 1, body: noBody, direct: (*Machine).stopServing},

		KindSessionOpen:      {version: 1, body: bodyOf[Open](), direct: (*Machine).open, quota: "sessions"},
		KindSessionKeepalive: {version: 1, body: noBody, direct: (*Machine).keepalive},
		KindSessionResume:    {version: 1, body: bodyOf[Resume](), direct: (*Machine).resume},
		KindSessionClose:     {version: 1, body: noBody, request: (*Machine).close},
		KindSessionGuest:     {version: 7, body: noBody, direct: (*Machine).allocateGuest},

		KindLockAcquire: {version: 1, extension: 2, body: pooledBody[Acquire]((*bodyPool).acquire),
			wait: (*Machine).acquire},
		KindLockCancel: {version: 1, body: bodyOf[Cancel](), request: (*Machine).cancel},
		KindLockRelease: {version: 1, body: pooledBody[Release]((*bodyPool).release),
			request: (*Machine).release},
		KindLockForceRelease: {version: 1, body: bodyOf[Force](), direct: (*Machine).forceRelease},
		KindLockAcquireAll:   {version: 2, body: bodyOf[AcquireAll](), wait: (*Machine).acquireAll},
		KindLockHandOver:     {version: 2, body: bodyOf[HandOver](), request: (*Machine).handOverTo},
		KindElectionProclaim: {version: 2, body: bodyOf[Proclaim](), request: (*Machine).proclaim},
		KindLockResize:       {version: 4, body: bodyOf[LockResize](), request: (*Machine).resize},
		KindLockTake: {version: 5, extension: 7, body: bodyOf[Take](),
			direct: (*Machine).take, quota: "sessions"},

		KindSeqCreate: {version: 1, extension: 3, body: bodyOf[SeqCreate](),
			request: (*Machine).create, quota: "sequences"},
		KindSeqAlloc: {version: 1, extension: 3, body: bodyOf[SeqAlloc](),
			request: (*Machine).alloc, direct: (*Machine).allocWithoutSession, quota: "sequences"},
		KindSeqAdvance: {version: 1, body: bodyOf[SeqAdvance](), request: (*Machine).advance},
		KindSeqDelete:  {version: 1, body: noBody, request: (*Machine).deleteSequence},
		KindSeqReserve: {version: 3, body: noBody, request: (*Machine).reserve, quota: "sequences"},
		KindSeqConfirm: {version: 3, body: bodyOf[SeqConfirm](), request: (*Machine).confirm},

		KindBarrierWait: {version: 2, body: bodyOf[BarrierWait](), wait: (*Machine).barrierWait},
		KindLatchSet:    {version: 2, body: bodyOf[LatchSet](), request: (*Machine).latchSet},
		KindLatchCountDown: {version: 2, body: bodyOf[LatchCountDown](),
			request: (*Machine).latchCountDown},
		KindLatchWait: {version: 2, body: bodyOf[LatchWait](), wait: (*Machine).latchWait},

		KindWorkerAcquire: {version: 3, extension: 7, body: bodyOf[WorkerAcquire](),
			request: (*Machine).acquireWorker, quota: "pools"},
		KindWorkerExtend: {version: 3, body: bodyOf[WorkerLease](), request: (*Machine).extendWorker},
		KindWorkerRelease: {version: 3, extension: 7, body: bodyOf[WorkerLease](),
			request: (*Machine).releaseWorker},
		KindWorkerAcceptClock: {version: 3, body: bodyOf[AcceptClock](), direct: (*Machine).acceptClock},
		KindWorkerConfirm:     {version: 3, body: bodyOf[WorkerConfirm](), direct: (*Machine).confirmPool},
		KindTimestampWindow: {version: 3, body: bodyOf[TimestampWindow](),
			direct: (*Machine).reserveTimestamps},

		KindLockDone:   {version: 6, body: bodyOf[Done](), request: (*Machine).done, quota: "marks"},
		KindLockUnmark: {version: 6, body: bodyOf[Unmark](), request: (*Machine).unmark},
	}
}

// QuotaLabel returns the metric label under which QUOTA rejections of this kind are counted.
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
}

var noBody = bodyType{
	new:     func(*bodyPool) Body { return nil },
	matches: func(b Body) bool { return b == nil },
}

// bodyPointer is a *T that is a Body.
type bodyPointer[T any] interface {
	*T
	Body
}

func bodyOf[T any, P bodyPointer[T]]() bodyType {
	return pooledBody[T, P](func(*bodyPool) Body { return P(new(T)) })
}

func pooledBody[T any, P bodyPointer[T]](construct func(*bodyPool) Body) bodyType {
	return bodyType{new: construct, matches: func(b Body) bool { return As[P](b) != nil }}
}
