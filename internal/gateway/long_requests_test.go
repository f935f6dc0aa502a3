package gateway

import (
	"context"
	"testing"
)

func TestCancelGroupCancelsCurrentAndLaterRequests(t *testing.T) {
	t.Parallel()
	var group cancelGroup
	ctx, cancel := context.WithCancelCause(t.Context())
	add := func() *call {
		c := new(call)
		c.ctx, c.cancel = context.WithCancelCause(t.Context())
		group.add(ctx, c)
		return c
	}
	current, removed := add(), add()
	group.remove(removed)
	cancel(errStopping)
	<-current.ctx.Done()
	for name, c := range map[string]*call{"current": current, "later": add()} {
		if cause := context.Cause(c.ctx); cause != errStopping {
			t.Errorf("%s request ended with %v, want %v", name, cause, errStopping)
		}
	}
	if removed.ctx.Err() != nil {
		t.Error("a removed request was canceled")
	}
}
