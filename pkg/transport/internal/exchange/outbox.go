package exchange

import (
	"cmp"
	"container/list"
	"slices"
	"sync"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/queue"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// Limits on queued notifications per peer. Queued requests are not limited, because each request
// blocks its caller.
const (
	maxNotifications     = 1024
	maxNotificationBytes = 4 << 20
)

// Limits on the number and total size of in-flight requests per peer. Excess requests wait locally
// instead of being sent and rejected as busy. A request larger than windowBytes is sent alone.
const (
	window      = maxRunningPeer
	windowBytes = 4 << 20
)

// Envelope is a request or a notification. A notification has no ID.
type Envelope struct {
	ID      transport.RequestID
	Request bool
	Body    []byte
}

// call is a pending request.
type call struct {
	Envelope
	number   uint64
	element  *list.Element // position in the queue; nil if not queued
	inFlight bool          // sent and awaiting a response
	replies  chan wire.Reply
}

// Outbox holds the outgoing traffic for one peer: queued requests and notifications, and in-flight
// requests. Outbox is safe for concurrent use.
type Outbox struct {
	signal queue.Signal
	ended  chan struct{} // closed when the peer is removed or the transport is closed
	cause  error         // set before ended is closed

	mu            sync.Mutex
	waiting       *list.List // *call for requests, Envelope for notifications
	calls         map[transport.RequestID]*call
	number        uint64
	notifications int
	bytes         int // total size of the queued notifications
	inFlight      int // number of in-flight requests
	inFlightBytes int // total size of the in-flight requests
	closed        bool
}

func newOutbox() *Outbox {
	return &Outbox{
		signal:  queue.NewSignal(),
		ended:   make(chan struct{}),
		waiting: list.New(),
		calls:   map[transport.RequestID]*call{},
	}
}

// Ready returns a channel that signals queued envelopes. Signals are coalesced.
func (o *Outbox) Ready() <-chan struct{} { return o.signal }

// Len returns the number of queued envelopes.
func (o *Outbox) Len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting.Len()
}

// Busy reports whether any envelope is queued or any request is pending.
func (o *Outbox) Busy() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting.Len() > 0 || len(o.calls) > 0
}

// Drain appends queued envelopes to dst in order, subject to maxBytes and the request window. The
// first eligible envelope is appended even if it exceeds maxBytes. Ready signals again when the
// remaining envelopes can be sent.
func (o *Outbox) Drain(dst []Envelope, maxBytes int) []Envelope {
	o.mu.Lock()
	defer o.mu.Unlock()
	bytes := 0
	for e := o.waiting.Front(); e != nil; {
		this := e
		e = e.Next()
		p := envelopeOf(this)
		if p.Request && o.inFlight > 0 && (o.inFlight >= window || o.inFlightBytes+len(p.Body) > windowBytes) {
			continue // the window is full, but later notifications can still be sent
		}
		bytes += len(p.Body)
		if bytes > maxBytes && len(dst) > 0 {
			o.signal.Notify()
			break
		}
		o.waiting.Remove(this)
		if k, ok := this.Value.(*call); ok {
			k.element = nil
			k.inFlight = true
			o.inFlight++
			o.inFlightBytes += len(p.Body)
		} else {
			o.notifications--
			o.bytes -= len(p.Body)
		}
		dst = append(dst, p)
	}
	return dst
}

// envelopeOf returns the envelope of a queue element.
func envelopeOf(e *list.Element) Envelope {
	if k, ok := e.Value.(*call); ok {
		return k.Envelope
	}
	return e.Value.(Envelope)
}

// release frees a request's slot in the window. The caller must hold o.mu.
func (o *Outbox) release(k *call) {
	if !k.inFlight {
		return
	}
	k.inFlight = false
	o.inFlight--
	o.inFlightBytes -= len(k.Body)
	if o.waiting.Len() > 0 {
		o.signal.Notify()
	}
}

// Requeue moves the in-flight requests back to the front of the queue, in their original order.
func (o *Outbox) Requeue() {
	o.mu.Lock()
	defer o.mu.Unlock()
	var lost []*call
	for _, k := range o.calls {
		if k.inFlight {
			o.release(k)
			lost = append(lost, k)
		}
	}
	if o.closed {
		return
	}
	slices.SortFunc(lost, func(a, b *call) int { return cmp.Compare(b.number, a.number) })
	for _, k := range lost {
		k.element = o.waiting.PushFront(k)
	}
	if len(lost) > 0 {
		o.signal.Notify()
	}
}

// DropNotifications discards the queued notifications for an unreachable peer and returns their
// number.
func (o *Outbox) DropNotifications() (dropped int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for e := o.waiting.Front(); e != nil; {
		next := e.Next()
		if _, notification := e.Value.(Envelope); notification {
			o.waiting.Remove(e)
			dropped++
		}
		e = next
	}
	o.notifications = 0
	o.bytes = 0
	return dropped
}

// Reply delivers a reply to the pending request, or drops it if none is pending. The outbox takes
// ownership of the body.
func (o *Outbox) Reply(r wire.Reply) {
	o.mu.Lock()
	defer o.mu.Unlock()
	k := o.calls[r.ID]
	if k == nil {
		return
	}
	o.release(k)
	select {
	case k.replies <- r:
	default: // duplicate reply; the previous one is still unread
	}
}

// begin registers and queues a request.
func (o *Outbox) begin(id transport.RequestID, body []byte) *call {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.number++
	k := &call{Envelope: Envelope{ID: id, Request: true, Body: body}, number: o.number, replies: make(chan wire.Reply, 1)}
	o.calls[id] = k
	o.enqueue(k)
	return k
}

// retry queues a request again, unless it is already queued.
func (o *Outbox) retry(k *call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.release(k)
	o.enqueue(k)
}

// enqueue queues a request, unless it is already queued or the outbox is closed. The caller must
// hold o.mu.
func (o *Outbox) enqueue(k *call) {
	if k.element == nil && !o.closed {
		k.element = o.waiting.PushBack(k)
		o.signal.Notify()
	}
}

// finish removes a request.
func (o *Outbox) finish(k *call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.calls, k.ID)
	o.release(k)
	if k.element != nil {
		o.waiting.Remove(k.element)
		k.element = nil
	}
}

// notify queues a notification if the limits allow.
func (o *Outbox) notify(body []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return o.cause
	}
	if o.notifications > 0 && (o.notifications >= maxNotifications || o.bytes+len(body) > maxNotificationBytes) {
		return transport.ErrBusy
	}
	o.waiting.PushBack(Envelope{Body: body})
	o.notifications++
	o.bytes += len(body)
	o.signal.Notify()
	return nil
}

// end fails all current and future requests with cause.
func (o *Outbox) end(cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return
	}
	o.closed = true
	o.cause = cause
	close(o.ended)
	for _, k := range o.calls {
		if k.element != nil {
			o.waiting.Remove(k.element)
			k.element = nil
		}
	}
}
