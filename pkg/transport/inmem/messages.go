package inmem

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/raft/clusterprobe"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// envelopeBytes is the overhead added to the body size of a request, response or notification.
const envelopeBytes = 32

// Request sends a request to a member and waits for the response.
func (t *Transport) Request(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
	return t.client.Request(ctx, to, body)
}

// Notify queues a one-way message.
func (t *Transport) Notify(to raft.MemberID, body []byte) error {
	err := t.client.Notify(to, body)
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if r := t.routes[to]; r != nil {
			r.countDropped(1)
		}
	}
	return err
}

// forwardAll connects and forwards requests and notifications until ctx is canceled.
func (l *lane) forwardAll(ctx context.Context) {
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		select {
		case <-ctx.Done():
			l.connected.Store(false)
			return
		case <-l.outbox.Ready():
		case <-retry.C:
		}
		if l.outbox.Len() == 0 {
			continue
		}
		if !l.ensure() {
			l.route.countDropped(l.outbox.DropNotifications())
			retry.Reset(l.route.t.cfg.RetryInterval)
			continue
		}
		for _, p := range l.outbox.Drain(nil, l.route.t.cfg.BulkBytes) {
			l.forward(ctx, l.session, p)
		}
	}
}

// forward delivers one envelope to the peer after the link's delay.
func (l *lane) forward(ctx context.Context, s session, p exchange.Envelope) {
	t := l.route.t
	link, _ := t.network.conditions(t.self, l.route.peer.ID)
	if !link.cut { // a partition drops the envelope silently
		t.after(ctx, link.delay, func() { l.dispatch(s, p) })
	}
}

// after calls f after delay, unless ctx is canceled first.
func (t *Transport) after(ctx context.Context, delay time.Duration, f func()) {
	if delay == 0 {
		f()
		return
	}
	due := time.Now().Add(delay)
	t.running.Go(func() {
		if sleepUntil(ctx, due) {
			f()
		}
	})
}

// dispatch passes one envelope to the peer's server. A closed peer is treated like a broken
// connection.
func (l *lane) dispatch(s session, p exchange.Envelope) {
	r := l.route
	if s.target.enter() == nil {
		l.outbox.Requeue()
		if !p.Request {
			r.countDropped(1)
		}
		return
	}
	defer s.target.receiving.RUnlock()
	r.t.counted(s.target, r.peer, s.ours, len(p.Body))
	body := bytes.Clone(p.Body)
	if !p.Request {
		s.target.server.Notify(s.ours.Member, body)
		return
	}
	s.target.server.Request(s.ours, wire.Request{ID: p.ID, Body: body}, func(reply wire.Reply) {
		s.target.sendReply(r.t, s.ours, reply, l.outbox)
	})
}

// sendReply delivers a reply to the requester after the link's delay.
func (t *Transport) sendReply(
	requester *Transport, caller transport.Identity, reply wire.Reply, outbox *exchange.Outbox,
) {
	link, _ := t.network.conditions(t.self, caller.Member)
	if link.cut {
		return
	}
	t.after(t.alive, link.delay, func() {
		reply.Body = bytes.Clone(reply.Body)
		t.counted(requester, transport.Peer{ID: caller.Member, Name: caller.Name}, t.handler.Identity(), len(reply.Body))
		outbox.Reply(reply)
	})
}

// counted reports the transfer of a body to the observers on both sides.
func (t *Transport) counted(target *Transport, peer transport.Peer, ours transport.Identity, size int) {
	t.cfg.Observer.PeerSent(peer.Label(), transportLabel, size+envelopeBytes)
	target.cfg.Observer.PeerReceived(ours.Label(), transportLabel, size+envelopeBytes)
}

// Announce sends this node's identity and body to the node that listens at address.
func (t *Transport) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	return exchange.RetryAnnounce(ctx, address, body, func(ctx context.Context) (wire.Status, []byte, error) {
		t.mu.Lock()
		ready := t.handler != nil && !t.ended
		t.mu.Unlock()
		if !ready {
			return 0, nil, ErrClosed
		}
		return t.announce(ctx, address, bytes.Clone(body))
	})
}

// announceResult is the result of an announcement.
type announceResult struct {
	status wire.Status
	body   []byte
	ok     bool
}

// announce makes one announcement attempt.
func (t *Transport) announce(ctx context.Context, address string, body []byte) (wire.Status, []byte, error) {
	target := t.network.lookup(address)
	var theirHandler transport.Handler
	if target != nil {
		theirHandler = target.enter()
	}
	if theirHandler == nil {
		return 0, nil, syscall.ECONNREFUSED
	}
	ours := clusterprobe.Sender(ctx, t.handler.Identity())
	theirs := theirHandler.Identity()
	result := make(chan announceResult, 1)
	if rejection := transport.AdmitStranger(theirs, ours); rejection != nil {
		target.receiving.RUnlock()
		target.reject(ours.Member, rejection)
		return 0, nil, rejection
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reachable := func() bool {
		outbound, _ := t.network.conditions(t.self, target.self)
		back, _ := t.network.conditions(target.self, t.self)
		return !outbound.cut && !back.cut
	}
	connected := reachable()
	if connected {
		target.running.Go(func() {
			status, response, ok := target.server.Announce(ctx, t.Addr(), ours, body)
			if reachable() { // a partition drops the response
				result <- announceResult{status, bytes.Clone(response), ok}
			}
		})
	}
	target.receiving.RUnlock()
	// The timeout applies only to connecting. After that, ctx controls how long to wait.
	var timeout <-chan time.Time
	if !connected {
		timeout = time.After(10 * t.cfg.RetryInterval)
	}
	select {
	case <-timeout:
		return 0, nil, errors.New("connection timed out")
	case r := <-result:
		if !r.ok {
			return 0, nil, errors.New("closed by peer")
		}
		theirs.Address = address
		if probe := clusterprobe.From(ctx); probe != nil {
			probe.Record(theirs)
		} else {
			t.handler.Seen(theirs, transport.Witnessed{})
		}
		return r.status, r.body, nil
	case <-t.alive.Done():
		return 0, nil, ErrClosed
	case <-ctx.Done():
		return 0, nil, ctx.Err()
	}
}
