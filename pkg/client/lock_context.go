package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/coordd/coordd/internal/protocol/session"
)

// heldLocks is the Lock or LockSet that a context derives from.
type heldLocks interface {
	Valid() error
	chain() []*session.Hold
	end(cause error) bool
	isFake() bool
}

// heldContext is a held lock's context. Its Err method checks the clock, because a timer alone
// would fire late after a pause.
type heldContext struct {
	context.Context
	h heldLocks
}

// newHeldContext returns the context of h, with the values of ctx.
func newHeldContext(ctx context.Context, h heldLocks) (heldContext, context.CancelCauseFunc) {
	inner, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	return heldContext{inner, h}, cancel
}

// Err returns nil while the lock or lock set is valid.
func (c heldContext) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	if cause := c.h.Valid(); cause != nil {
		// The goroutine that invalidated the lock may not have canceled the context yet.
		c.h.end(cause)
	}
	return c.Context.Err()
}

type heldKey struct{}

// Value returns the held locks for heldKey, and otherwise delegates to the parent.
func (c heldContext) Value(key any) any {
	if key == (heldKey{}) && !c.h.isFake() {
		return c.h
	}
	return c.Context.Value(key)
}

// outerHolds returns the still-valid locks that ctx derives from, innermost first.
func outerHolds(ctx context.Context) (holds []*session.Hold) {
	outer, _ := ctx.Value(heldKey{}).(heldLocks)
	if outer == nil {
		return nil
	}
	for _, h := range outer.chain() {
		if h.Owner.(*Lock).Valid() == nil {
			holds = append(holds, h)
		}
	}
	return holds
}

// checkedContext is a context whose Err method first calls check, which cancels the context if a
// cancellation is overdue. A context from the standard library never calls its parent's Err.
type checkedContext struct {
	context.Context
	check func()
}

// Err returns nil unless the context is canceled, or check cancels it.
func (c checkedContext) Err() error {
	if c.Context.Err() == nil {
		c.check()
	}
	return c.Context.Err()
}

// overlaidContext is a caller's context with the values of a lock's context.
type overlaidContext struct {
	context.Context
	values context.Context // from context.WithoutCancel, so that it does not hide the caller's cancellation
}

// Value prefers the caller's values, except for the held locks.
func (c overlaidContext) Value(key any) any {
	if key != (heldKey{}) {
		if v := c.Context.Value(key); v != nil {
			return v
		}
	}
	return c.values.Value(key)
}

// bind returns the context for a function that runs under the lock. The context has the values and
// the deadline of ctx, ends with ctx or the lock, and checks the lease in Err. The caller must call
// cancel, which does not release the lock.
func (l *Lock) bind(ctx context.Context) (_ context.Context, cancel context.CancelCauseFunc) {
	inner, end := context.WithCancelCause(overlaidContext{ctx, context.WithoutCancel(l.Context())})
	l.bound.add(&end)
	if cause := l.ended.Load(); cause != nil {
		end(*cause)
	}
	check := func() {
		if l.ctx.Err() != nil {
			end(context.Cause(l.ctx))
		} else {
			followParent(ctx, inner, end)
		}
	}
	return checkedContext{inner, check}, func(cause error) {
		end(cause)
		l.bound.remove(&end)
	}
}

// followParent ends child if parent is done. parent may belong to a lock, whose Err checks its lease.
func followParent(parent, child context.Context, cancel context.CancelCauseFunc) {
	switch err := parent.Err(); {
	case errors.Is(err, context.DeadlineExceeded):
		<-child.Done() // cancel would replace the error with context.Canceled
	case err != nil:
		cancel(context.Cause(parent))
	}
}

// boundContexts cancels the contexts from Lock.bind before a release is sent. context.AfterFunc
// would cancel them later, in another goroutine.
type boundContexts struct {
	mu      sync.Mutex
	cancels []*context.CancelCauseFunc
}

func (b *boundContexts) add(cancel *context.CancelCauseFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cancels = append(b.cancels, cancel)
}

func (b *boundContexts) remove(cancel *context.CancelCauseFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cancels = slices.DeleteFunc(b.cancels, func(c *context.CancelCauseFunc) bool { return c == cancel })
}

func (b *boundContexts) cancel(cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, cancel := range b.cancels {
		(*cancel)(cause)
	}
}
