package client

import "context"

// FakeLock returns a lock that belongs to no cluster and excludes nothing, for a fake [Locks] in
// tests. The lock is valid until it is released, or until lose ends it with [ErrLockLost]. It also
// works in a [Leadership] or a [Job].
func FakeLock(name string, mode Mode, fence uint64) (l *Lock, lose func()) {
	l = &Lock{mode: mode}
	l.hold.Name = name
	l.hold.Fence = fence
	l.isFake()
	return l, func() { l.end(ErrLockLost) }
}

// FakeLockSet returns a set of new locks from [FakeLock], for a fake [Locks] in tests.
func FakeLockSet(locks ...*Lock) *LockSet {
	x := &LockSet{locks: locks}
	for _, l := range locks {
		if !l.isFake() {
			panic("client: FakeLockSet received the real lock " + l.Name())
		}
		l.set = x
	}
	x.isFake()
	return x
}

// isFake reports whether l has no session. A zero Lock gets its context here.
func (l *Lock) isFake() bool {
	if l.s != nil {
		return false
	}
	l.fakeOnce.Do(func() { l.ctx, l.cancel = newHeldContext(context.Background(), l) })
	return true
}

// isFake is like Lock.isFake.
func (x *LockSet) isFake() bool {
	if len(x.locks) > 0 && !x.locks[0].isFake() {
		return false
	}
	x.fakeOnce.Do(func() { x.ctx, x.cancel = newHeldContext(context.Background(), x) })
	return true
}

// releaseFake ends a fake lock or set, and returns the cause of an earlier loss.
func releaseFake(h heldLocks) error {
	h.end(ErrReleased)
	if cause := h.Valid(); cause != ErrReleased {
		return cause
	}
	return nil
}
