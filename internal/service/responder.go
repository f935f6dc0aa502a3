package service

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// responder encodes and publishes responses and events off the applier goroutine. Scans have their
// own goroutine. On each goroutine, the tenants and classes take turns. A namespace's responses to
// commands and its events stay in order, except that responses overtake a burst of events.
type responder struct {
	s *Service
	// Admitted calls that have been neither completed nor dropped. Keepalives are counted separately,
	// so that other load cannot prevent a session from being renewed.
	outstanding, keepalives sharedPool
	anyNode                 sharedPool    // any.* and stale.* reads, which outlast leader changes
	idle                    chan struct{} // signaled when one of the counts drops to zero
	bytes, keepaliveBytes   byteLimiter

	work, scans  jobQueue
	drainExpired atomic.Bool // the service is stopping and its drain timeout has expired
	formats      eventFormats
	bursts       map[string]int // jobs of burstClass by namespace; owned by the work goroutine
	wg           sync.WaitGroup
}

// scanTimeout is the maximum time that a client is assumed to wait for a scan. It is twice
// pkg/client's default timeout.
const scanTimeout = 10 * time.Second

// eventChunk is the number of events that may be published ahead of pending responses: about a
// millisecond of work.
const eventChunk = 256

func newResponder(s *Service) *responder {
	a := &responder{s: s, idle: make(chan struct{}, 1), bursts: make(map[string]int)}
	for _, inFlight := range []*sharedPool{&a.outstanding, &a.keepalives, &a.anyNode} {
		inFlight.pool.Capacity = s.cfg.Limits.Outstanding
	}
	a.work.signal = make(chan struct{}, 1)
	a.scans.signal = make(chan struct{}, 1)
	a.formats.reset()
	return a
}

func (a *responder) start() {
	a.wg.Go(func() { a.work.run(a.turn) })
	a.wg.Go(func() { a.scans.run(a.turn) })
}

// stop flushes the pending responses and waits for the goroutines to exit. Slow reads are dropped
// once the timeout has elapsed.
func (a *responder) stop(timeout time.Duration) {
	a.work.close()
	a.scans.close()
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

// turn processes a job for about turnLength, and returns the rest.
func (a *responder) turn(key flowKey, j job, began time.Time) job {
	if len(j.events) > 0 {
		return job{events: a.publishEvents(key, j.events)}
	}
	for now := began; len(j.calls) > 0 && now.Sub(began) < turnLength; {
		c := j.calls[0]
		finished := a.step(c)
		end := time.Now()
		c.cost.Measured += end.Sub(now)
		now = end
		if finished {
			c.leaveGate()
			j.calls[0] = nil
			j.calls = j.calls[1:]
		}
	}
	return j
}

// step encodes one item of a batch, or completes a call.
func (a *responder) step(c *call) (finished bool) {
	if c.View != nil && c.class >= handler.Lookup && !a.stillAwaited(c) {
		if c.Replies == nil && !c.HasResults() {
			a.discard(c)
			return true
		}
		// The results so far are still sent, and the commands are audited.
		c.FailReads(handler.Errorf(coorddv1.CodeBusy, "the reads of this batch took too long"))
	}
	if c.failed == nil && c.EncodeNextItem(a.s.handlerNode()) {
		return false
	}
	a.complete(c)
	return true
}

// publishEvents publishes up to eventChunk events of a namespace, and returns the rest. It moves a
// burst to another flow, so that thousands of sessions expiring together delay no response.
func (a *responder) publishEvents(key flowKey, events []machine.Event) (rest []machine.Event) {
	// Later events follow the burst, to keep each session's events in order.
	if key.class != burstClass && (len(events) > eventChunk || a.bursts[key.tenant] > 0) {
		a.bursts[key.tenant]++
		a.work.put(flowKey{key.tenant, burstClass}, job{events: events})
		return nil
	}
	n := min(len(events), eventChunk)
	for i := range n {
		a.publishEvent(&events[i])
	}
	if key.class == burstClass && n == len(events) {
		a.bursts[key.tenant]--
		if a.bursts[key.tenant] == 0 {
			delete(a.bursts, key.tenant)
		}
	}
	return events[n:]
}

// entry queues the responses for an applied entry, and then its events. It is called on the applier
// goroutine, and takes ownership of both slices.
func (a *responder) entry(calls []*call, events []machine.Event) {
	a.s.recordAwaited(calls, events)
	a.formats.record(calls...)
	for len(calls) > 0 {
		key := calls[0].flow()
		n := prefixLength(calls, func(c **call) bool { return (*c).flow() == key })
		if key.class == handler.Scan {
			for _, c := range calls[:n] {
				c.leaveGate() // a batch's scans must not hold back the commands of its namespace
			}
		}
		a.queueOf(key.class).put(key, job{calls: calls[:n]})
		calls = calls[n:]
	}
	for len(events) > 0 {
		ns := events[0].Namespace
		n := prefixLength(events, func(e *machine.Event) bool { return e.Namespace == ns })
		a.work.put(flowKey{ns, handler.Command}, job{events: events[:n]})
		events = events[n:]
	}
}

// prefixLength returns the number of leading items that match.
func prefixLength[T any](items []T, matches func(*T) bool) (n int) {
	for n < len(items) && matches(&items[n]) {
		n++
	}
	return n
}

func (a *responder) queueOf(class handler.Class) *jobQueue {
	if class == handler.Scan {
		return &a.scans
	}
	return &a.work
}

// finish queues the response to a read, or to a call that was not executed.
func (a *responder) finish(c *call) { a.queueOf(c.class).put(c.flow(), job{calls: []*call{c}}) }

// inFlight returns the pool that includes c.
func (a *responder) inFlight(c *call) *sharedPool {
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
	a.discard(c)
	c.leaveGate()
}

// discard is like drop, but the call stays in its gate.
func (a *responder) discard(c *call) {
	a.s.auditCompleted(c, audit.Unknown)
	a.release(c)
}

// release removes a call from the counts of requests in flight.
func (a *responder) release(c *call) {
	a.bytesOf(c).release(c)
	if c.counted && a.inFlight(c).add(c.tenant(), -1) == 0 {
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
	a.complete(c)
	c.leaveGate()
}

// complete is like respond, but the call stays in its gate.
func (a *responder) complete(c *call) {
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
	if err == nil && len(body) > a.s.maxResponseBytes() { // the cycle of a deadlock, before the upgrade is finished
		e.Details = nil
		body, err = document.Encode(&coorddv1.ErrorReply{Error: e}, c.JSON)
	}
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
	switch {
	case e != nil:
		msg.Header = errorHeader(e)
	case c.Verb.NamesCluster:
		msg.Header = a.s.clusterHeader()
	case c.Verb.NamesVersion:
		msg.Header = a.s.versionHeader()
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
	if err := a.s.Link.Publish(a.s.nc, msg); err != nil {
		a.s.cfg.Logger.Debug("failed to send response", "subject", msg.Subject, "error", err)
	}
}
