package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// shardDriver performs the actions of a worker.Worker, which makes all decisions. One goroutine owns
// the state, and the goroutines of requests and calls send their results to events.
type shardDriver struct {
	*Shards
	ctx     context.Context // the context of Run
	f       func(context.Context, int, *Lock) error
	signals *notifications
	core    *worker.Worker
	events  chan func()
	done    chan struct{} // closed when events is no longer read

	sessions map[worker.ID]*Session
	holds    map[worker.ID]shardHold
	requests map[worker.ID]context.CancelFunc
	calls    map[worker.ID]context.CancelCauseFunc

	failures *failureLog
	panics   *failureLog // separate, so that a flood of errors hides no panic

	waits        loop
	quotaLogged  bool // since a call last started
	recording    bool // the cluster supports reports; owned by the report in flight
	lastList     holderList
	largeGroup   bool // a list has exceeded shortList
	shuttingDown bool
	exitErr      error
}

// shardHold is a lock that the worker has not released.
type shardHold struct {
	*Lock
	session      worker.ID
	stopWatching func() bool
	requested    time.Time
}

// run drives a worker until the worker has exited and all calls have returned. The error is never nil.
func (s *Shards) run(ctx context.Context, f func(context.Context, int, *Lock) error) error {
	cfg := s.c.cfg
	if err := s.c.newWaiter(0).resolve(ctx, &cfg); err != nil {
		return err
	}
	// A prefix watch would deliver every transition of the namespace to every worker.
	subject := cfg.prefix + subjects.Watch(cfg.namespace, s.group.Numbered(shard.Signal, 0))
	signals, err := s.c.notifications(ctx, subject, func(*nats.Msg) bool { return true })
	if err != nil {
		return err
	}
	defer signals.stop()
	d := &shardDriver{
		Shards:   s,
		ctx:      ctx,
		f:        f,
		signals:  signals,
		core:     worker.New(s.workerConfig()),
		events:   make(chan func(), 64),
		done:     make(chan struct{}),
		sessions: map[worker.ID]*Session{},
		holds:    map[worker.ID]shardHold{},
		requests: map[worker.ID]context.CancelFunc{},
		calls:    map[worker.ID]context.CancelCauseFunc{},
		failures: newFailureLog(&s.c.cfg, slog.LevelWarn),
		panics:   newFailureLog(&s.c.cfg, slog.LevelError),
	}
	defer close(d.done)
	d.loop()
	return d.exitErr
}

func (d *shardDriver) loop() {
	timer := d.c.clock.NewTimer(time.Hour) // a test clock treats a timer of Never as a request in flight
	defer timer.Stop()
	armed := clock.Never
	canceled := d.ctx.Done()
	reconnected := d.c.conn.reconnected()
	d.step(worker.Tick{})
	for d.exitErr == nil || len(d.requests)+len(d.calls) > 0 {
		if at, ok := d.core.Deadline(); ok && at != armed {
			armed = at
			timer.Reset(max(0, at-d.c.clock.Now().Mono))
		}
		if d.shuttingDown {
			canceled = nil
			reconnected = nil
		}
		select {
		case handle := <-d.events:
			handle()
		case <-timer.C():
			armed = clock.Never
			d.step(worker.Tick{})
		case <-canceled:
			d.step(worker.Tick{})
		case <-d.signals.ready:
			d.step(worker.Signaled{})
		case <-reconnected: // or closed
			reconnected = d.c.conn.reconnected()
			d.step(worker.Signaled{Reconnected: true})
		}
	}
}

// step passes an input to the worker. A shutdown goes first, because the input may be its effect.
func (d *shardDriver) step(in worker.Input) {
	if cause := d.shutdownCause(); cause != nil && !d.shuttingDown {
		d.shuttingDown = true
		d.step(worker.Shutdown{Cause: cause})
	}
	for _, action := range d.core.Step(d.c.clock.Now().Mono, in) {
		d.perform(action)
	}
}

func (d *shardDriver) shutdownCause() error {
	select {
	case <-d.c.closing:
	case <-d.c.conn.done:
	default:
		return contextError(d.ctx)
	}
	return fmt.Errorf("client is %w", ErrClosed)
}

func (d *shardDriver) post(handle func()) {
	select {
	case d.events <- handle:
	case <-d.done:
	}
}

func (d *shardDriver) perform(action worker.Action) {
	switch a := action.(type) {
	case worker.Open:
		d.open(a)
	case worker.Close:
		d.endSession(a.ID, a.Session, d.closeSession)
	case worker.Detach:
		d.endSession(a.ID, a.Session, detachSession)
	case worker.Acquire:
		d.acquire(a)
	case worker.Release:
		d.release(a)
	case worker.List:
		d.list(a)
	case worker.ReadTTL:
		d.readTTL(a)
	case worker.Report:
		d.report(a)
	case worker.Cancel:
		if cancel := d.requests[a.Request]; cancel != nil {
			cancel()
		}
	case worker.Mute:
		d.signals.mute(a.Muted)
	case worker.Start:
		d.start(a)
	case worker.Stop:
		if cancel := d.calls[a.Lock]; cancel != nil {
			cancel(a.Cause)
		}
	case worker.Warn:
		d.warn(a)
	case worker.Exit:
		d.exitErr = workerError(a.Err)
	}
}

func (d *shardDriver) warn(a worker.Warn) {
	if slices.ContainsFunc(a.Args, isQuotaError) {
		if d.quotaLogged {
			return
		}
		d.quotaLogged = true
	}
	args := append([]any{"group", d.group}, a.Args...)
	switch a.Severity {
	case worker.Routine:
		d.c.cfg.log.Warn(a.Message, args...)
	case worker.Blocked:
		d.c.cfg.warnAlways(d.ctx, a.Message, args...)
	case worker.Faulty:
		d.failures.log(d.ctx, a.Message, args...)
	case worker.Panic:
		d.panics.log(d.ctx, a.Message, args...)
	}
}

func isQuotaError(arg any) bool {
	err, _ := arg.(error)
	return retry.ClassOf(err) == retry.Quota
}

// checkHold notifies the worker if a lock is lost.
func (d *shardDriver) checkHold(id worker.ID) {
	h, ok := d.holds[id]
	if !ok || h.Valid() == nil {
		return
	}
	if err := h.s.Err(); err != nil {
		d.step(worker.Lost{ID: h.session, Err: err})
	}
	err := fmt.Errorf("lock %q: %w", h.Name(), h.Valid())
	d.step(worker.Lost{ID: id, Err: err, Forced: errors.Is(err, ErrForced)})
}

// start calls the user's function, and turns a panic or runtime.Goexit into an error.
func (d *shardDriver) start(a worker.Start) {
	d.quotaLogged = false
	lock := d.holds[a.Lock].Lock
	if h := lock.s.cfg.hook; h != nil {
		h.reportHold(d.ctx, lock, "shard", d.holds[a.Lock].requested)
	}
	ctx, cancel := lock.bind(d.ctx)
	d.calls[a.Lock] = func(cause error) {
		if ctx.Err() == nil { // prefer the cause of the lock or of Run's context
			cancel(cause)
		}
	}
	go func() {
		var err error
		returned := false
		defer func() {
			if !returned {
				err = panicError(a.Shard, recover())
			}
			result := callResult(ctx, a.Lock, err)
			result.Panicked = result.Panicked || !returned
			cancel(nil)
			d.post(func() {
				delete(d.calls, a.Lock)
				d.checkHold(a.Lock)
				d.step(result)
			})
		}()
		if ctx.Err() == nil {
			err = d.f(ctx, a.Shard, lock)
		}
		returned = true
	}()
}

func panicError(number int, value any) error {
	if value == nil {
		value = "runtime.Goexit was called"
	}
	return fmt.Errorf("function panicked in shard %d: %v\n\n%s", number, value, debug.Stack())
}

func callResult(ctx context.Context, lock worker.ID, err error) (result worker.Returned) {
	result = worker.Returned{Lock: lock, Canceled: ctx.Err() != nil}
	defer func() { // the methods of err are user code too, and usually panic for a nil pointer
		value := recover()
		if value != nil {
			result.Err = fmt.Errorf("function returned a %T whose method panicked: %v\n\n%s", err, value, debug.Stack())
			result.Panicked = true
		}
	}()
	if err == nil || result.Canceled && isOnlyCancellation(ctx, err) {
		return result
	}
	result.Err = err
	result.Reason = err.Error()
	var custom interface{ FailureReason() string }
	if errors.As(err, &custom) {
		result.Reason = custom.FailureReason()
	}
	return result
}

// isOnlyCancellation reports whether err matches the end of ctx, and is joined with no other error.
func isOnlyCancellation(ctx context.Context, err error) bool {
	switch e := err.(type) {
	case interface{ Unwrap() []error }:
		return !slices.ContainsFunc(e.Unwrap(), func(part error) bool { return !isOnlyCancellation(ctx, part) })
	case interface{ Unwrap() error }:
		if inner := e.Unwrap(); inner != nil {
			return isOnlyCancellation(ctx, inner)
		}
	}
	return errors.Is(err, ctx.Err()) || errors.Is(context.Cause(ctx), err)
}
