package inmem

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
)

// envelope is a message with its earliest delivery time.
type envelope struct {
	message raft.Message
	due     time.Time
}

// route is the outgoing path to one peer, with one lane per class.
type route struct {
	t      *Transport
	peer   transport.Peer
	cancel context.CancelFunc
	lanes  [transport.NumClasses]*lane

	dropped atomic.Uint64

	mu          sync.Mutex
	incarnation raft.Incarnation
	lastError   string
	rejected    bool // lastError is a rejected handshake
}

// lane delivers the messages of one class in order. The lane for transport.Messages has an outbox
// instead of a queue.
type lane struct {
	route     *route
	queue     *queue.Queue[envelope]
	outbox    *exchange.Outbox
	connected atomic.Bool
	reported  atomic.Bool // set once Unreachable has been called for the current failure
	session   session     // only the lane's goroutine accesses session and failed
	failed    uint        // number of failed connection attempts
}

// session is a connection that has completed its handshake.
type session struct {
	target *Transport // nil if not connected
	epoch  uint64
	ours   transport.Identity
}

// newRoute creates a route and starts its lanes. The caller must hold t.mu.
func newRoute(t *Transport, peer transport.Peer) *route {
	ctx, cancel := context.WithCancel(context.Background())
	r := &route{t: t, peer: peer, cancel: cancel}
	r.lanes[transport.Control] = &lane{route: r, queue: queue.New[envelope](queue.DropOldest, t.cfg.ControlItems, 0)}
	r.lanes[transport.Bulk] = &lane{route: r, queue: queue.New[envelope](queue.DropNewest, 0, t.cfg.BulkBytes)}
	for _, l := range r.lanes[:transport.Messages] {
		t.running.Go(func() { l.run(ctx) })
	}
	requestLane := &lane{route: r, outbox: t.client.Open(peer.ID)}
	r.lanes[transport.Messages] = requestLane
	requestLane.outbox.Requeue() // resend requests that were in flight to the peer's old address
	t.running.Go(func() { requestLane.forwardAll(ctx) })
	return r
}

// end stops the lanes. Transport.running tracks their goroutines.
func (r *route) end() { r.cancel() }

// send queues a message.
func (r *route) send(m raft.Message) {
	link, _ := r.t.network.conditions(r.t.self, r.peer.ID)
	size := sizeOf(&m)
	p := envelope{message: m}
	if link.delay > 0 {
		p.due = time.Now().Add(link.delay)
	}
	l := r.lanes[transport.ClassOf(m.Type)]
	if n := l.queue.Push(p, size); n > 0 {
		r.countDropped(n)
		if l.queue == r.lanes[transport.Bulk].queue {
			l.unreachable()
		}
	}
}

// countDropped records n dropped messages.
func (r *route) countDropped(n int) {
	r.dropped.Add(uint64(n))
	for range n {
		r.t.cfg.Observer.PeerSendFailed(r.peer.Label(), transportLabel)
	}
}

// stats returns the connection statistics for the peer.
func (r *route) stats() transport.PeerStats {
	outbound, _ := r.t.network.conditions(r.t.self, r.peer.ID)
	back, _ := r.t.network.conditions(r.peer.ID, r.t.self)
	r.mu.Lock()
	defer r.mu.Unlock()
	return transport.PeerStats{
		Name: r.peer.Name, Address: r.peer.Address,
		Connected:     r.lanes[transport.Control].connected.Load(),
		BulkConnected: r.lanes[transport.Bulk].connected.Load(),

		MessagesConnected: r.lanes[transport.Messages].connected.Load(),

		RoundTrip:   outbound.delay + back.delay,
		Incarnation: r.incarnation, Dropped: r.dropped.Load(), LastError: r.lastError,
		HandshakeFailed: r.rejected,
	}
}

// recordAttempt records the result of a connection attempt.
func (r *route) recordAttempt(incarnation raft.Incarnation, problem string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if problem == "" {
		r.incarnation = incarnation
	}
	r.lastError = problem
	r.rejected = false
}

// recordRejection records a rejected handshake.
func (r *route) recordRejection(rejection *transport.Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastError = rejection.Error()
	r.rejected = true
}

// run connects, delivers messages and reconnects until ctx is canceled.
func (l *lane) run(ctx context.Context) {
	retry := time.NewTimer(0)
	defer retry.Stop()
	var batch []envelope
	for {
		select {
		case <-ctx.Done():
			l.connected.Store(false)
			return
		case <-l.queue.Ready():
		case <-retry.C:
		}
		wait := l.route.t.cfg.RetryInterval
		if l.ensure() {
			wait *= 10 // poll less often while connected, only to detect a stopped peer
			l.refresh()
		}
		retry.Reset(wait)
		batch = l.queue.Drain(batch[:0], l.route.t.cfg.BulkBytes)
		for _, p := range batch {
			if !p.due.IsZero() && !sleepUntil(ctx, p.due) {
				break
			}
			if !l.ensure() || !l.deliver(p.message) {
				l.route.countDropped(1)
			}
		}
		clear(batch)
		if l.connected.Load() && l.queue.Len() == 0 {
			l.reported.Store(false)
		}
	}
}

// unreachable notifies the handler once per failure, which prevents a loop if Raft reacts by
// sending another message. Only the lanes for Raft messages report failures.
func (l *lane) unreachable() {
	if l.outbox == nil && l.reported.CompareAndSwap(false, true) {
		l.route.t.unreachable.Add(l.route.peer.ID)
	}
}

// sleepUntil sleeps until due, and returns false if ctx is canceled first.
func sleepUntil(ctx context.Context, due time.Time) bool {
	wait := time.Until(due)
	if wait <= 0 {
		return true
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// ensure reuses the session or establishes a new one, and reports whether the lane is connected.
func (l *lane) ensure() bool {
	r := l.route
	link, epoch := r.t.network.conditions(r.t.self, r.peer.ID)
	peer := r.peer.At(l.failed)
	target := r.t.network.lookup(peer.Address)
	if s := l.session; s.target != nil && s.target == target && s.epoch == epoch && target.admits(s.ours) {
		return true
	}
	back, _ := r.t.network.conditions(r.peer.ID, r.t.self)
	wasConnected := l.session.target != nil
	sameTarget := wasConnected && l.session.target == target
	if sameTarget && !link.cut && back.cut && target.admits(l.session.ours) {
		return true // an established connection survives a partition in the reverse direction
	}
	l.session = session{}
	switch {
	case link.cut || back.cut:
		r.recordAttempt(raft.Incarnation{}, "connection timed out")
	case target == nil:
		r.recordAttempt(raft.Incarnation{}, "connection refused by "+peer.Address)
		if wasConnected || (l.queue != nil && l.queue.Len() > 0) {
			l.unreachable()
		}
	default:
		l.session = r.handshake(target, epoch)
		if l.session.target != nil {
			l.reported.Store(false)
		}
	}
	if l.session.target == nil {
		l.failed++ // switch addresses only on failure, so the last working address is tried first
	}
	l.connected.Store(l.session.target != nil)
	return l.session.target != nil
}

// refresh sends the local mark to the peer if it has advanced, as pings do on a real connection.
func (l *lane) refresh() {
	s := &l.session
	ours := l.route.t.handler.Identity()
	if ours.MarkSlot <= s.ours.MarkSlot {
		return
	}
	if link, _ := l.route.t.network.conditions(l.route.t.self, l.route.peer.ID); link.cut {
		return
	}
	if theirHandler := s.target.enter(); theirHandler != nil {
		s.ours.MarkSlot = ours.MarkSlot
		s.ours.Mark = ours.Mark
		theirHandler.Seen(s.ours, transport.Witnessed{})
		s.target.receiving.RUnlock()
	}
}

// handshake validates both identities and exchanges the witnessed marks.
func (r *route) handshake(target *Transport, epoch uint64) session {
	theirHandler := target.enter()
	if theirHandler == nil {
		return session{}
	}
	defer target.receiving.RUnlock()
	ours, theirs := r.t.handler.Identity(), theirHandler.Identity()
	ours.Address = r.t.Addr()
	theirs.Address = target.Addr()
	theirPeers := transport.Looked(target.list(), ours.Member, target.reachableAt)
	if rejection := transport.Admit(theirs, ours, r.peer.ID, theirPeers); rejection != nil {
		target.reject(ours.Member, rejection)
		if r.peer.ID == theirs.Member {
			theirHandler.TurnedAway(ours, rejection)
		}
		r.t.handler.Refused(r.peer.ID, rejection)
		r.recordRejection(rejection)
		return session{}
	}
	if rejection := transport.Confirm(ours, theirs, r.peer); rejection != nil {
		r.t.reject(r.peer.ID, rejection)
		r.recordRejection(rejection)
		return session{}
	}
	theirMark, ourMark := r.t.handler.Witness(theirs.Member), theirHandler.Witness(ours.Member)
	theirHandler.Seen(ours, theirMark.Of(theirs.Incarnation))
	exchange.ReportAccepted(r.t.handler, r.peer.ID)
	r.t.handler.Seen(theirs, ourMark.Of(ours.Incarnation))
	r.recordAttempt(theirs.Incarnation, "")
	return session{target: target, epoch: epoch, ours: ours}
}

// deliver passes one message to the peer, and returns false on a failure that is visible to the
// sender.
func (l *lane) deliver(m raft.Message) bool {
	r := l.route
	link, _ := r.t.network.conditions(r.t.self, r.peer.ID)
	if link.cut || (link.filter != nil && link.filter(m)) {
		return true // dropped silently
	}
	if m.From != r.t.self {
		return false
	}
	theirHandler := l.session.target.enter()
	if theirHandler == nil {
		return false
	}
	defer l.session.target.receiving.RUnlock()
	m.Incarnation = l.session.ours.Incarnation
	size, sender := sizeOf(&m), transport.Peer{ID: m.From, Name: l.session.ours.Name}
	r.t.cfg.Observer.PeerSent(r.peer.Label(), transportLabel, size)
	l.session.target.cfg.Observer.PeerReceived(sender.Label(), transportLabel, size)
	theirHandler.Receive(copied(m))
	return true
}

// sizeOf returns a message's size in bytes, for accounting.
func sizeOf(m *raft.Message) int {
	size := 64
	for i := range m.Entries {
		size += m.Entries[i].Size()
	}
	return size
}

// copied returns a deep copy of m.
func copied(m raft.Message) raft.Message {
	if m.Entries != nil {
		es := make([]raft.Entry, len(m.Entries))
		for i, e := range m.Entries {
			e.Data = bytes.Clone(e.Data)
			es[i] = e
		}
		m.Entries = es
	}
	return m
}
