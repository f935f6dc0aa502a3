package gocronlock

import "context"

// taskContext is the context of a task: it ends with the lock or with gocron's job.
type taskContext struct {
	context.Context
	values context.Context
	check  func()
}

// bind returns a context that has the values and the deadline of job, and ends with job or held, a
// lock's context.
func bind(job, held context.Context) (context.Context, context.CancelFunc) {
	// Derive from the lock, so that the context is canceled before a release is sent.
	inner, cancel := context.WithCancelCause(held)
	stopTimer := func() {}
	deadline, hasDeadline := job.Deadline()
	if hasDeadline {
		inner, stopTimer = context.WithDeadline(inner, deadline)
	}
	check := func() {
		switch jobErr := job.Err(); {
		case held.Err() != nil:
			cancel(context.Cause(held))
		case jobErr == context.DeadlineExceeded && hasDeadline:
			<-inner.Done() // cancel would replace the error with context.Canceled
		case jobErr != nil:
			cancel(context.Cause(job))
		}
	}
	stop := context.AfterFunc(job, check)
	return taskContext{inner, context.WithoutCancel(job), check}, func() {
		stop()
		stopTimer()
		cancel(nil)
	}
}

// Err checks the lease, because the expiry timer fires late after a pause.
func (c taskContext) Err() error {
	if c.Context.Err() == nil {
		c.check()
	}
	return c.Context.Err()
}

// Value prefers the job's values.
func (c taskContext) Value(key any) any {
	if v := c.values.Value(key); v != nil {
		return v
	}
	return c.Context.Value(key)
}
