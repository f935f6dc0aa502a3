package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/pkg/client"
)

var errNotLeader = fmt.Errorf("this scheduler is not the leader: %w", client.ErrNotHeld)

// Elector is a gocron.Elector: only the scheduler that leads an election runs jobs. It works with
// every kind of gocron schedule, but records no runs, so a run that is due during a change of leader
// can be skipped or executed twice.
type Elector struct {
	election *client.Election
	running  atomic.Bool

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
func NewElector(election *client.Election) *Elector { return &Elector{election: election} }

// Run campaigns with value until ctx is done, and campaigns again after each loss. Before Run resigns
// or campaigns again, it waits for the tasks from [Elector.Task]. It returns the errors of
// [client.Election.Run].
func (e *Elector) Run(ctx context.Context, value []byte, opts ...client.LockOption) error {
	if e.running.Swap(true) {
		return errors.New("the elector is already running")
	}
	defer e.running.Store(false)
	return e.election.Run(ctx, value, func(ctx context.Context, l *client.Leadership) error {
		t := &term{ctx: ctx, lead: l}
		e.setTerm(t)
		<-ctx.Done()
		e.setTerm(nil)
		t.tasks.Wait()
		return nil
	}, opts...)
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
func (e *Elector) IsLeader(context.Context) error {
	t := e.enter()
	if t == nil {
		return errNotLeader
	}
	t.tasks.Done()
	return nil
}

// Task returns a task that calls f with the leadership, whose Fence method returns the fencing
// token. ctx is canceled when the scheduler or [Elector.Run] stops, and before another scheduler can
// lead. If the leadership is lost while f runs, the task fails with the cause even if f returns nil.
func (e *Elector) Task(f func(ctx context.Context, l *client.Leadership) error) gocron.Task {
	if f == nil {
		return nil // gocron rejects a nil task
	}
	return gocron.NewTask(func(ctx context.Context) error {
		t := e.enter()
		if t == nil {
			return errNotLeader
		}
		defer t.tasks.Done()
		inner, cancel := bind(ctx, t.ctx)
		defer cancel()
		err := f(inner, t.lead)
		if cause := t.lead.Valid(); !errors.Is(cause, client.ErrReleased) {
			return errors.Join(err, cause)
		}
		return err
	})
}
