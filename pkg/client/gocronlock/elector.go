package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/pkg/client"
)

const (
	// runGrace is how long IsLeader waits for the first call of Run.
	runGrace = 10 * time.Second
	// grantGrace is how long a candidate waits for its own grant after it has observed a leader.
	grantGrace = 5 * time.Second
)

var errNotLeader = fmt.Errorf("this scheduler is not the leader: %w", client.ErrNotHeld)

// Elector is a gocron.Elector: only the scheduler that leads an election runs jobs. It works with
// every kind of gocron schedule, but records no runs, so a run that is due during a change of leader
// can be skipped or executed twice.
type Elector struct {
	election *client.Election
	running  atomic.Bool

	decided      chan struct{} // closed when the first campaign has a result
	decideOnce   sync.Once
	runDeadline  time.Time // runGrace after the first wait for a decision
	deadlineOnce sync.Once

	mu   sync.Mutex
	term *term // nil unless this scheduler leads
}

// term is one period of leadership.
type term struct {
	ctx   context.Context
	lead  *client.Leadership
	tasks sync.WaitGroup
}

// NewElector returns an elector for gocron.WithDistributedElector. The scheduler runs jobs only
// while [Elector.Run] is running.
func NewElector(election *client.Election) *Elector {
	return &Elector{election: election, decided: make(chan struct{})}
}

// Run campaigns with value until ctx is done, and campaigns again after each loss. Before Run resigns
// or campaigns again, it waits for the tasks from [Elector.Task]. It returns the errors of
// [client.Election.Run].
func (e *Elector) Run(ctx context.Context, value []byte, opts ...client.LockOption) error {
	if e.running.Swap(true) {
		return errors.New("the elector is already running")
	}
	defer e.running.Store(false)
	defer e.decide()

	// A queued campaign does not report that another candidate leads, so the first one does not wait.
	err := e.election.Run(ctx, value, e.lead, append(slices.Clip(opts), client.Wait(0))...)
	switch {
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return err
	case isLocked(err):
		e.decide()
	case isOutage(err):
		observing, stop := context.WithCancel(ctx)
		defer stop()
		go e.decideAfterOutage(observing)
	default:
		return err
	}
	return e.election.Run(ctx, value, e.lead, opts...)
}

// lead serves one term.
func (e *Elector) lead(ctx context.Context, l *client.Leadership) error {
	t := &term{ctx: ctx, lead: l}
	e.setTerm(t)
	e.decide()
	<-ctx.Done()
	e.setTerm(nil)
	t.tasks.Wait()
	return nil
}

func (e *Elector) decide() { e.decideOnce.Do(func() { close(e.decided) }) }

// decideAfterOutage ends the wait of IsLeader if another candidate is elected.
func (e *Elector) decideAfterOutage(ctx context.Context) {
	for leader, err := range e.election.Observe(ctx) {
		// A rejection also shows that the outage is over.
		if err != nil || leader.Fence != 0 {
			break
		}
	}
	sleep(ctx, grantGrace)
	e.decide()
}

// awaitDecision waits for the result of the first campaign, unless Run is not called in time.
func (e *Elector) awaitDecision(ctx context.Context) {
	e.deadlineOnce.Do(func() { e.runDeadline = time.Now().Add(runGrace) })
	deadline := time.After(time.Until(e.runDeadline))
	for {
		select {
		case <-e.decided:
			return
		case <-ctx.Done():
			return
		case <-deadline:
			if !e.running.Load() {
				return
			}
		}
	}
}

func (e *Elector) setTerm(t *term) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.term = t
}

// enter returns the current term, or nil. The caller must call Done on the term's tasks.
func (e *Elector) enter() *term {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term == nil || e.term.ctx.Err() != nil {
		return nil
	}
	e.term.tasks.Add(1)
	return e.term
}

// IsLeader returns nil if this scheduler leads, and otherwise an error that matches
// [client.ErrNotHeld]. It checks the lease on the local clock and sends no request.
//
// So that jobs that are due at startup run, IsLeader first waits until the first campaign has a
// result or ctx is done. If [Elector.Run] is not called within 10 seconds, the wait ends.
func (e *Elector) IsLeader(ctx context.Context) error {
	e.awaitDecision(ctx)
	t := e.enter()
	if t == nil && ctx.Err() != nil {
		return errors.Join(errNotLeader, ctx.Err())
	}
	if t == nil {
		return errNotLeader
	}
	t.tasks.Done()
	return nil
}

// Task returns a task that calls f with the leadership, whose Fence method returns the fencing
// token. ctx is canceled when the scheduler or [Elector.Run] stops, and before another scheduler can
// lead. If the leadership is lost or the client closes while f runs, the task fails with the cause
// even if f returns nil.
func (e *Elector) Task(f func(ctx context.Context, l *client.Leadership) error) gocron.Task {
	if f == nil {
		return nil // gocron rejects a nil task
	}
	return gocron.NewTask(func(ctx context.Context) error {
		e.awaitDecision(ctx)
		t := e.enter()
		if t == nil {
			return errNotLeader
		}
		defer t.tasks.Done()
		inner, cancel := bind(ctx, t.ctx)
		defer cancel()
		err := f(inner, t.lead)
		return errors.Join(err, t.loss(ctx))
	})
}

// loss returns why the leadership has ended, or nil if the leadership continues or a task resigned.
func (t *term) loss(ctx context.Context) error {
	if cause := t.lead.Valid(); !errors.Is(cause, client.ErrReleased) {
		return cause
	}
	// Verify sends no request for a released lock, and distinguishes Close from a resignation.
	if err := t.lead.Verify(ctx); errors.Is(err, client.ErrLockLost) {
		return err
	}
	return nil
}
