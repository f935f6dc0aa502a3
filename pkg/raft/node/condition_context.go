package node

import (
	"context"
	"sync/atomic"
)

// conditionContext is a condition that comes and goes, published as a context that is live while it holds. The loop
// alone begins and ends it.
type conditionContext struct {
	current atomic.Pointer[span]
}

type span struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// newConditionContext begins with a condition that does not hold, for the cause.
func newConditionContext(cause error) *conditionContext {
	l := &conditionContext{}
	l.begin()
	l.end(cause)
	return l
}

func (l *conditionContext) begin() {
	ctx, cancel := context.WithCancelCause(context.Background())
	l.current.Store(&span{ctx, cancel})
}

func (l *conditionContext) end(cause error) { l.current.Load().cancel(cause) }

func (l *conditionContext) context() context.Context { return l.current.Load().ctx }
