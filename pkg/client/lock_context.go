package client

import (
	"context"

	"github.com/coordd/coordd/internal/session"
)

// holding is the Lock or LockSet that a context derives from.
type holding interface {
	Valid() error
	chain() []*session.Hold
	end(why error) bool
}

// heldContext is a held lock's context. Its Err method checks the clock, because a timer alone
// would fire late after a pause.
type heldContext struct {
	context.Context
	h holding
}

// Err returns nil while the lock or lock set is valid.
func (c heldContext) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	if why := c.h.Valid(); why != nil {
		// The goroutine that invalidated the lock may not have canceled the context yet.
		c.h.end(why)
	}
	return c.Context.Err()
}

type heldKey struct{}

// Value returns the holding for heldKey, and otherwise delegates to the parent.
func (c heldContext) Value(key any) any {
	if key == (heldKey{}) {
		return c.h
	}
	return c.Context.Value(key)
}

// heldUnder returns the still-valid locks that ctx derives from, innermost first.
func heldUnder(ctx context.Context) (holds []*session.Hold) {
	under, _ := ctx.Value(heldKey{}).(holding)
	if under == nil {
		return nil
	}
	for _, h := range under.chain() {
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

// overlaidContext is a lock's context with the values of another context.
type overlaidContext struct {
	heldContext
	values context.Context // from context.WithoutCancel, so that it does not hide the lock's cancellation
}

// Value prefers the overlaid values, except for the holding.
func (c overlaidContext) Value(key any) any {
	if key != (heldKey{}) {
		if v := c.values.Value(key); v != nil {
			return v
		}
	}
	return c.heldContext.Value(key)
}

// bind returns the context for a function that runs under the lock. The context has the values of
// ctx, ends with ctx or the lock, and checks the lease in Err. The caller must call cancel, which
// does not release the lock.
func (l *Lock) bind(ctx context.Context) (_ context.Context, cancel context.CancelCauseFunc) {
	// Derive from the lock, so that the context is canceled before a release is sent.
	inner, end := context.WithCancelCause(overlaidContext{l.ctx, context.WithoutCancel(ctx)})
	check := func() {
		if l.ctx.Err() != nil {
			end(context.Cause(l.ctx))
		} else if ctx.Err() != nil {
			end(context.Cause(ctx))
		}
	}
	stop := context.AfterFunc(ctx, check)
	return checkedContext{inner, check}, func(cause error) {
		stop()
		end(cause)
	}
}
