package locks

import "github.com/tidwall/btree"

// store maps keys to locks. Most locks have one exclusive holder and nothing else, so the store
// keeps those as a plainLock, which is a fifth of the size of a Lock with its Hold.
type store struct {
	tree *btree.Map[string, record]
	// keyOfFence has the lock of every hold that a ticket may be waiting for: the first hold of each
	// lock with waiters, and all later holds. It is nil in copies.
	keyOfFence map[uint64]string
}

func newStore() store {
	return store{tree: btree.NewMap[string, record](0), keyOfFence: map[uint64]string{}}
}

// record is a *plainLock, or a *Lock that lists only its first hold. It is immutable.
type record any

// plainLock is a lock without waiters whose only hold is exclusive, live, entered once and has no
// options.
type plainLock struct {
	session, ticket, fence uint64
	since                  int64
}

// isPlain reports whether a plainLock can represent a hold.
func isPlain(h *Hold) bool {
	return h.Mode == Exclusive && h.Permits == 1 && h.Entries == 1 && h.Until|h.Delay|h.DelayedUntil == 0 &&
		h.Metadata == nil && h.Value == nil
}

func newPlainLock(h *Hold) *plainLock {
	return &plainLock{session: h.Session, ticket: h.Ticket, fence: h.Fence, since: h.Since}
}

func (p *plainLock) hold() Hold {
	return Hold{
		Session: p.session,
		Ticket:  p.ticket,
		Fence:   p.fence,
		Mode:    Exclusive,
		Permits: 1,
		Entries: 1,
		Since:   p.since,
	}
}

// lockOf returns the lock that a record represents. For a plainLock it uses buf, or allocates if
// buf is nil.
func lockOf(key string, r record, buf *singleHoldLock) *Lock {
	p, plain := r.(*plainLock)
	if !plain {
		return r.(*Lock)
	}
	if buf == nil {
		buf = new(singleHoldLock)
	}
	buf.hold = p.hold()
	buf.holds[0] = &buf.hold
	buf.lock = Lock{Key: key, Holds: buf.holds[:]}
	return &buf.lock
}

// Get returns a lock. It allocates for a plainLock, so frequent operations read the tree instead.
func (s store) Get(key string) (*Lock, bool) {
	r, ok := s.tree.Get(key)
	if !ok {
		return nil, false
	}
	return lockOf(key, r, nil), true
}

// Set adds or replaces a lock, in its smallest representation.
func (s store) Set(key string, l *Lock) {
	var next record = l
	if l.Waiters == 0 && l.Limit == 0 && len(l.Holds) == 1 && isPlain(l.Holds[0]) && l.Key == key {
		next = newPlainLock(l.Holds[0])
	}
	old, _ := s.tree.Set(key, next)
	before, after := awaitedFence(old), awaitedFence(next)
	if before != after && before != 0 {
		delete(s.keyOfFence, before)
	}
	if before != after && after != 0 {
		s.keyOfFence[after] = key
	}
}

// awaitedFence returns the fencing token of a record's hold if the lock has waiters, and otherwise 0.
func awaitedFence(r record) uint64 {
	if l, ok := r.(*Lock); ok && l.Waiters > 0 && len(l.Holds) > 0 {
		return l.Holds[0].Fence
	}
	return 0
}

// Ascend calls f for each lock with key ≥ from until f returns false. See lockOf for buf.
func (s store) Ascend(from string, buf *singleHoldLock, f func(*Lock) bool) {
	s.tree.Ascend(from, func(key string, r record) bool { return f(lockOf(key, r, buf)) })
}
