package tcp

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
)

// Queue limits for a disconnected peer: the newest few control messages, and enough appends for one
// probe.
const (
	disconnectedControl = 16
	disconnectedBytes   = 256 << 10
)

// outageLogDelay is how long a peer must be unreachable before the outage is logged.
const outageLogDelay = time.Second

// errIdle closes an idle connection of class Messages.
var errIdle = errors.New("connection is idle")

// errInterrupted closes a connection whose peer has moved or was replaced.
var errInterrupted = errors.New("peer configuration changed")

// link sends one class of messages to one peer. A link owns a queue and reconnects as needed. The
// link for class Messages has an outbox instead of a queue, and connects only when the outbox is
// not empty.
type link struct {
	route  *route
	class  transport.Class
	queue  *queue.Queue[raft.Message]
	live   atomic.Pointer[session] // connection for inline writes, or nil
	outbox *exchange.Outbox
	redial queue.Signal // interrupts the redial backoff

	connected atomic.Bool
	secure    atomic.Bool // set if the latest connection used TLS
	// reported is set once Unreachable has been called for the current failure.
	reported atomic.Bool
	// The start of the current outage and the number of failed dials. Only the link's goroutine
	// accesses these fields.
	downSince time.Time
	failed    uint

	mu     sync.Mutex
	cancel context.CancelCauseFunc // aborts the current attempt or its connection
}

// newLink returns a disconnected link.
func newLink(r *route, class transport.Class) *link {
	l := &link{route: r, class: class, redial: queue.NewSignal()}
	switch class {
	case transport.Control:
		l.queue = queue.New[raft.Message](queue.DropOldest, disconnectedControl, 0)
	case transport.Bulk:
		l.queue = queue.New[raft.Message](queue.DropNewest, 0, disconnectedBytes)
	case transport.Messages:
		l.outbox = r.t.client.Open(r.peer.Load().ID)
	}
	return l
}

// open marks the link as connected and raises the queue limits.
func (l *link) open() {
	switch cfg := &l.route.t.cfg; l.class {
	case transport.Control:
		l.queue.Limit(cfg.ControlQueue, 0)
	case transport.Bulk:
		l.queue.Limit(0, cfg.BulkQueueBytes)
	}
	l.reported.Store(false)
	l.connected.Store(true)
	select { // discard a stale signal, which must not skip the next backoff
	case <-l.redial:
	default:
	}
}

// close marks the link as disconnected and lowers the queue limits. Queued appends are dropped,
// because their predecessors are lost. In-flight requests are requeued.
func (l *link) close() {
	l.connected.Store(false)
	switch l.class {
	case transport.Control:
		l.route.countDropped(l.queue.Limit(disconnectedControl, 0))
	case transport.Bulk:
		l.route.countDropped(l.queue.Clear())
		l.queue.Limit(0, disconnectedBytes)
	case transport.Messages:
		l.outbox.Requeue()
	}
}

// push queues a message for the next flush.
func (l *link) push(m *raft.Message, size int) {
	if n := l.queue.Put(*m, size); n > 0 {
		l.route.countDropped(n)
		if l.class == transport.Bulk {
			l.unreachable()
		}
	}
}

// flush writes the queued messages inline if that is possible without blocking, and otherwise wakes
// the link's goroutine.
func (l *link) flush() {
	if s := l.live.Load(); s == nil || !s.writeNow() {
		l.queue.Notify()
	}
}

// ready returns a channel that signals queued messages.
func (l *link) ready() <-chan struct{} {
	if l.outbox != nil {
		return l.outbox.Ready()
	}
	return l.queue.Ready()
}

// waiting returns the number of queued messages.
func (l *link) waiting() int {
	if l.outbox != nil {
		return l.outbox.Len()
	}
	return l.queue.Len()
}

// drop discards the queued messages, except for requests, which are retried.
func (l *link) drop() {
	if l.outbox != nil {
		l.route.countDropped(l.outbox.DropNotifications())
	} else {
		l.route.countDropped(l.queue.Clear())
	}
}

// unreachable notifies the handler once per failure. Only the links for Raft messages report
// failures.
func (l *link) unreachable() {
	if l.class != transport.Messages && l.reported.CompareAndSwap(false, true) {
		l.route.t.unreachable.Add(l.route.peer.Load().ID)
	}
}

// interrupt aborts the current attempt or connection.
func (l *link) interrupt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancel != nil {
		l.cancel(errInterrupted)
	}
}

// run connects, sends and reconnects until ctx is canceled or the transport starts closing.
func (l *link) run(ctx context.Context) {
	t := l.route.t
	backoff := t.cfg.BackoffMin
	for ctx.Err() == nil && t.closingCtx.Err() == nil {
		if l.outbox != nil && !l.awaitDemand(ctx) {
			break
		}
		uptime := l.attempt(ctx)
		if uptime >= t.cfg.BackoffMax {
			backoff = t.cfg.BackoffMin
		}
		if l.backoff(ctx, backoff) {
			backoff = t.cfg.BackoffMin
			continue
		}
		backoff = min(2*backoff, t.cfg.BackoffMax)
	}
	l.drop()
}

// awaitDemand blocks until the outbox has messages to send, and returns false if the link is
// stopped first.
func (l *link) awaitDemand(ctx context.Context) bool {
	for l.outbox.Len() == 0 {
		select {
		case <-l.outbox.Ready():
		case <-ctx.Done():
			return false
		case <-l.route.t.closingCtx.Done():
			return false
		}
	}
	return true
}

// backoff sleeps for a random time between d/2 and d, and reports whether a redial signal
// interrupted the sleep.
func (l *link) backoff(ctx context.Context, d time.Duration) (signaled bool) {
	timer := time.NewTimer(d/2 + rand.N(d/2+1))
	defer timer.Stop()
	select {
	case <-l.redial:
		return true
	case <-timer.C:
	case <-ctx.Done():
	case <-l.route.t.closingCtx.Done():
	}
	return false
}

// attempt dials once and, on success, sends until the connection closes. attempt returns how long
// the connection was open.
func (l *link) attempt(parent context.Context) (uptime time.Duration) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	l.mu.Lock()
	l.cancel = cancel
	l.mu.Unlock()
	// Load the peer only after publishing cancel, so that any later change to the peer list
	// interrupts this attempt.
	peer := l.route.peer.Load().At(l.failed)

	s, err := l.connect(ctx, peer)
	if err != nil {
		l.failed++ // switch addresses only on failure, so the last working address is tried first
		if parent.Err() == nil && l.route.t.closingCtx.Err() == nil {
			l.down(peer, err, false)
			if l.outbox != nil {
				l.drop() // drop notifications rather than deliver them late
			} else if l.queue.Len() > 0 {
				l.unreachable()
			}
		}
		return 0
	}
	begin := time.Now()
	l.open()
	l.up(peer)
	err = s.run(ctx)
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	l.close()
	if parent.Err() == nil && l.route.t.closingCtx.Err() == nil && !errors.Is(err, errIdle) {
		l.down(peer, err, true)
		l.unreachable()
	}
	return time.Since(begin)
}

// up logs that a peer is reachable.
func (l *link) up(peer transport.Peer) {
	t := l.route.t
	l.downSince = time.Time{}
	t.logDedup.forget("refused " + peer.ID.String())
	if l.class == transport.Control && t.logDedup.changed("state "+peer.ID.String(), "up") {
		t.cfg.Logger.Info("peer connected", "peer", peer.Label(), "address", peer.Address)
	}
}

// down records why a peer is unreachable and logs the reason once per outage. If the link was not
// connected, logging waits for outageLogDelay, because nodes that start simultaneously take a
// moment to find each other.
func (l *link) down(peer transport.Peer, err error, wasConnected bool) {
	t := l.route.t
	l.route.failed(err)
	if l.downSince.IsZero() {
		l.downSince = time.Now()
	}
	var rejection *transport.Refusal
	if errors.As(err, &rejection) || l.class != transport.Control ||
		!(wasConnected || time.Since(l.downSince) >= outageLogDelay) {
		return // rejections are logged separately
	}
	if t.logDedup.changed("state "+peer.ID.String(), "down") {
		t.cfg.Logger.Warn("peer unreachable; retrying", "peer", peer.Label(), "address", peer.Address, "error", err)
	}
}
