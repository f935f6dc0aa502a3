package service

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

const (
	// pendingMessages is what may wait of one kind of clients' requests. There are some thirty, and a handler never waits: what is
	// beyond this is a flood. It takes less time to refuse a message than to read it, so that what others sent amid a flood has room.
	pendingMessages = 8192
	// pendingAdmin is the same for operators' requests.
	pendingAdmin = 256
)

// leadership is one term of this node as the leader.
type leadership struct {
	s          *Service
	ctx        context.Context // ends with the leadership, or when Stop has drained
	cancel     context.CancelFunc
	batcher    *batcher
	ticks      *ticker
	timestamps *timestampOracle
	members    *memberMonitor

	serving atomic.Bool // Serving is the last of Serving and NotServing that was applied
	stopped bool        // for lack of NATS

	mu           sync.Mutex
	subs         []*nats.Subscription
	unsubscribed chan struct{} // closed when they end

	receivers sync.WaitGroup // of their handlers
}

// followLeadership runs one leadership after the other.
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

// lead serves until the leadership ends or the service stops.
func (s *Service) lead(leading context.Context) {
	r := &leadership{s: s}
	r.ctx, r.cancel = context.WithCancel(leading)
	defer r.cancel()
	r.batcher = newBatcher(r)
	r.ticks = newTicker(r)
	r.timestamps = &timestampOracle{r: r}
	r.members = newMemberMonitor(r)
	s.leadership.Store(r)
	defer s.leadership.Store(nil)

	var wg sync.WaitGroup
	wg.Go(r.batcher.run)
	wg.Go(r.ticks.run)
	wg.Go(r.members.run)
	if err := r.run(); err != nil && r.stopCause() == nil {
		s.cfg.Logger.Warn("this leader could not begin to serve", "error", err)
	}
	r.shutdown()
	wg.Wait()
	// A leadership that could not be used must not be tried again in a tight loop.
	if leading.Err() == nil && s.ctx.Err() == nil {
		s.sleep(policy.RetryBackoff)
	}
}

func (s *Service) sleep(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-s.ctx.Done():
	case <-t.C:
	}
}

// stopCause tells why a leadership has to end, nil while it goes on.
func (r *leadership) stopCause() error {
	if err := r.ctx.Err(); err != nil {
		return context.Cause(r.ctx)
	}
	return r.s.ctx.Err()
}

// initDomain gives a new cluster its ID domain, before any client can see the lack of one.
func (r *leadership) initDomain() error {
	s := r.s
	domain := make(chan uint16, 1)
	if !s.node.Inspect(func(uint64) { domain <- s.sm.machine.Live().Domain() }) {
		return errors.New("the node does not let itself be looked at")
	}
	select {
	case d := <-domain:
		if d != 0 {
			return nil
		}
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
	var b [2]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
	return r.control(machine.Command{Kind: machine.KindInit, Body: &machine.Init{Domain: machine.NewDomain(binary.BigEndian.Uint16(b[:]))}})
}

// control proposes a command of the service's own and waits for it.
func (r *leadership) control(c machine.Command) error {
	done := make(chan error, 1)
	r.s.submit(c, func(_ node.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

// submit proposes a command of the service's own; done hears what became of it, on the applier goroutine.
func (s *Service) submit(c machine.Command, done func(node.Result, error)) {
	data, err := machine.EncodeCommandsAs(s.node.ClusterVersion(), []machine.Command{c})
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

// propose hands an entry to the node, and notes how long it took until it was applied.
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
		c = machine.Command{Kind: machine.KindServing, Body: &machine.Serving{ElectionTimeout: int64(r.s.cfg.ElectionTimeoutMax)}}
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

// subscribe makes this leader the one that hears commands. Plain subscriptions, not a queue group: with a
// stalled old leader in the group half of all requests would be lost.
func (r *leadership) subscribe() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.subs != nil {
		return nil
	}
	unsubscribed := make(chan struct{})
	r.unsubscribed = unsubscribed
	add := func(nc *nats.Conn, pending int, h receiver, subjects ...string) error {
		// A channel, since nats.go's own queue has a lock that whoever reads a flood hardly leaves to the handler.
		queue := make(chan *nats.Msg, pending)
		for _, subject := range subjects {
			sub, err := nc.ChanSubscribe(r.s.addPrefix(subject), queue)
			if err != nil {
				return fmt.Errorf("subscribe to %s: %w", subject, err)
			}
			r.subs = append(r.subs, sub)
		}
		r.receivers.Go(func() {
			for {
				select {
				case msg := <-queue:
					h(msg, len(queue))
				case <-unsubscribed:
					return
				}
			}
		})
		return nil
	}
	var errs []error
	// Operators first: who got a lock may be helped at once.
	for _, v := range verb.In(verb.Operator) {
		subject := subjects.Operator(v.Name, "", "")
		if v.Named {
			subject += ".>"
		}
		errs = append(errs, add(r.s.own, pendingAdmin, r.handleOperators(v), subject))
	}
	for _, v := range verb.In(verb.Admin) {
		if admin := adminHandlers[v]; admin.enabled(&r.s.cfg) {
			errs = append(errs, add(r.s.own, pendingAdmin, r.handleAdmin(v, admin), subjects.Operator(v.Name, "", "")))
		}
	}
	for _, v := range verb.In(verb.Client) {
		on := []string{subjects.Client("*", v.Name, "")}
		if v.Named {
			// A name that is missing, or one with dots, deserves better than "no responders".
			on = append(on, on[0]+".>")
		}
		errs = append(errs, add(r.s.conns.forVerb(r.s.nc, v), pendingMessages, r.handle(v), on...))
	}
	if err := errors.Join(errs...); err != nil {
		r.unsubscribeLocked()
		return err
	}
	// A connection that is down takes the subscriptions along when it comes back; the probe will tell.
	r.flush(r.s.cfg.Timing.NATSLost)
	r.s.prober.subscribed()
	return nil
}

// unsubscribe comes before anything else on the way down: from then on clients are told "no responders"
// instead of waiting.
func (r *leadership) unsubscribe() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unsubscribeLocked()
}

func (r *leadership) unsubscribeLocked() {
	if r.subs == nil {
		return
	}
	for _, sub := range r.subs {
		_ = sub.Unsubscribe() // fails on a closed connection only, where nothing is subscribed any more
	}
	r.subs = nil
	close(r.unsubscribed)
	r.flush(100 * time.Millisecond)
}

// flush waits until the server knows what is subscribed, and what is not any more.
func (r *leadership) flush(most time.Duration) {
	var wg sync.WaitGroup
	for _, nc := range append(r.s.conns[:], r.s.nc) {
		if nc.IsConnected() {
			wg.Go(func() { _ = nc.FlushTimeout(most) })
		}
	}
	wg.Wait()
}

// republishEvents pushes what was granted or lost lately once more: the old leader may have died before it told.
// Clients take an event, and a transition, once by its number.
func (r *leadership) republishEvents() {
	s := r.s
	s.node.Inspect(func(uint64) {
		since := s.sm.machine.Live().Now() - int64(policy.EventMemory)
		s.responder.entry(nil, s.sm.lastEvents(since))
		s.watches.put(s.sm.history.Since(since))
	})
}

// shutdown ends the leadership. A leader that stops of its own will answers what is under way; a deposed one forgets
// it: the next leader's answers are the true ones.
func (r *leadership) shutdown() {
	s := r.s
	r.unsubscribe()
	defer r.receivers.Wait()
	if r.ctx.Err() == nil {
		r.drain(s.cfg.Timing.Drain)
	}
	r.serving.Store(false)
	r.ticks.unwatch()
	s.sm.watcher.Store(nil)
	r.cancel()
	for _, c := range append(r.batcher.close(), r.timestamps.close()...) {
		s.responder.drop(c)
	}
	s.responder.work.put(job{resetFormats: true})
}

// drain waits until nothing is under way, the leadership ends, or the time is over.
func (r *leadership) drain(most time.Duration) {
	limit := time.NewTimer(most)
	defer limit.Stop()
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for r.s.responder.outstanding.Load()+r.s.responder.keepalives.Load() > 0 {
		select {
		case <-r.ctx.Done():
			return
		case <-limit.C:
			return
		case <-poll.C:
		}
	}
}

// abandon ends the leadership at once.
func (r *leadership) abandon() { r.cancel() }

// admit takes a decoded call in, or refuses it.
func (r *leadership) admit(c *call) {
	s := r.s
	inFlight := s.responder.inFlight(c)
	if c.counted = inFlight.Add(1) <= int64(s.cfg.Limits.Outstanding); !c.counted {
		inFlight.Add(-1)
		r.rejectBusy(c, "the leader "+s.cfg.Name+" has too many requests under way")
		return
	}
	switch {
	case c.Verb == verb.TSWindow:
		r.timestamps.do(func(t *policy.Stamps[*call]) []*call {
			if !t.Put(c) {
				return []*call{c}
			}
			return nil
		})
	case len(c.Commands) > 0:
		if !r.batcher.put(c) {
			s.responder.drop(c)
		}
	case c.IsBatch() && !c.NeedsView():
		s.responder.finish(c) // every command of it was refused
	default:
		s.node.SubmitRead(func(_ uint64, err error) {
			if err != nil {
				s.responder.drop(c)
				return
			}
			s.executeRead(c)
		})
	}
}

// rejectBusy says BUSY if it is certain that nobody else leads, and nothing otherwise: the real leader's answer
// must win.
func (r *leadership) rejectBusy(c *call, why string) {
	if policy.Reject(raft.ErrBusy, r.s.node.Lease()) == policy.Busy {
		r.s.responder.reject(c, handler.Errorf(coorddv1.CodeBusy, "%s", why))
		return
	}
	c.client.release()
}
