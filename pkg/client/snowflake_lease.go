package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	"github.com/coordd/coordd/pkg/client/internal/flake"
	"github.com/coordd/coordd/pkg/idgen"
)

// maxWindow is the longest window that the service grants.
const maxWindow = time.Duration(idgen.MaxWindow)

// firstWindow is the length of a lease's first window, unless the caller sets [Window].
const firstWindow = 250 * time.Millisecond

// idleLimit is how long a generator renews its lease after its last ID.
const idleLimit = time.Minute

// snowflake leases a worker ID and returns a generator for it.
func (x *sequenceSet) snowflake(ctx context.Context, pool string, opts []SnowflakeOption) (*Snowflake, error) {
	if err := checkName("worker pool", pool); err != nil {
		return nil, err
	}
	var cfg snowflakeConfig
	if compat.FullWindow.Enabled() {
		cfg.window = time.Duration(idgen.DefaultWindow)
	}
	for _, o := range opts {
		o(&cfg)
	}
	p := &poolLessor{set: x, pool: pool, layout: flake.Snowflake, workers: cfg.workers, window: cfg.window}
	if cfg.int53 {
		p.layout = flake.Int53
		if p.workers == 0 {
			p.workers = p.layout.Workers()
		}
	}
	switch {
	case p.workers < 0 || p.workers > p.layout.Workers():
		return nil, fmt.Errorf("worker pool %q: %w", pool, localError(coorddv1.CodeBadRequest,
			"invalid number of workers %d: must be between 1 and %d", p.workers, p.layout.Workers()))
	case p.window < 0:
		return nil, fmt.Errorf("worker pool %q: %w",
			pool, localError(coorddv1.CodeBadRequest, "invalid window %v: must not be negative", p.window))
	}
	x.releaseIf(ctx, func(handle weak.Pointer[Snowflake]) bool { return handle.Value() == nil })
	s := new(Snowflake)
	handle := weak.Make(s)
	s.generator = generator{
		lessor: p,
		source: flake.New(flake.Config{
			Layout:     p.layout,
			Clock:      x.c.clock,
			Spawn:      x.c.spawn,
			Lessor:     p,
			LeaseEarly: p.leaseEarly,
			FullSpan:   cmp.Or(p.window, time.Duration(idgen.DefaultWindow)).Truncate(time.Millisecond),
			Idle:       idleLimit,
			Forgotten:  func() bool { return handle.Value() == nil },
			// Wait slightly longer, so that a failure to open a session is reported instead of a
			// timeout.
			Wait: x.cfg.timeout + x.cfg.timeout/10,
		}),
	}
	x.mu.Lock()
	if x.closed {
		x.mu.Unlock()
		return nil, s.wrap(ctx, ErrClosed)
	}
	x.snowflakes[s.generator] = handle
	x.mu.Unlock()
	if err := s.source.Ready(ctx); err != nil {
		err = s.wrap(ctx, err)
		_ = s.close(ctx)
		return nil, err
	}
	return s, nil
}

func (x *sequenceSet) forgetSnowflake(s generator) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.snowflakes, s)
}

// releaseWorkers releases all worker IDs, waiting only briefly for confirmation.
func (x *sequenceSet) releaseWorkers(ctx context.Context) {
	x.releaseIf(ctx, func(weak.Pointer[Snowflake]) bool { return true })
}

// releaseIf closes the matching generators, and waits briefly for their worker IDs to be released.
func (x *sequenceSet) releaseIf(ctx context.Context, match func(weak.Pointer[Snowflake]) bool) {
	var closing []generator
	x.mu.Lock()
	for s, handle := range x.snowflakes {
		if match(handle) {
			closing = append(closing, s)
		}
	}
	x.mu.Unlock()
	if len(closing) == 0 {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, x.c.clock, min(cancelTimeout, x.cfg.timeout), errCallTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range closing {
		wg.Go(func() {
			if err := s.close(ctx); err != nil {
				x.cfg.log.Warn("failed to release worker", "error", err)
			}
		})
	}
	wg.Wait()
}

// poolLessor leases windows from the service.
type poolLessor struct {
	set     *sequenceSet
	pool    string
	layout  flake.Layout
	workers int           // 0 accepts the pool's size
	window  time.Duration // 0 selects the service's default

	// burstSession is the temporary session that received the newest window, or nil.
	burstSession atomic.Pointer[Session]

	mu      sync.Mutex
	s       *Session // session of the pending call
	pending *call    // pending lease call, or nil
}

// Lease implements flake.Lessor.
func (p *poolLessor) Lease(ctx context.Context, last *flake.Window) (flake.Window, error) {
	defer p.closeBurstSession()
	v := verb.WorkerAcquire
	if last != nil {
		v = verb.WorkerExtend
	}
	for retried := false; ; retried = true {
		s, done, err := p.set.sessionFor(ctx, v, nil)
		if err != nil {
			return flake.Window{}, err
		}
		l, err := p.leaseIn(ctx, s, last, cmp.Or(p.window, firstWindow))
		// Leaders running 0.2.0 or earlier reject first_window.
		if last == nil && codeOf(err) == coorddv1.CodeBadRequest {
			l, err = p.leaseIn(ctx, s, nil, 0)
		}
		done()
		if errors.Is(err, ErrSessionExpired) && !retried {
			continue // any window leased by the failed attempt stays unused
		}
		if codeOf(err) == coorddv1.CodeLeaseLost {
			err = fmt.Errorf("%w: %w", flake.ErrLost, err)
		}
		return l, err
	}
}

func (p *poolLessor) leaseIn(
	ctx context.Context, s *Session, last *flake.Window, first time.Duration,
) (flake.Window, error) {
	v, req := verb.WorkerExtend, proto.Message(nil)
	if last != nil {
		req = &coorddv1.WorkerExtendRequest{Worker: last.Worker, Lease: last.Lease}
	} else {
		acquire := &coorddv1.WorkerAcquireRequest{Workers: uint32(p.workers)}
		if p.window != 0 {
			acquire.Window = durationpb.New(p.window)
		}
		if first != 0 {
			acquire.FirstWindow = durationpb.New(first)
		}
		v, req = verb.WorkerAcquire, acquire
	}
	c, err := newCall(v, p.pool, req)
	if err != nil {
		return flake.Window{}, err
	}
	var mu sync.Mutex
	var responded, abandoned bool
	if last == nil {
		c.persistent = true
		c.onDone = func() {
			mu.Lock()
			responded = true
			orphaned := abandoned && c.err == nil
			mu.Unlock()
			var rep coorddv1.WorkerReply
			if orphaned && unmarshal(c.reply, &rep) == nil {
				p.releaseInBackground(s, &flake.Window{Worker: rep.GetWorker(), Lease: rep.GetLease()})
			}
		}
	}
	p.setPending(s, c)
	defer p.setPending(nil, nil)
	sent := s.c.clock.Now() // the window cannot start earlier than this
	s.submit(c)
	select {
	case <-c.done:
	case <-ctx.Done():
		err := s.abandon(c, contextError(ctx))
		mu.Lock()
		defer mu.Unlock()
		abandoned = true
		if !responded {
			return flake.Window{}, err
		}
	}
	if c.err != nil {
		return flake.Window{}, c.err
	}
	var rep coorddv1.WorkerReply
	if err := unmarshal(c.reply, &rep); err != nil {
		return flake.Window{}, fmt.Errorf("failed to decode %s response: %w", v, err)
	}
	return p.handleResponse(s, sent, &rep)
}

// handleResponse validates a lease response and converts it to a Window. sent is the request's send
// time.
func (p *poolLessor) handleResponse(s *Session, sent instant, rep *coorddv1.WorkerReply) (flake.Window, error) {
	l := flake.Window{Worker: rep.GetWorker(), Lease: rep.GetLease(), Lo: rep.GetTsLo(), Hi: rep.GetTsHi(), Sent: sent}
	switch {
	case l.Lo < idgen.Epoch || l.Hi > idgen.LastMilli+1:
		return flake.Window{}, localError(coorddv1.CodeTimeOverflow, "")
	case l.Lease == 0 || l.Hi <= l.Lo || l.Hi-l.Lo > maxWindow.Milliseconds():
		return flake.Window{}, localError(coorddv1.CodeInternal,
			"service returned an invalid window from %d to %d for lease %d", l.Lo, l.Hi, l.Lease)
	case int(l.Worker) >= p.layout.Workers():
		return flake.Window{}, localError(coorddv1.CodeLimitMismatch,
			"pool has %d workers, but the ID layout supports only %d", rep.GetWorkers(), p.layout.Workers())
	}
	known := s.lease.known.Load()
	l.Begin(known.Sent, known.Now, rep.GetUntil())
	return l, nil
}

func (p *poolLessor) setPending(s *Session, c *call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.s = s
	p.pending = c
}

func (p *poolLessor) lastError() error {
	p.mu.Lock()
	s, c := p.s, p.pending
	p.mu.Unlock()
	if c == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.lastErr
}

func (p *poolLessor) release(ctx context.Context, last *flake.Window, unusedFrom int64) error {
	req := &coorddv1.WorkerReleaseRequest{Worker: last.Worker, Lease: last.Lease, UnusedFrom: unusedFrom}
	// Only the session that received a window can return its unused part.
	if s := p.burstSession.Load(); s != nil && s.Err() == nil {
		return s.execute(ctx, verb.WorkerRelease, p.pool, req, &coorddv1.WorkerReleaseReply{})
	}
	err := p.set.execute(ctx, p.pool, verb.WorkerRelease, req, &coorddv1.WorkerReleaseReply{})
	// Leaders running 0.2.0 or earlier reject unused_from.
	if unusedFrom != 0 && codeOf(err) == coorddv1.CodeBadRequest {
		return p.release(ctx, last, 0)
	}
	return err
}

// releaseInBackground releases a worker ID in the background.
func (p *poolLessor) releaseInBackground(s *Session, last *flake.Window) {
	req := &coorddv1.WorkerReleaseRequest{Worker: last.Worker, Lease: last.Lease}
	if c, err := newCall(verb.WorkerRelease, p.pool, req); err == nil {
		s.submit(c)
	}
}
