package service

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/verb"
)

// responder encodes and publishes responses and events off the applier goroutine. One goroutine
// handles all session traffic, which keeps a session's responses and events in order. A second
// goroutine runs scans. The queues are bounded by the number of requests in flight and the number
// of events per entry.
type responder struct {
	s *Service
	// Counts of admitted calls that have been neither completed nor dropped. Keepalives are counted
	// separately, so that other load cannot prevent a session from being renewed.
	outstanding, keepalives atomic.Int64
	// count of admitted any.* reads, which are unaffected by leader changes.
	anyNode atomic.Int64
	idle    chan struct{} // signaled when one of the counts drops to zero
	bytes   byteLimiter

	work         jobQueue
	reads        jobQueue
	drainExpired atomic.Bool  // the service is stopping and its drain timeout has expired
	formats      eventFormats // owned by the work goroutine
	// Events deferred during a burst until pending responses are sent; owned by the work goroutine.
	deferredEvents []machine.Event
	wg             sync.WaitGroup
}

// scanTimeout is the maximum time that a client is assumed to wait for a scan. It is twice
// pkg/client's default timeout.
const scanTimeout = 10 * time.Second

// eventChunk is the number of events that may be published ahead of pending responses: about a
// millisecond of work.
const eventChunk = 256

// job holds the responses and events resulting from one entry, read or rejection.
type job struct {
	calls        []*call
	events       []machine.Event
	resetFormats bool // leadership has ended, so its event formats are obsolete
}

// jobQueue is an unbounded queue, so put never blocks.
type jobQueue struct {
	mu     sync.Mutex
	list   []job
	closed bool
	signal chan struct{}
}

func (q *jobQueue) put(j job) {
	q.mu.Lock()
	q.list = append(q.list, j)
	q.mu.Unlock()
	notify(q.signal)
}

// drain dequeues all jobs, blocking for one if wait is set. open is false once the queue is closed
// and empty.
func (q *jobQueue) drain(spare []job, wait bool) (list []job, open bool) {
	for {
		q.mu.Lock()
		list, closed := q.list, q.closed
		if len(list) > 0 {
			q.list = spare[:0]
			q.mu.Unlock()
			return list, true
		}
		q.mu.Unlock()
		if closed || !wait {
			return nil, !closed
		}
		<-q.signal
	}
}

func (q *jobQueue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	notify(q.signal)
}

func newResponder(s *Service) *responder {
	a := &responder{s: s, idle: make(chan struct{}, 1)}
	a.work.signal = make(chan struct{}, 1)
	a.reads.signal = make(chan struct{}, 1)
	a.formats.reset()
	return a
}

func (a *responder) start() {
	a.wg.Go(func() { a.run(&a.work) })
	a.wg.Go(func() { a.run(&a.reads) })
}

// stop flushes the pending responses and waits for the goroutines to exit. Slow reads are dropped
// once the timeout has elapsed.
func (a *responder) stop(timeout time.Duration) {
	a.work.close()
	a.reads.close()
	limit := time.AfterFunc(timeout, func() { a.drainExpired.Store(true) })
	defer limit.Stop()
	a.wg.Wait()
}

// stillAwaited reports whether the client may still be waiting for an expensive response. It is
// false if the client has disconnected or has long since timed out.
func (a *responder) stillAwaited(c *call) bool {
	// Interest from other accounts is not visible here.
	subscribed := strings.HasPrefix(c.inbox, "_R_.") || a.s.hasSubscribers(c.inbox)
	return subscribed && !a.drainExpired.Load() && time.Since(c.arrived) < scanTimeout
}

// run processes jobs until the queue is closed. Between jobs it publishes deferred events in
// chunks, so that thousands of sessions expiring simultaneously do not delay responses to other
// clients.
func (a *responder) run(q *jobQueue) {
	var spare []job
	for {
		hasDeferred := q == &a.work && len(a.deferredEvents) > 0
		list, open := q.drain(spare, !hasDeferred)
		if !open && !hasDeferred {
			return
		}
		for i := range list {
			a.do(&list[i])
			list[i] = job{}
		}
		if list != nil {
			spare = list
		}
		if hasDeferred {
			a.publishDeferredEvents()
		}
	}
}

// publishDeferredEvents publishes the next chunk of deferred events.
func (a *responder) publishDeferredEvents() {
	n := min(len(a.deferredEvents), eventChunk)
	for i := range n {
		a.publishEvent(&a.deferredEvents[i])
		a.deferredEvents[i] = machine.Event{}
	}
	a.deferredEvents = a.deferredEvents[n:]
	if len(a.deferredEvents) == 0 {
		a.deferredEvents = nil
	}
}

func (a *responder) do(j *job) {
	if j.resetFormats {
		a.formats.reset()
	}
	a.s.recordAwaited(j)
	for _, c := range j.calls {
		if c.View != nil && c.Replies == nil && !a.stillAwaited(c) {
			a.drop(c)
			continue
		}
		if c.Replies != nil {
			a.formats.record(c)
		}
		a.respond(c)
	}
	if len(a.deferredEvents) > 0 || len(j.events) > eventChunk {
		// Append after previously deferred events to keep each session's events in order.
		a.deferredEvents = append(a.deferredEvents, j.events...)
		return
	}
	for i := range j.events {
		a.publishEvent(&j.events[i])
	}
}

// entry queues the responses and events for an applied entry. Small sets of events are published
// right after the responses; large sets are deferred until no response is pending. It is called on
// the applier goroutine.
func (a *responder) entry(calls []*call, events []machine.Event) {
	if len(calls) > 0 || len(events) > 0 {
		a.work.put(job{calls: calls, events: events})
	}
}

// finish queues the response to one call.
func (a *responder) finish(c *call) { a.work.put(job{calls: []*call{c}}) }

// read queues the response to one read.
func (a *responder) read(c *call) {
	if c.Scans() {
		a.reads.put(job{calls: []*call{c}})
		return
	}
	a.finish(c)
}

// inFlight returns the counter that includes c.
func (a *responder) inFlight(c *call) *atomic.Int64 {
	if c.Keepalive {
		return &a.keepalives
	}
	if c.atAnyNode() {
		return &a.anyNode
	}
	return &a.outstanding
}

// drop releases a call without responding.
func (a *responder) drop(c *call) {
	a.s.auditCompleted(c, audit.Unknown)
	a.release(c)
}

// release removes a call from the counts of requests in flight.
func (a *responder) release(c *call) {
	a.bytes.release(c)
	if c.counted && a.inFlight(c).Add(-1) == 0 {
		notify(a.idle)
	}
	c.client.release()
}

// reject sends an error from the caller's goroutine. The rejection depends only on the request, so
// it needs no ordering.
func (a *responder) reject(c *call, e *coorddv1.Error) {
	c.failed = e
	a.respond(c)
}

func (a *responder) respond(c *call) {
	a.release(c)
	code := a.publish(c)
	a.s.auditCompleted(c, code)
	if c.Keepalive && c.Replies != nil {
		a.s.recordRenewal(c)
	}
	a.s.cfg.Observer.RequestDone(c.Verb.Name, code, time.Since(c.arrived))
	// Calls that were queued in one batch share memory. Reset this one so that the others do not
	// keep its view of the state alive.
	c.Reset()
}

// responseBuffer has room for a typical protobuf response.
type responseBuffer [512]byte

var responseBuffers = sync.Pool{New: func() any { return new(responseBuffer) }}

// publish encodes and sends a call's response, and returns its result code.
func (a *responder) publish(c *call) (code string) {
	s := a.s
	buffer := responseBuffers.Get().(*responseBuffer)
	defer responseBuffers.Put(buffer) // publishing copies the body
	body, e, err := a.body(c, buffer[:])
	if err == nil && e == nil && len(body) > s.maxResponseBytes() {
		e = handler.Errorf(coorddv1.CodeTooLarge, "response too large: %d bytes (NATS limit %d)",
			len(body), s.maxResponseBytes())
	}
	if err != nil {
		s.cfg.Logger.Error("failed to encode response", "verb", c.Verb.Name, "error", err)
		e = handler.Errorf(coorddv1.CodeInternal, "failed to encode response")
	}
	if e != nil {
		if e.Leader == "" && c.atLeader() {
			e.Leader = s.cfg.Name
		}
		a.publishError(c, e)
		return e.Code
	}
	a.send(c, body, nil)
	return "OK"
}

// body encodes the response, or returns the error to send instead.
func (a *responder) body(c *call, buffer []byte) (body []byte, e *coorddv1.Error, err error) {
	if c.failed != nil {
		return nil, c.failed, nil
	}
	body, e, err = c.Encode(a.s.handlerNode(), buffer)
	a.count(c)
	return body, e, err
}

// count reports duplicates and quota rejections to the observer. A reply whose index differs from
// this entry's came from the reply cache.
func (a *responder) count(c *call) {
	for i := range c.Replies {
		r := &c.Replies[i]
		if r.Index != 0 && r.Index != c.Index {
			a.s.cfg.Observer.DuplicateRequest()
		}
		if r.Code == machine.CodeQuota {
			a.s.cfg.Observer.QuotaRefused(c.Commands[i].Kind.QuotaLabel())
			a.s.sm.namespaces.QuotaExceeded(c.Namespace)
		}
	}
}

func (a *responder) publishError(c *call, e *coorddv1.Error) {
	body, err := document.Encode(&coorddv1.ErrorReply{Error: e}, c.JSON)
	if err != nil {
		a.s.cfg.Logger.Error("failed to encode error response", "verb", c.Verb.Name, "code", e.Code, "error", err)
		return
	}
	a.send(c, body, e)
}

// send publishes to the caller's inbox. A response that cannot be sent is dropped, and the caller
// retries.
func (a *responder) send(c *call, body []byte, e *coorddv1.Error) {
	if c.inbox == "" {
		return
	}
	msg := &nats.Msg{Subject: c.inbox, Data: body}
	if e != nil {
		msg.Header = errorHeader(e)
	} else if c.Verb.NamesCluster() {
		msg.Header = a.s.clusterHeader()
	}
	if c.locate && c.atLeader() && !a.s.cfg.ExternalNATS {
		if msg.Header == nil {
			msg.Header = make(nats.Header, 1)
		}
		msg.Header.Set(verb.LeaderServerHeader, a.s.cfg.Name)
	}
	a.transmit(msg, c.trace)
}

func (a *responder) transmit(msg *nats.Msg, trace string) {
	if trace != "" {
		if msg.Header == nil {
			msg.Header = make(nats.Header, 1)
		}
		msg.Header[traceHeader] = []string{trace}
	}
	if err := a.s.nc.PublishMsg(msg); err != nil {
		a.s.cfg.Logger.Debug("failed to send response", "subject", msg.Subject, "error", err)
	}
}
