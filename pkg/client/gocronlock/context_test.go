package gocronlock

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

// overdue is a lock's context after a pause: only a call of Err notices that the lease has ended. In
// a real process the timer can win that race and hide a missing check.
type overdue struct {
	context.Context
	cancel context.CancelCauseFunc
}

func (c overdue) Err() error {
	c.cancel(client.ErrSessionExpired)
	return c.Context.Err()
}

func TestTaskContextHasJobDeadline(t *testing.T) {
	t.Parallel()
	want := time.Now().Add(10 * time.Millisecond)
	job, cancelJob := context.WithDeadline(t.Context(), want)
	defer cancelJob()
	ctx, cancel := bind(job, t.Context())
	defer cancel()
	if got, _ := ctx.Deadline(); !got.Equal(want) {
		t.Errorf("Deadline returned %v, want %v", got, want)
	}
	<-job.Done()
	if err := ctx.Err(); err != context.DeadlineExceeded {
		t.Errorf("Err returned %v, want DeadlineExceeded", err)
	}
}

func TestTaskContextChecksLeaseInErr(t *testing.T) {
	t.Parallel()
	held, lose := context.WithCancelCause(context.Background())
	defer lose(nil)
	ctx, cancel := bind(t.Context(), overdue{held, lose})
	defer cancel()
	if held.Err() != nil {
		t.Fatal("the lease was checked before Err was called")
	}
	if ctx.Err() == nil || context.Cause(ctx) != client.ErrSessionExpired {
		t.Errorf("got cause %v, want ErrSessionExpired at the first check", context.Cause(ctx))
	}
}
