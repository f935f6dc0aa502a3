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

// The bounds on notifications that wait for one peer. Requests need none: each holds its caller.
const (
	maxNotifications     = 1024
	maxNotificationBytes = 4 << 20
)

// The window: how many requests, and bytes of them, may be with one peer and not answered. The others wait here rather
// than be carried there to be sent back; a request beyond the bytes goes alone.
const (
	window      = maxRunningPeer
	windowBytes = 4 << 20
)

// Envelope is a request, or a notification, which has no ID.
type Envelope struct {
	ID      transport.RequestID
	Request bool
	Body    []byte
}

// call is a request that is not answered.
type call struct {
	Envelope
	number   uint64
	place    *list.Element // among those that wait; nil: it does not
	inFlight bool          // it is with the peer, or on the way
	replies  chan wire.Reply
}

// Outbox is what goes to one peer: a queue of requests and notifications that wait, and the requests that were taken
// from it and are not answered yet. It is safe for concurrent use.
type Outbox struct {
	signal queue.Signal
	ended  chan struct{} // closed when the peer or the transport has gone
	cause  error         // why; set before ended is closed

	mu            sync.Mutex
	waiting       *list.List // of *call, and of Envelope for a notification
	calls         map[transport.RequestID]*call
	number        uint64
	notifications int
	bytes         int // of the notices
	inFlight      int // requests
	inFlightBytes int // bytes of them
	closed        bool
}

func newOutbox() *Outbox {
	return &Outbox{signal: queue.NewSignal(), ended: make(chan struct{}), waiting: list.New(), calls: map[transport.RequestID]*call{}}
}

// Ready receives when something has come to wait; several may give one.
func (o *Outbox) Ready() <-chan struct{} { return o.signal }

// Len returns how many parcels wait.
func (o *Outbox) Len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting.Len()
}

// Busy reports whether anything waits or is not answered.
func (o *Outbox) Busy() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting.Len() > 0 || len(o.calls) > 0
}

// Drain moves what waits to dst, in order: as much as maxBytes and, of requests, the window allow, and at least one if any
// may go. What is left is signaled on Ready when it may go.
func (o *Outbox) Drain(dst []Envelope, maxBytes int) []Envelope {
	o.mu.Lock()
	defer o.mu.Unlock()
	bytes := 0
	for e := o.waiting.Front(); e != nil; {
		this := e
		e = e.Next()
		p := envelopeOf(this)
		if p.Request && o.inFlight > 0 && (o.inFlight >= window || o.inFlightBytes+len(p.Body) > windowBytes) {
			continue // a notification behind it need not wait
		}
		if bytes += len(p.Body); bytes > maxBytes && len(dst) > 0 {
			o.signal.Notify()
			break
		}
		o.waiting.Remove(this)
		if k, ok := this.Value.(*call); ok {
			k.place, k.inFlight = nil, true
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

// envelopeOf is what an element of the queue stands for.
func envelopeOf(e *list.Element) Envelope {
	if k, ok := e.Value.(*call); ok {
		return k.Envelope
	}
	return e.Value.(Envelope)
}

// release gives back the room in the window that a request has; o.mu is held.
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

// Requeue has the requests that were taken and are not answered wait again, in the order in which they were made and
// before those that came later.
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
		k.place = o.waiting.PushFront(k)
	}
	if len(lost) > 0 {
		o.signal.Notify()
	}
}

// DropNotifications drops the notifications that wait, because the peer is away, and returns how many those were.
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
	o.notifications, o.bytes = 0, 0
	return dropped
}

// Reply takes what the peer answered; what nobody waits for is dropped. The body is the outbox's.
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
	default: // a repeat's, beside one that was not looked at yet
	}
}

// begin enters a request.
func (o *Outbox) begin(id transport.RequestID, body []byte) *call {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.number++
	k := &call{Envelope: Envelope{ID: id, Request: true, Body: body}, number: o.number, replies: make(chan wire.Reply, 1)}
	o.calls[id] = k
	o.enqueue(k)
	return k
}

// retry has a request wait once more, unless it does.
func (o *Outbox) retry(k *call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.release(k)
	o.enqueue(k)
}

// enqueue has a request wait, unless it does or the outbox has ended; o.mu is held.
func (o *Outbox) enqueue(k *call) {
	if k.place == nil && !o.closed {
		k.place = o.waiting.PushBack(k)
		o.signal.Notify()
	}
}

// finish forgets a request.
func (o *Outbox) finish(k *call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.calls, k.ID)
	o.release(k)
	if k.place != nil {
		o.waiting.Remove(k.place)
		k.place = nil
	}
}

// notify enters a notification, if it fits.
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

// end ends the requests with an error, now and from now on.
func (o *Outbox) end(cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return
	}
	o.closed, o.cause = true, cause
	close(o.ended)
	for _, k := range o.calls {
		if k.place != nil {
			o.waiting.Remove(k.place)
			k.place = nil
		}
	}
}
