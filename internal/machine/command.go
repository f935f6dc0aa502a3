package machine

// SecretHash is the first 16 bytes of the SHA-256 hash of a session's secret. The secret itself
// never appears in the log, a snapshot or a reply cache.
type SecretHash [16]byte

// Command is one replicated operation. All durations and timestamps are in nanoseconds of cluster
// time.
type Command struct {
	Kind      Kind
	Namespace string
	Name      string // lock, sequence or pool name

	// Session, Secret, Generation, Seq and Ack form the envelope of a client request. SeqAlloc may
	// omit the session (Session 0), in which case a retry allocates a new range. Tick, Serving,
	// NotServing, Init, LockForceRelease, LockTake, WorkerAcceptClock, WorkerConfirm, EnableJobs and
	// TimestampWindow have no session.
	Session    uint64
	Secret     SecretHash
	Generation uint64
	Seq        uint64
	Ack        uint64 // lowest outstanding seq; defaults to Seq
	NotAfter   int64  // execution deadline; 0 means none
	EventsSeen uint64

	Body Body // type is determined by Kind (see the kinds table); nil if the kind has no body
}

// Body holds the arguments of a command. It is a pointer to a struct defined in this package.
type Body interface {
	// fields encodes or decodes the fields that the command's hash covers. The codec is passed and
	// returned by value because a pointer would escape through the interface and cost an
	// allocation.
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
