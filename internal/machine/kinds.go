package machine

import "cmp"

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
}

// kinds has one row for each kind of command.
var kinds = [256]kindSpec{
	KindInit:       {version: 1, body: bodyOf[Init]()},
	KindTick:       {version: 1, body: noBody},
	KindServing:    {version: 1, body: bodyOf[Serving]()},
	KindNotServing: {version: 1, body: noBody},

	KindSessionOpen:      {version: 1, body: bodyOf[Open](), quota: "sessions"},
	KindSessionKeepalive: {version: 1, body: noBody},
	KindSessionResume:    {version: 1, body: bodyOf[Resume]()},
	KindSessionClose:     {version: 1, body: noBody},
	KindSessionGuest:     {version: 7, body: noBody},

	KindLockAcquire:      {version: 1, extension: 2, body: pooledBody[Acquire]((*bodyPool).acquire)},
	KindLockCancel:       {version: 1, body: bodyOf[Cancel]()},
	KindLockRelease:      {version: 1, body: pooledBody[Release]((*bodyPool).release)},
	KindLockForceRelease: {version: 1, body: bodyOf[Force]()},
	KindLockAcquireAll:   {version: 2, body: bodyOf[AcquireAll]()},
	KindLockHandOver:     {version: 2, body: bodyOf[HandOver]()},
	KindElectionProclaim: {version: 2, body: bodyOf[Proclaim]()},
	KindLockResize:       {version: 4, body: bodyOf[LockResize]()},
	KindLockTake:         {version: 5, extension: 7, body: bodyOf[Take](), quota: "sessions"},

	KindSeqCreate:  {version: 1, extension: 3, body: bodyOf[SeqCreate](), quota: "sequences"},
	KindSeqAlloc:   {version: 1, extension: 3, body: bodyOf[SeqAlloc](), quota: "sequences"},
	KindSeqAdvance: {version: 1, body: bodyOf[SeqAdvance]()},
	KindSeqDelete:  {version: 1, body: noBody},
	KindSeqReserve: {version: 3, body: noBody, quota: "sequences"},
	KindSeqConfirm: {version: 3, body: bodyOf[SeqConfirm]()},

	KindBarrierWait:    {version: 2, body: bodyOf[BarrierWait]()},
	KindLatchSet:       {version: 2, body: bodyOf[LatchSet]()},
	KindLatchCountDown: {version: 2, body: bodyOf[LatchCountDown]()},
	KindLatchWait:      {version: 2, body: bodyOf[LatchWait]()},

	KindWorkerAcquire:     {version: 3, extension: 7, body: bodyOf[WorkerAcquire](), quota: "pools"},
	KindWorkerExtend:      {version: 3, body: bodyOf[WorkerLease]()},
	KindWorkerRelease:     {version: 3, extension: 7, body: bodyOf[WorkerLease]()},
	KindWorkerAcceptClock: {version: 3, body: bodyOf[AcceptClock]()},
	KindWorkerConfirm:     {version: 3, body: bodyOf[WorkerConfirm]()},
	KindTimestampWindow:   {version: 3, body: bodyOf[TimestampWindow]()},

	KindLockDone:   {version: 6, body: bodyOf[Done](), quota: "marks"},
	KindLockUnmark: {version: 6, body: bodyOf[Unmark]()},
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
