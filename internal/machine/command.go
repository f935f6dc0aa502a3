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
