package service

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft/node"
)

// leadership holds the state of one term in which this node is the leader.
type leadership struct {
	s          *Service
	ctx        context.Context // cancelled when leadership is lost, or after Stop has drained
	cancel     context.CancelFunc
	batcher    *batcher
	ticks      *ticker
	timestamps *timestampOracle
	members    *memberMonitor
	progress   *progressTracker
	delayed    delayedRejections

	serving atomic.Bool // whether Serving was applied more recently than NotServing
	stopped bool        // stopped serving because NATS was lost

	// transitionSem is a semaphore that serializes subscribing, handovers and shutdown.
	transitionSem chan struct{}
	draining      atomic.Bool              // the leader is waiting for its last requests
	tap           atomic.Pointer[routeTap] // nil unless the leader is unsubscribing

	mu           sync.Mutex
	subs         []*peers.Subscription
	unsubscribed chan struct{} // closed when the subscriptions end

	receivers sync.WaitGroup // the intakes
}

// followLeadership calls lead each time this node becomes the leader.
func (s *Service) followLeadership() {
	events, unsubscribe := s.node.Events()
	defer unsubscribe()
	for {
		if leading := s.node.LeadershipContext(); leading.Err() == nil && s.ctx.Err() == nil {
			s.lead(leading)
			continue
		}
		select {
		case <-s.ctx.Done():
			return
		case _, ok := <-events:
			if !ok {
				return
			}
		}
	}
}

// lead serves until leadership ends or the service stops.
func (s *Service) lead(leading context.Context) {
	r := &leadership{s: s, transitionSem: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(leading)
	defer r.cancel()
	r.batcher = newBatcher(r)
	r.ticks = newTicker(r)
	r.timestamps = &timestampOracle{r: r}
	r.members = newMemberMonitor(r)
	r.progress = newProgressTracker(r)
	s.leadership.Store(r)
	defer s.leadership.Store(nil)

	var wg sync.WaitGroup
	wg.Go(r.batcher.run)
	wg.Go(r.ticks.run)
	wg.Go(r.members.run)
	wg.Go(r.progress.run)
	if err := r.run(); err != nil && r.stopCause() == nil {
		s.cfg.Logger.Warn("leader failed to start serving", "error", err)
	}
	r.shutdown()
	wg.Wait()
	// Back off so that a leader that cannot start serving does not retry in a tight loop.
	if leading.Err() == nil && s.ctx.Err() == nil {
		peers.Sleep(s.ctx, policy.RetryBackoff)
	}
}

// stopCause returns the reason to stop leading, or nil to continue.
func (r *leadership) stopCause() error {
	if err := r.ctx.Err(); err != nil {
		return context.Cause(r.ctx)
	}
	return r.s.ctx.Err()
}

// initDomain assigns a new cluster's ID domain before any client request is accepted.
func (r *leadership) initDomain() error {
	s := r.s
	domain := make(chan uint16, 1)
	if !s.node.Inspect(func(uint64) { domain <- s.sm.machine.Live().Domain() }) {
		return errors.New("failed to inspect the state machine: node is busy or stopped")
	}
	select {
	case d := <-domain:
		if d != 0 {
			return nil
		}
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
	r.awaitVersionLimit()
	var b [2]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
	return r.control(machine.Command{
		Kind: machine.KindInit,
		Body: &machine.Init{Domain: machine.NewDomain(binary.BigEndian.Uint16(b[:]))},
	})
}

// control proposes an internal command and waits for it to be applied.
func (r *leadership) control(c machine.Command) error { return r.controlWithin(r.ctx, c) }

// controlWithin is like control for the commands of one entry, but also stops waiting when ctx ends.
func (r *leadership) controlWithin(ctx context.Context, cs ...machine.Command) error {
	done := make(chan error, 1)
	r.s.submitAll(cs, func(_ node.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

// submit proposes an internal command. done receives the result on the applier goroutine.
func (s *Service) submit(c machine.Command, done func(node.Result, error)) {
	s.submitAll([]machine.Command{c}, done)
}

func (s *Service) submitAll(cs []machine.Command, done func(node.Result, error)) {
	data, err := machine.EncodeCommandsAs(s.node.ClusterVersion(), cs)
	if err != nil {
		done(node.Result{}, err)
		return
	}
	s.propose(data, func(res node.Result, err error) {
		if err == nil {
			s.responder.entry(nil, s.sm.drainEvents())
		}
		done(res, err)
	})
}

// propose submits an entry to the node and records its commit latency.
func (s *Service) propose(data []byte, done func(node.Result, error)) {
	begin := time.Now()
	s.node.Submit(data, func(res node.Result, err error) {
		if now := time.Now(); err == nil {
			s.sm.activity.committed(now, now.Sub(begin))
		}
		done(res, err)
	})
}

func (r *leadership) setServing(on bool) error {
	c := machine.Command{Kind: machine.KindNotServing}
	if on {
		c = machine.Command{
			Kind: machine.KindServing,
			Body: &machine.Serving{ElectionTimeout: int64(r.s.cfg.ElectionTimeoutMax)},
		}
	} else {
		r.serving.Store(false)
	}
	if err := r.control(c); err != nil {
		return err
	}
	r.serving.Store(on)
	r.ticks.signal()
	return nil
}

// republishEvents resends recent events and transitions, because the old leader may have failed
// before publishing them. Clients deduplicate both by number.
func (r *leadership) republishEvents() {
	s := r.s
	s.node.Inspect(func(uint64) {
		since := s.sm.machine.Live().Now() - int64(policy.EventMemory)
		s.responder.entry(nil, s.sm.lastEvents(since))
		s.watches.resend(s.sm.history.Since(since))
	})
}

// shutdown stops serving as leader. A leader that stops voluntarily drains its requests in flight.
// A deposed leader drops them, because only the next leader's responses are authoritative.
func (r *leadership) shutdown() {
	s := r.s
	if r.beginTransition(r.ctx) == nil {
		r.saveTime(r.ctx)
		defer r.stopListening()()
		r.drain(s.cfg.Timing.Drain)
		r.cancel()
		r.endTransition()
	}
	r.unsubscribe()
	defer func() { // a concurrent stepDown may have subscribed again
		r.transitionSem <- struct{}{}
		defer r.endTransition()
		r.unsubscribe()
		r.receivers.Wait()
	}()
	r.serving.Store(false)
	r.ticks.unwatch()
	s.sm.watcher.Store(nil)
	r.cancel()
	for _, c := range append(r.batcher.close(), r.timestamps.close()...) {
		s.responder.drop(c)
	}
	s.responder.formats.reset()
}

// abandon stops serving as leader immediately.
func (r *leadership) abandon() { r.cancel() }
