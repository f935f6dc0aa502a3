package client

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// Shards move once the membership has been unchanged for settleTime, or after settleRounds such
	// periods. Workers that start or stop together then cause one reassignment.
	settleTime, settleRounds = 100 * time.Millisecond, 4
	// shardsPerSession keeps a session's locks within one renewal response and its quota.
	shardsPerSession = 1000

	firstShardBackoff, longestShardBackoff = 100 * time.Millisecond, 10 * time.Second
)

var (
	errShardMoved     = errors.New("shard is assigned to another worker")
	errMembershipLost = errors.New("worker lost its membership")
)

// shardWorker is one membership in a group. Locks alone provide safety, so workers may briefly
// disagree on the assignment.
type shardWorker struct {
	*Shards
	f        func(context.Context, int, *Lock) error
	ctx      context.Context // canceled when the membership must end
	stop     context.CancelCauseFunc
	panicked chan error // the first panic of f

	sessions         []*shardSession // the first one holds the membership
	slot             int
	slotLock, signal *Lock
	tasks            []*shardTask // by shard; the latest task, which may have ended
	running          sync.WaitGroup
}

type shardSession struct {
	*Session
	tasks atomic.Int32
}

// shardTask keeps one shard acquired for as long as the shard is assigned to the worker.
type shardTask struct {
	cancel context.CancelCauseFunc // nil once called
	done   chan struct{}
}

func newShardWorker(ctx context.Context, s *Shards, f func(context.Context, int, *Lock) error) *shardWorker {
	w := &shardWorker{Shards: s, f: f, panicked: make(chan error, 1), tasks: make([]*shardTask, s.count)}
	w.ctx, w.stop = context.WithCancelCause(ctx)
	return w
}

// run joins, serves and leaves, and returns the reason for leaving.
func (w *shardWorker) run(wait *waiter) error {
	w.stop(w.serve(wait))
	w.leave()
	return context.Cause(w.ctx)
}

// serve follows the membership until an error occurs or w.ctx is done.
func (w *shardWorker) serve(wait *waiter) error {
	s, err := w.session(wait)
	if err != nil {
		return err
	}
	// A prefix watch would deliver every transition of the namespace to every worker.
	subject := s.cfg.prefix + subjects.Watch(s.cfg.namespace, w.group.Numbered(shard.Signal, 0))
	n, err := w.c.notifications(subject, func(*nats.Msg) bool { return true })
	if err != nil {
		return err
	}
	defer n.stop()
	if err := w.join(s.Session); err != nil {
		return err
	}
	var assigned, occupied []int
	for {
		for range settleRounds {
			n.pending()
			if clock.Sleep(w.c.clock, settleTime, w.ctx.Done()); !n.pending() {
				break
			}
		}
		if err := n.read(w.ctx, func(ctx context.Context) (err error) {
			occupied, err = w.occupiedSlots(ctx)
			return err
		}); err != nil {
			return err
		}
		if !slices.Contains(occupied, w.slot) {
			return errMembershipLost
		}
		if !slices.Equal(occupied, assigned) {
			if err := w.assign(wait, shard.Assign(w.count, occupied)); err != nil {
				return err
			}
			assigned = occupied
		}
		if err := n.wait(w.ctx); err != nil {
			return err
		}
	}
}

// require ends the membership when l is lost.
func (w *shardWorker) require(l *Lock) {
	context.AfterFunc(l.Context(), func() {
		w.stop(fmt.Errorf("%w: lock %q: %w", errMembershipLost, l.Name(), context.Cause(l.Context())))
	})
}

// session returns a session that has room for another shard.
func (w *shardWorker) session(wait *waiter) (*shardSession, error) {
	for _, s := range w.sessions {
		if s.tasks.Load() < shardsPerSession {
			return s, nil
		}
	}
	s := new(shardSession)
	if err := wait.persist(w.ctx, func(ctx context.Context) (err error) {
		s.Session, err = w.c.NewSession(ctx, WithOwner(w.worker))
		return err
	}); err != nil {
		return nil, err
	}
	context.AfterFunc(s.ctx, func() { w.stop(context.Cause(s.ctx)) })
	w.sessions = append(w.sessions, s)
	return s, nil
}

// assign starts and stops tasks to match owners, which holds the slot of each shard.
func (w *shardWorker) assign(wait *waiter, owners []int) error {
	for number, t := range w.tasks {
		if t != nil && t.cancel != nil && owners[number] != w.slot {
			t.cancel(errShardMoved)
			t.cancel = nil
		}
	}
	for number, previous := range w.tasks {
		if owners[number] != w.slot || previous != nil && previous.cancel != nil {
			continue
		}
		s, err := w.session(wait)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancelCause(w.ctx)
		done := make(chan struct{})
		w.tasks[number] = &shardTask{cancel: cancel, done: done}
		s.tasks.Add(1)
		w.running.Go(func() {
			defer close(done)
			defer s.tasks.Add(-1)
			if previous != nil {
				<-previous.done
			}
			w.keep(ctx, s.Session, number)
		})
	}
	return nil
}

// keep acquires a shard and calls f, again and again, until ctx is done.
func (w *shardWorker) keep(ctx context.Context, s *Session, number int) {
	for backoff := firstShardBackoff; ctx.Err() == nil; backoff = min(2*backoff, longestShardBackoff) {
		l, err := s.Lock(ctx, w.group.Numbered(shard.Shard, number))
		if code := codeOf(err); code == coorddv1.CodeDenied || code == coorddv1.CodeWrongCluster {
			w.stop(err)
		}
		if err == nil {
			began := w.c.clock.Now().Mono
			err = w.own(ctx, number, l)
			if w.c.clock.Now().Mono-began > longestShardBackoff {
				backoff = firstShardBackoff
			}
		}
		if ctx.Err() != nil || s.Err() != nil {
			return
		}
		w.c.cfg.log.Warn("shard stopped; retrying", "group", w.group, "shard", number, "backoff", backoff, "error", err)
		clock.Sleep(w.c.clock, backoff, ctx.Done())
	}
}

// own calls f and then releases the shard.
func (w *shardWorker) own(ctx context.Context, number int, l *Lock) (err error) {
	inner, cancel := l.bind(ctx)
	returned := make(chan struct{})
	stopWarning := context.AfterFunc(inner, func() { w.warnIfStuck(number, returned) })
	panicked := false
	defer func() {
		stopWarning()
		close(returned)
		if panicked { // or runtime.Goexit, for which recover returns nil
			err = fmt.Errorf("function panicked in shard %d: %v\n\n%s", number, recover(), debug.Stack())
			select {
			case w.panicked <- err:
			default:
			}
			w.stop(err)
		}
		cancel(nil)
		_ = l.Unlock(context.WithoutCancel(ctx)) // on failure, the release continues in the background
	}()
	if inner.Err() != nil {
		return context.Cause(inner)
	}
	panicked = true
	err = w.f(inner, number, l)
	panicked = false
	if lost := l.Valid(); lost != nil {
		return lost
	}
	if err == nil {
		return errors.New("function returned before its context was done")
	}
	return err
}

func (w *shardWorker) warnIfStuck(number int, returned <-chan struct{}) {
	clock.Sleep(w.c.clock, shard.StuckAfter, returned)
	select {
	case <-returned:
	default:
		w.c.cfg.log.Warn("shard function has not returned since its context was canceled", "group", w.group, "shard", number, "after", shard.StuckAfter)
	}
}

// leave vacates the slot first, so that the next owners queue while the functions return. The member
// lock goes last, because it keeps workers with another count out.
func (w *shardWorker) leave() {
	ctx := context.WithoutCancel(w.ctx)
	for _, l := range []*Lock{w.slotLock, w.signal} {
		if l != nil && isUnknown(l.Unlock(ctx)) {
			break // an outage; closing the session also releases the locks
		}
	}
	w.running.Wait()
	for _, s := range slices.Backward(w.sessions) {
		if err := s.Close(ctx); err != nil {
			w.c.cfg.log.Warn("failed to close the session of a shard worker", "group", w.group, "error", err)
		}
	}
}
