package machine

// SecretHash is the first 16 bytes of SHA-256 over a session's secret. The secret itself is never in the
// log, a snapshot or a reply cache.
type SecretHash [16]byte

// Command is one replicated operation. All durations and instants are nanoseconds of cluster time.
type Command struct {
	Kind      Kind
	Namespace string
	Name      string // of a lock, a sequence or a pool

	// Session, Secret, Generation, Seq and Ack are the envelope of a client's request. SeqAlloc may come
	// without a session (Session 0): then a repeat is a new range. Tick, Serving, NotServing, Init, LockForceRelease,
	// LockTake, WorkerAcceptClock, WorkerConfirm and TimestampWindow have none.
	Session    uint64
	Secret     SecretHash
	Generation uint64
	Seq        uint64
	Ack        uint64 // lowest outstanding seq; 0 counts as Seq
	NotAfter   int64  // 0: none
	EventsSeen uint64

	Body Body // of the type that the kinds table names for Kind; nil for a kind without a body
}

// Body holds the arguments of a command. It is a pointer to a struct of this package.
type Body interface {
	// fields encodes or decodes the fields that the command's hash covers. The codec is passed and
	// returned by value because a pointer would escape through the interface and cost an allocation.
	fields(f fields, flags byte) fields
}

// As returns b as a B, or nil if b is nil or has another type.
func As[B Body](b Body) B {
	body, _ := b.(B)
	return body
}

// Size estimates the bytes that a command occupies in a log entry.
func (c *Command) Size() int {
	n := 96 + len(c.Namespace) + len(c.Name)
	if b, ok := c.Body.(interface{ Size() int }); ok {
		n += b.Size()
	}
	return n
}

// Init carries what the first leader drew at random.
type Init struct {
	Domain uint16 // 1 to 32,767; see NewDomain
}

// Serving tells how long clients need to find a new leader.
type Serving struct {
	ElectionTimeout int64
}

// Open opens a session. Its secret's hash is in Command.Secret.
type Open struct {
	TTL      int64
	Owner    string
	Metadata map[string]string
	Nonce    []byte // empty, or up to 64 bytes: a repeat with the same nonce and secret answers the same session
}

// Resume raises a session's generation. Nonce makes a repeat safe.
type Resume struct {
	Nonce []byte
}

// HandOver gives the hold with Fence to the waiter of session To, out of turn. Sent by a session that doesn't hold it
// but waits, it asks the holder for that.
type HandOver struct {
	Fence, To uint64
}

// Proclaim sets the value of a leader's hold.
type Proclaim struct {
	Fence uint64
	Value []byte
}

// BarrierWait waits until Parties tickets wait at the barrier.
type BarrierWait struct {
	Parties uint64
	Wait    int64
}

// LatchSet makes a latch or sets its count; 0 opens and forgets it.
type LatchSet struct {
	Count uint64
}

// LatchCountDown takes N from a latch's count; 0: 1.
type LatchCountDown struct {
	N uint64
}

// LatchWait waits for a latch to be open.
type LatchWait struct {
	Wait int64
}

// Cancel ends the wait of the ticket that the acquire with seq Ticket made.
type Cancel struct {
	Ticket uint64
}

// Release gives a hold back.
type Release struct {
	Fence uint64
}

// Force takes a hold away. With Now the lock is free at once, and only its fence protects; without, it
// stays delayed until the holder's session would have ended.
type Force struct {
	Fence  uint64
	Reason string
	Now    bool
}

// SeqCreate makes a sequence. Zero values stand for: Min 1, Max 2^63 − 1, Step 1, Start Min (with a negative
// Step: Max), MaxRange 1,000,000.
type SeqCreate struct {
	Min, Max, Step, Start int64
	HasMin, HasStart      bool // Min or Start was given (0 is a value)
	HasMax                bool // Max was given; needed only where it is 0
	Cycle                 bool
	Strict                bool
	MaxRange              int64
	Dense                 bool
}

// Purpose says what a range is good for.
type Purpose uint8

// The purposes of ranges.
const (
	ForNumbers Purpose = 0 // bare numbers and layouts without a domain
	ForUUIDs   Purpose = 1 // UUIDs of version 8
	ForUUID7s  Purpose = 2 // UUIDs of version 7: from the cluster's one sequence for them, whose Name is V7Name
)

// V7Name is the name under which ranges for UUIDs of version 7 are asked for, in any namespace.
const V7Name = "uuid7"

// SeqAlloc takes a range of Count numbers, or of at least MinCount (0: exactly Count).
type SeqAlloc struct {
	Count, MinCount int64
	Purpose         Purpose
	Make            bool // the sequence is made with the default values if there is none
}

// SeqConfirm ends the reservation of a dense sequence's Number under Fence: it is used for good, or comes back.
type SeqConfirm struct {
	Number   int64
	Fence    uint64
	GiveBack bool
}

// WorkerAcquire leases a worker of a pool with Workers of them (0: as it is, or 1,024) for a window of nanoseconds (0:
// 10 s).
type WorkerAcquire struct {
	Workers uint32
	Window  int64
	First   int64 `json:",omitzero"` // length of the first rectangle; 0: Window
}

// WorkerLease names a lease that is to be extended or released.
type WorkerLease struct {
	Worker uint32
	Lease  uint64
	// UnusedFrom is the first millisecond that a release returns to the pool; 0: none.
	UnusedFrom int64 `json:",omitzero"`
}

// AcceptClock makes the clock of its entry the highest one seen, if the operator's own, in Unix nanoseconds, is within a
// minute of it.
type AcceptClock struct {
	Clock int64
}

// WorkerConfirm lets a restored pool lease again, above Floor (Unix milliseconds).
type WorkerConfirm struct {
	Floor int64
}

// TimestampWindow reserves the timestamps (Unix nanoseconds) below Hi for the leader that proposed it.
type TimestampWindow struct {
	Hi int64
}

// LockResize gives a semaphore that is in use another limit.
type LockResize struct {
	Limit uint64
}

// SeqAdvance moves a sequence forward; To is the next number that it gives.
type SeqAdvance struct {
	To int64
}
