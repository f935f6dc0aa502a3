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
// commands and its events stay in order.
type responder struct {
	s            *Service
	work, scans  jobQueue
	drainExpired atomic.Bool // the service is stopping and its drain timeout has expired
	formats      eventFormats
	wg           sync.WaitGroup
}

// scanTimeout is the maximum time that a client is assumed to wait for a scan. It is twice
// pkg/client's default timeout.
const scanTimeout = 10 * time.Second

// eventChunk is the number of events in one turn: about a millisecond of work.
const eventChunk = 256

func newResponder(s *Service) *responder {
	r := &responder{s: s}
	r.work.signal = make(chan struct{}, 1)
	r.scans.signal = make(chan struct{}, 1)
	r.formats.reset()
	return r
}

func (r *responder) start() {
	r.wg.Go(func() { r.work.run(r.turn) })
	r.wg.Go(func() { r.scans.run(r.turn) })
}

// stop flushes the pending responses and waits for the goroutines to exit. Slow reads are dropped
// once the timeout has elapsed.
func (r *responder) stop(timeout time.Duration) {
	r.work.close()
	r.scans.close()
	limit := time.AfterFunc(timeout, func() { r.drainExpired.Store(true) })
	defer limit.Stop()
	r.wg.Wait()
}

// stillAwaited reports whether the client may still be waiting for an expensive response. It is
// false if the client has disconnected or has long since timed out.
func (r *responder) stillAwaited(c *call) bool {
	// Interest from other accounts is not visible here.
	subscribed := strings.HasPrefix(c.ticket.Inbox, "_R_.") || r.s.hasSubscribers(c.ticket.Inbox)
	return subscribed && !r.drainExpired.Load() && time.Since(c.ticket.Arrived) < scanTimeout
}

// turn processes a job for about turnLength, and returns the rest.
func (r *responder) turn(j job, began time.Time) job {
	if n := min(len(j.events), eventChunk); n > 0 {
		for i := range n {
			r.publishEvent(&j.events[i])
		}
		return job{events: j.events[n:]}
	}
	for now := began; len(j.calls) > 0 && now.Sub(began) < turnLength; {
		c := j.calls[0]
		finished := r.step(c)
		end := time.Now()
		c.cost.Measured += end.Sub(now)
		now = end
		if finished {
			c.leaveQueue()
			j.calls[0] = nil
			j.calls = j.calls[1:]
		}
	}
	return j
}

// step encodes one item of a batch, or completes a call.
func (r *responder) step(c *call) (finished bool) {
	if c.View != nil && c.class >= handler.Lookup && !r.stillAwaited(c) {
		if c.Replies == nil && !c.HasResults() {
			r.discard(c)
			return true
		}
		// The results so far are still sent, and the commands are audited.
		c.FailReads(handler.Errorf(coorddv1.CodeBusy, "the reads of this batch took too long"))
	}
	if c.failed == nil && c.EncodeNextItem(r.s.handlerNode()) {
		return false
	}
	r.complete(c)
	return true
}

// entry queues the responses for an applied entry, and then its events. It is called on the applier
// goroutine, and takes ownership of both slices.
func (r *responder) entry(calls []*call, events []machine.Event) {
	r.s.recordAwaited(calls, events)
	r.formats.record(calls...)
	for len(calls) > 0 {
		key := calls[0].flow()
		n := prefixLength(calls, func(c **call) bool { return (*c).flow() == key })
		if key.class == handler.Scan {
			for _, c := range calls[:n] {
				c.leaveQueue() // a batch's scans must not hold back the commands of its namespace
			}
		}
		r.queueOf(key.class).put(key, job{calls: calls[:n]})
		calls = calls[n:]
	}
	for len(events) > 0 {
		ns := events[0].Namespace
		n := prefixLength(events, func(e *machine.Event) bool { return e.Namespace == ns })
		r.work.put(flowKey{ns, handler.Command}, job{events: events[:n]})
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

func (r *responder) queueOf(class handler.Class) *jobQueue {
	if class == handler.Scan {
		return &r.scans
	}
	return &r.work
}

// finish queues the response to a read, or to a call that was not executed.
func (r *responder) finish(c *call) { r.queueOf(c.class).put(c.flow(), job{calls: []*call{c}}) }

// drop releases a call without responding.
func (r *responder) drop(c *call) {
	r.discard(c)
	c.leaveQueue()
}

// discard is like drop, but the call stays in its work queue.
func (r *responder) discard(c *call) {
	r.s.auditCompleted(c, audit.Unknown)
	r.s.admission.Release(&c.ticket)
}

// reject sends an error from the caller's goroutine. The rejection depends only on the request, so
// it needs no ordering.
func (r *responder) reject(c *call, e *coorddv1.Error) {
	c.failed = e
	r.respond(c)
}

func (r *responder) respond(c *call) {
	r.complete(c)
	c.leaveQueue()
}

// complete is like respond, but the call stays in its work queue.
func (r *responder) complete(c *call) {
	r.s.admission.Release(&c.ticket)
	code := r.publish(c)
	r.s.auditCompleted(c, code)
	took := time.Since(c.ticket.Arrived)
	if c.isKeepalive() && c.Replies != nil {
		r.s.admission.Renewed(&c.ticket, len(c.Commands), took)
	}
	r.s.cfg.Observer.RequestDone(c.Verb.Name, code, took)
	// Calls that were queued in one batch share memory. Reset this one so that the others do not
	// keep its view of the state alive.
	c.Reset()
}

// responseBuffer has room for a typical protobuf response.
type responseBuffer [512]byte

var responseBuffers = sync.Pool{New: func() any { return new(responseBuffer) }}

// publish encodes and sends a call's response, and returns its result code.
func (r *responder) publish(c *call) (code string) {
	s := r.s
	buffer := responseBuffers.Get().(*responseBuffer)
	defer responseBuffers.Put(buffer) // publishing copies the body
	body, e, err := r.body(c, buffer[:])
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
		r.publishError(c, e)
		return e.Code
	}
	r.send(c, body, nil)
	return "OK"
}

// body encodes the response, or returns the error to send instead.
func (r *responder) body(c *call, buffer []byte) (body []byte, e *coorddv1.Error, err error) {
	if c.failed != nil {
		return nil, c.failed, nil
	}
	body, e, err = c.Encode(r.s.handlerNode(), buffer)
	r.count(c)
	return body, e, err
}

// count reports duplicates and quota rejections to the observer. A reply whose index differs from
// this entry's came from the reply cache.
func (r *responder) count(c *call) {
	for i := range c.Replies {
		reply := &c.Replies[i]
		if reply.Index != 0 && reply.Index != c.Index {
			r.s.cfg.Observer.DuplicateRequest()
		}
		if reply.Code == machine.CodeQuota {
			r.s.cfg.Observer.QuotaRefused(c.Commands[i].Kind.QuotaLabel())
			r.s.sm.namespaces.QuotaExceeded(c.Namespace)
		}
	}
}

func (r *responder) publishError(c *call, e *coorddv1.Error) {
	body, err := document.Encode(&coorddv1.ErrorReply{Error: e}, c.JSON)
	if err == nil && len(body) > r.s.maxResponseBytes() { // the cycle of a deadlock, before the upgrade is finished
		e.Details = nil
		body, err = document.Encode(&coorddv1.ErrorReply{Error: e}, c.JSON)
	}
	if err != nil {
		r.s.cfg.Logger.Error("failed to encode error response", "verb", c.Verb.Name, "code", e.Code, "error", err)
		return
	}
	r.send(c, body, e)
}

// send publishes to the caller's inbox. A response that cannot be sent is dropped, and the caller
// retries.
func (r *responder) send(c *call, body []byte, e *coorddv1.Error) {
	if !r.s.validReplySubject(c.ticket.Inbox) {
		return
	}
	msg := &nats.Msg{Subject: c.ticket.Inbox, Data: body}
	switch {
	case e != nil:
		msg.Header = errorHeader(e)
	case c.Verb.NamesCluster:
		msg.Header = r.s.clusterHeader()
	case c.Verb.NamesVersion:
		msg.Header = r.s.versionHeader()
	}
	if c.locate && c.atLeader() && !r.s.cfg.ExternalNATS {
		if msg.Header == nil {
			msg.Header = make(nats.Header, 1)
		}
		msg.Header.Set(verb.LeaderServerHeader, r.s.cfg.Name)
	}
	r.transmit(msg, c.trace)
}

func (r *responder) transmit(msg *nats.Msg, trace string) {
	if trace != "" {
		if msg.Header == nil {
			msg.Header = make(nats.Header, 1)
		}
		msg.Header[traceHeader] = []string{trace}
	}
	if err := r.s.Link.Publish(r.s.nc, msg); err != nil {
		r.s.cfg.Logger.Debug("failed to send response", "subject", msg.Subject, "error", err)
	}
}
