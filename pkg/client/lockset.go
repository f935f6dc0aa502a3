package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// LockSet is a set of locks acquired atomically by [Client.LockAll]. It becomes invalid as soon as
// any of them is lost. The zero LockSet is an empty [FakeLockSet].
type LockSet struct {
	locks  []*Lock // in the order passed to LockAll
	ctx    heldContext
	cancel context.CancelCauseFunc
	ended  atomic.Pointer[error] // why the set ended; set once

	fakeOnce sync.Once
}

// LockAll acquires several exclusive locks atomically. It holds none of them while waiting, so
// calls that list the names in different orders cannot deadlock, but it keeps its place in each
// lock's queue. The names must be distinct. In all other respects LockAll behaves like
// [Client.Lock].
func (p *primitives) LockAll(ctx context.Context, names ...string) (*LockSet, error) {
	if len(names) == 0 {
		return nil, localError(coorddv1.CodeBadRequest, "at least one lock name is required")
	}
	if len(names) > verb.MaxNames {
		return nil, localError(coorddv1.CodeBadRequest, "too many lock names: got %d, the limit is %d",
			len(names), verb.MaxNames)
	}
	for i, name := range names {
		if err := checkName("lock", name); err != nil {
			return nil, err
		}
		if slices.Contains(names[:i], name) {
			return nil, localError(coorddv1.CodeBadRequest, "duplicate lock name %q", name)
		}
	}
	names = slices.Clone(names)
	t, err := obtainTicket(ctx, p.provider, &acquireSpec{
		noun:    "locks",
		verb:    verb.LockAcquireAll,
		Request: session.Request{Names: names},
		request: func(holding []uint64) proto.Message {
			return &coorddv1.LockAcquireAllRequest{Names: names, Holding: holding}
		},
	})
	if err != nil {
		return nil, err
	}
	return t.set, nil
}

// newLockSet creates the locks granted to a ticket.
func newLockSet(t *ticket) *LockSet {
	x := &LockSet{}
	for _, name := range t.Names {
		for _, g := range t.Grants {
			if g.Name == name {
				l := newLock(t.s, g, t.ctx, t.Outer)
				l.set = x
				x.locks = append(x.locks, l)
			}
		}
	}
	x.ctx, x.cancel = newHeldContext(t.ctx, x)
	return x
}

// Names returns the lock names in the order passed to LockAll.
func (x *LockSet) Names() []string {
	names := make([]string, len(x.locks))
	for i, l := range x.locks {
		names[i] = l.hold.Name
	}
	return names
}

// Fence returns the fencing token of the named lock, or 0 if the lock is not in the set.
func (x *LockSet) Fence(name string) uint64 {
	for _, l := range x.locks {
		if l.hold.Name == name {
			return l.hold.Fence
		}
	}
	return 0
}

// Context returns a context that is canceled before another holder can acquire any of the locks.
// See [Lock.Context].
func (x *LockSet) Context() context.Context {
	x.isFake()
	return x.ctx
}

// Valid returns nil while all locks are guaranteed to be held. See [Lock.Valid].
func (x *LockSet) Valid() error {
	if e := x.ended.Load(); e != nil {
		return *e
	}
	for _, l := range x.locks {
		if cause := l.Valid(); cause != nil {
			x.end(cause)
			return *x.ended.Load()
		}
	}
	return nil
}

// Remaining returns how long all locks are guaranteed to be held without another session renewal.
// It returns 0 once the set is invalid.
func (x *LockSet) Remaining() time.Duration {
	if x.Valid() != nil {
		return 0
	}
	if x.isFake() {
		return defaultTTL
	}
	return x.locks[0].Remaining()
}

// Unlock releases all locks that are still held, even if others in the set were lost. It behaves
// like [Lock.Unlock], and joins the errors of the individual locks.
func (x *LockSet) Unlock(ctx context.Context) error {
	if x.isFake() {
		for _, l := range x.locks {
			l.end(ErrReleased)
		}
		return releaseFake(x)
	}
	defer x.locks[0].s.awaitHoldReports(ctx, x.locks...)
	began, lost := x.locks[0].s.c.clock.Now(), x.Valid()
	x.end(ErrReleased)
	var held []*Lock
	for _, l := range x.locks {
		if l.Valid() == nil && l.end(ErrReleased) {
			held = append(held, l)
		}
	}
	if len(held) > 0 {
		held[0].s.releaseGrants(ctx, held...)
	}
	var errs []error
	for _, l := range x.locks {
		errs = append(errs, l.awaitRelease(ctx, began))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if lost != nil && !errors.Is(lost, ErrReleased) {
		return fmt.Errorf("failed to unlock %q: %w", x.Names(), lost)
	}
	return nil
}

// end ends the set locally, and reports whether this call was the first to do so.
func (x *LockSet) end(cause error) bool {
	first := x.ended.CompareAndSwap(nil, &cause)
	x.cancel(*x.ended.Load())
	return first
}

func (x *LockSet) chain() (holds []*session.Hold) {
	for _, l := range x.locks {
		holds = append(holds, &l.hold)
	}
	return append(holds, x.locks[0].outer...)
}
