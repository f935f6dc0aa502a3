package service

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/peers"
)

// stopListening unsubscribes a leader that steps down voluntarily, and admits every request that
// was sent to it. Later requests get "no responders". The caller must hold r.transitionSem, and
// must call cleanUp, which may be slow, once clients no longer wait for it.
func (r *leadership) stopListening() (cleanUp func()) {
	if !r.listening() {
		return func() {}
	}
	t := r.startTap()
	r.drainSubscriptions(t)
	if t == nil {
		return func() {}
	}
	return t.cleanUp
}

// drainSubscriptions ends the subscriptions and the tap, which may be nil, and handles the requests
// that they have received.
func (r *leadership) drainSubscriptions(t *routeTap) {
	if t != nil {
		t.flushRoutes() // the server may be delivering a request that it matched before the tap began
	}
	subs := r.endSubscriptions((*nats.Subscription).Drain, r.s.cfg.Timing.Drain/4)
	r.receivers.Wait()
	if t == nil {
		return
	}
	for _, msg := range t.finish() {
		for _, sub := range subs {
			if natsserver.Matches(sub.Subject, msg.Subject) {
				r.s.handle(r, new(r.s.newMessage(r.s.verbs[sub.Subject], msg)))
				break
			}
		}
	}
}

// routeTap collects the requests that are in flight on NATS routes when the leader unsubscribes.
// The other servers forward requests until they learn of the change, and this node's server would
// discard those requests without sending "no responders". The tap is a subscription to all of
// coordd's subjects that the other servers do not see, so the tap itself can end without that race.
type routeTap struct {
	r       *leadership
	sub     *nats.Subscription
	queue   chan *nats.Msg
	peers   []string // members whose servers may forward requests
	cleanUp func()

	// handled holds the requestKey of each request that the leader's own subscriptions have
	// delivered. The tap receives copies of them, which must not execute again.
	handled sync.Map
}

type requestKey struct{ subject, reply string }

// startTap returns nil if no tap is needed or possible.
func (r *leadership) startTap() *routeTap {
	s := r.s
	if s.cfg.KeepLocal == nil {
		return nil
	}
	t := &routeTap{r: r, peers: s.routedPeers()}
	if len(t.peers) == 0 {
		return nil
	}
	const warning = "requests in flight from other members may time out"
	root, _, _ := strings.Cut(subjects.Client("*", "", ""), ".")
	root = s.addPrefix(root)
	undo, err := s.cfg.KeepLocal(root)
	if err != nil {
		s.cfg.Logger.Warn(warning, "error", err)
		return nil
	}
	t.cleanUp = func() {
		if err := undo(); err != nil {
			s.cfg.Logger.Warn("failed to restore the NATS route permissions", "error", err)
		}
	}
	t.queue = make(chan *nats.Msg, pendingMessages/4)
	r.tap.Store(t)
	if t.sub, err = s.conns[connCommands].Load().ChanSubscribe(root+".>", t.queue); err != nil {
		s.cfg.Logger.Warn(warning, "error", err)
		r.tap.Store(nil)
		t.cleanUp()
		return nil
	}
	r.s.Link.Flush(s.cfg.Timing.Drain / 4)
	return t
}

// routedPeers returns the names of the members that are running and have a route to this node.
func (s *Service) routedPeers() (names []string) {
	st := s.node.Status()
	for i := range st.Peers {
		m, ok := peers.EffectiveConfig(&st).Member(st.Peers[i].ID)
		if ok && m.ID != st.ID && s.inContact(&st.Peers[i]) &&
			s.hasSubscribers(s.addPrefix(subjects.Node(m.Name, "probe"))) {
			names = append(names, m.Name)
		}
	}
	return names
}

// record notes a request that one of the leader's own subscriptions delivered.
func (t *routeTap) record(msg *nats.Msg) { t.handled.Store(requestKey{msg.Subject, msg.Reply}, nil) }

// flushRoutes waits until this node's server has delivered what the other servers have forwarded. A
// route preserves order, so a probe and its response follow all earlier messages. A server that
// stalls between matching a request and forwarding it can still lose that request.
func (t *routeTap) flushRoutes() {
	ctx, cancel := context.WithTimeout(t.r.ctx, t.r.s.cfg.Timing.Drain/4)
	defer cancel()
	peers.Parallel(t.peers, func(i int, name string) {
		if _, err := t.r.s.ProbeNode(ctx, name); err != nil {
			t.peers[i] = "" // its clients retry, and the leader does not wait for it again
		}
	})
	t.peers = slices.DeleteFunc(t.peers, func(name string) bool { return name == "" })
}

// finish ends the tap and returns the messages that only the tap received. The leader must have
// unsubscribed, and its receivers must have exited.
func (t *routeTap) finish() (missed []*nats.Msg) {
	t.flushRoutes()
	_ = t.sub.Drain() // fails only on a closed connection
	t.r.s.Link.Flush(t.r.s.cfg.Timing.Drain / 4)
	t.r.tap.Store(nil)
	for len(t.queue) > 0 {
		msg := <-t.queue
		if _, duplicate := t.handled.Load(requestKey{msg.Subject, msg.Reply}); !duplicate {
			missed = append(missed, msg)
		}
	}
	return missed
}

// drain waits until no requests are in flight, leadership ends, or the timeout expires.
func (r *leadership) drain(timeout time.Duration) {
	r.draining.Store(true)
	defer r.draining.Store(false)
	notify(r.batcher.signal)
	r.s.admission.AwaitIdle(r.ctx, verb.Client, timeout)
}
