package udp

import (
	"context"
	"crypto/ecdh"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
	"github.com/coordd/coordd/pkg/transport/udp/flow"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
	"github.com/coordd/coordd/pkg/transport/wire"
)

const (
	// batchBytes is the amount of data sealed per batch of writes.
	batchBytes = 64 << 10
	// closeLinger limits how long a session waits for outstanding acknowledgments when the
	// transport closes.
	closeLinger = 100 * time.Millisecond
	// never is a very long duration, used to disarm a timer.
	never = time.Duration(1<<63 - 1)
	// rttReportInterval is the minimum interval between RTT reports to the observer.
	rttReportInterval = 100 * time.Millisecond
)

// session is the UDP state for one peer. A session lives as long as the TCP connection that carried
// its key exchange. One goroutine sends, another passes appends to the handler, and the socket's
// reader delivers incoming datagrams.
type session struct {
	t     *Transport
	peer  transport.Identity
	label string
	local keyShare
	ctx   context.Context
	end   context.CancelFunc

	private *ecdh.PrivateKey // nil after the key exchange

	control, bulk *queue.Queue[raft.Message] // outgoing messages
	inbound       *queue.Queue[raft.Message] // received appends
	inboundBytes  atomic.Int64               // total size of inbound
	signal        queue.Signal               // wakes the sending goroutine
	timer         *time.Timer

	// up is true while the UDP path works. Otherwise messages use TCP.
	up        atomic.Bool
	reported  atomic.Bool // set once Unreachable has been called for dropped appends
	startedAt time.Duration

	barrierMu sync.Mutex
	barrier   orderBarrier

	mu            sync.Mutex
	flow          *flow.Conn
	sealer        *seal.Sealer
	opener        *seal.Opener
	remote        netip.AddrPort // invalid until the peer's address is known
	newest        uint64         // highest packet number received from remote
	seenAt        time.Duration  // when that packet was received
	armed         time.Duration  // when the timer fires
	logged        bool           // set once the UDP outage has been logged
	large         uint64         // large appends received over TCP
	rttReportedAt time.Duration  // time of the last RTT report

	// The remaining fields belong to the sending goroutine.
	buffer []byte
	ends   []int // end offsets of the datagrams in buffer
	batch  []raft.Message
}

// newSession returns a session that has not been started.
func newSession(t *Transport, peer transport.Identity) *session {
	w := &session{
		t:       t,
		peer:    peer,
		label:   peer.Label(),
		control: queue.New[raft.Message](queue.DropOldest, controlQueue, 0),
		bulk:    queue.New[raft.Message](queue.DropNewest, 0, bulkQueueBytes),
		inbound: queue.New[raft.Message](queue.DropNewest, 0, 0),
		signal:  queue.NewSignal(),
		armed:   never,
	}
	w.ctx, w.end = context.WithCancel(t.closedCtx)
	return w
}

// start starts sending and receiving with the negotiated secrets.
func (w *session) start(theirs *keyShare, ours, others []byte) {
	t := w.t
	w.private = nil
	w.sealer = seal.NewSealer(theirs.session, ours)
	w.opener = seal.NewOpener(others)
	w.flow = flow.New(flow.Config{Sizes: t.sizes})
	w.flow.Ping()
	w.startedAt = t.now()
	_, w.logged = t.warned.Load(w.peer.Member)
	w.timer = time.NewTimer(never)
	if !t.register(w) {
		w.end()
		return
	}
	w.signal.Notify()
}

// End implements tcp.Way.
func (w *session) End() {
	w.end()
	w.t.unregister(w)
}

// run sends until the session ends. When the transport closes, run continues until all messages are
// acknowledged or the linger time has elapsed.
func (w *session) run() {
	defer w.timer.Stop()
	closing, last := w.t.closingCtx.Done(), (<-chan time.Time)(nil)
	for {
		select {
		case <-w.control.Ready():
		case <-w.bulk.Ready():
		case <-w.signal:
		case <-w.timer.C:
		case <-closing:
			closing, last = nil, time.After(min(w.t.cfg.TCP.RequestTimeout, closeLinger))
		case <-last:
			return
		case <-w.ctx.Done():
			return
		}
		if left := w.flush(); left == 0 && closing == nil {
			return
		}
	}
}

// flush sends one batch and returns the number of unacknowledged messages. The remainder waits for
// the next iteration of run, so that continuous traffic cannot starve the other events.
func (w *session) flush() (left int) {
	w.mu.Lock()
	now := w.t.now()
	to := w.remote
	w.buffer = w.buffer[:0]
	w.ends = w.ends[:0]
	if to.IsValid() {
		w.fillFlow()
		w.seal(now)
	}
	w.selectPath(now)
	w.arm(now)
	left = w.flow.Waiting()
	w.mu.Unlock()
	start := 0
	for _, end := range w.ends {
		// A write error is treated as packet loss.
		w.t.socket.WriteToUDPAddrPort(w.buffer[start:end], to)
		start = end
	}
	if start > 0 {
		w.t.cfg.TCP.Observer.PeerSent(w.label, Name, start)
	}
	if start >= batchBytes {
		w.signal.Notify()
	}
	return left
}

// fillFlow moves queued messages into the flow while it has room. The caller must hold w.mu.
func (w *session) fillFlow() {
	for lane, q := range [2]*queue.Queue[raft.Message]{flow.Control: w.control, flow.Bulk: w.bulk} {
		for q.Len() > 0 && w.flow.Room(flow.Lane(lane)) {
			w.batch = q.Drain(w.batch[:0], 1) // a 1-byte limit drains exactly one message
			for i := range w.batch {
				w.flow.Push(flow.Lane(lane), wire.AppendMessage(w.flow.Buffer(), &w.batch[i]))
			}
			clear(w.batch)
		}
	}
	if w.bulk.Len() == 0 {
		w.reported.Store(false)
	}
}

// seal encrypts the flow's pending packets into w.buffer. The caller must hold w.mu.
func (w *session) seal(now time.Duration) {
	if w.buffer == nil {
		w.buffer = make([]byte, 0, batchBytes+MaxDatagramSize)
	}
	for len(w.buffer) < batchBytes {
		start := len(w.buffer)
		number, out := w.flow.Next(now, w.buffer[:start+seal.HeadBytes])
		if number == 0 {
			return
		}
		w.buffer = w.buffer[:start+len(w.sealer.Seal(number, out[start:]))]
		w.ends = append(w.ends, len(w.buffer))
	}
}

// arm sets the timer to the flow's next deadline. The caller must hold w.mu.
func (w *session) arm(now time.Duration) {
	at := w.flow.Deadline()
	if logAt := w.startedAt + w.t.outageLogDelay(); !w.flow.Heard() && !w.logged && (at < 0 || logAt < at) {
		at = logAt // wake up in time to log the UDP outage
	}
	if at >= 0 && (at < w.armed || w.armed <= now) {
		w.armed = at
		w.timer.Reset(max(at-now, 0))
	}
}

// selectPath chooses between UDP and TCP. The caller must hold w.mu.
func (w *session) selectPath(now time.Duration) {
	silence := w.flow.Unanswered(now)
	up := w.flow.Heard() && silence < w.t.cfg.TCP.RequestTimeout
	if up != w.up.Load() {
		w.up.Store(up)
		if !up {
			w.fallBackToTCP()
		}
	}
	if !w.flow.Heard() {
		silence = now - w.startedAt
	}
	switch {
	case up && w.logged:
		w.logged = false
		w.t.warned.Delete(w.peer.Member)
		w.t.cfg.TCP.Logger.Info("UDP connectivity restored", "peer", w.label)
	case !up && !w.logged && silence >= w.t.outageLogDelay():
		w.logged = true
		w.t.warned.Store(w.peer.Member, nil)
		w.t.cfg.TCP.Logger.Warn("peer unreachable over UDP; falling back to TCP; "+
			"check that the firewall allows UDP between the peers", "peer", w.label, "address", w.remote.String())
	}
}

// fallBackToTCP moves the queued messages to TCP. Messages already in the flow may be lost or
// delayed.
func (w *session) fallBackToTCP() {
	if w.flow.Waiting() > 0 {
		w.t.unreachable.Add(w.peer.Member)
	}
	for _, q := range []*queue.Queue[raft.Message]{w.control, w.bulk} {
		if q.Len() > 0 {
			w.t.tcp.Send(q.Drain(nil, 1<<30))
		}
	}
}

// receive processes a datagram of this session. Only the socket's reader calls receive.
func (w *session) receive(datagram []byte, from netip.AddrPort) {
	t := w.t
	w.mu.Lock()
	number, packet, err := w.opener.Open(datagram)
	if err != nil {
		w.mu.Unlock()
		if errors.Is(err, seal.ErrReplay) {
			t.reject(transport.RejectReplay)
		} else {
			t.reject(transport.RejectForged)
		}
		return
	}
	now := t.now()
	if number > w.newest {
		w.locate(now, number, unmapped(from))
	}
	w.flow.Shut(w.inboundBytes.Load() >= int64(t.cfg.BacklogBytes))
	messages, err := w.flow.Receive(now, number, packet)
	t.inbox = t.inbox[:0]
	for i := range messages {
		if messages[i].Lane == flow.Control && w.handleLargeAck(messages[i].Body) {
			continue
		}
		m, bad := wire.Frame{Kind: wire.KindMessage, Body: messages[i].Body, Owned: messages[i].Owned}.Message()
		if bad != nil {
			err = bad
			break
		}
		t.inbox = append(t.inbox, m)
	}
	trip := w.flow.RoundTrip()
	report := trip > 0 && now-w.rttReportedAt >= rttReportInterval
	if report {
		w.rttReportedAt = now
	}
	if w.flow.Ready(now) || !w.up.Load() || (w.bulk.Len() > 0 && w.flow.Room(flow.Bulk)) {
		w.signal.Notify()
	} else {
		w.arm(now)
	}
	w.mu.Unlock()
	t.cfg.TCP.Observer.PeerReceived(w.label, Name, len(datagram))
	if report {
		t.cfg.TCP.Observer.PeerRoundTrip(w.label, Name, trip.Seconds())
	}
	if err != nil {
		t.reject(transport.RejectDatagram)
	}
	for i := range t.inbox {
		w.dispatch(t.inbox[i])
	}
	clear(t.inbox)
}

// locate updates the peer's address from a newer datagram. A confirmed address is kept until it
// goes silent. Otherwise an on-path attacker could intercept a datagram, resend it from another
// address, and divert the peer's traffic. The caller must hold w.mu.
func (w *session) locate(now time.Duration, number uint64, from netip.AddrPort) {
	if from != w.remote && w.flow.Heard() && now-w.seenAt < w.t.outageLogDelay() {
		return
	}
	w.newest = number
	w.remote = from
	w.seenAt = now
}

// dispatch passes a message to the handler. Appends go through the deliver goroutine, because the
// handler may block on them.
func (w *session) dispatch(m raft.Message) {
	if m.From != w.peer.Member || m.To != w.t.self {
		w.t.reject(transport.RejectMember)
		return
	}
	m.Incarnation = w.peer.Incarnation
	if transport.ClassOf(m.Type) == transport.Bulk {
		w.inboundBytes.Add(int64(encodedBytes(&m)))
		w.inbound.Push(m, 0)
	} else if w.ctx.Err() == nil {
		w.t.handler.Receive(m)
	}
}

// deliver passes appends to the handler until the session ends.
func (w *session) deliver() {
	var batch []raft.Message
	for {
		select {
		case <-w.inbound.Ready():
		case <-w.ctx.Done():
			return
		}
		batch = w.inbound.Drain(batch[:0], 0)
		for i := range batch {
			if w.ctx.Err() != nil {
				return
			}
			w.inboundBytes.Add(-int64(encodedBytes(&batch[i])))
			w.t.handler.Receive(batch[i])
		}
		clear(batch)
	}
}
