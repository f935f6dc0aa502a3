package service

import (
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
)

func (s *Service) newCall(v *verb.Spec, msg *nats.Msg) *call {
	msg.Data = document.Normalize(msg.Data)
	c := &call{
		Request: handler.Request{Verb: v, JSON: document.IsJSON(msg.Data)},
		trace:   traceOf(msg),
		arrived: time.Now(),

		bodyBytes: len(msg.Data),
	}
	c.locate = msg.Header.Get(verb.LocateHeader) != ""
	c.urgent = msg.Header.Get(verb.UrgentHeader) != ""
	c.rank = rankOf(msg.Header.Get(verb.ThrottledHeader))
	if s.validReplySubject(msg.Reply) {
		c.inbox = msg.Reply
	}
	if v.Audit {
		c.audit = s.newAuditState(msg)
	}
	return c
}

// checkBody rejects an oversized body before it is decoded.
func (s *Service) checkBody(body []byte) *coorddv1.Error {
	if limit := s.cfg.Limits.BodyBytes; len(body) > limit {
		s.cfg.Observer.QuotaRefused(verb.QuotaPayload)
		return handler.Errorf(coorddv1.CodeTooLarge, "request body too large: %d bytes (limit %d)", len(body), limit)
	}
	return nil
}

// handle returns the handler for a client verb, for use by one goroutine. The handler decodes,
// validates and queues each request without blocking.
func (r *leadership) handle(v *verb.Spec) receiver {
	s := r.s
	var backoff decodeBackoff
	shedUndecoded := r.shedUndecoded(v)
	return func(msg *nats.Msg, behind int) {
		large := len(msg.Data) > largeBodyBytes
		if large && backoff.active(s.backoffKeyOf(v, msg)) {
			shedUndecoded(msg)
			return
		}
		var x *clientLimit
		// A batch may consist of keepalives.
		if counted := v != verb.Batch && v != verb.SessionKeepalive; counted {
			var ok bool
			if x, ok = s.clients.acquire(msg.Reply); !ok || behind > backlogThreshold && x.recordBacklog(time.Now()) {
				r.rejectOverLimit(v, msg, x)
				return
			}
		}
		c := s.newCall(v, msg)
		c.client = x
		if bad := s.parseRequest(c, msg, parseSubject); bad != nil {
			s.responder.reject(c, bad)
			return
		}
		if v == verb.Batch && !c.Keepalive {
			var ok bool
			if c.client, ok = s.clients.acquire(msg.Reply); !ok {
				r.rejectOverLimit(v, msg, c.client)
				return
			}
		}
		if c.Keepalive {
			c.known = fenceset.Parse(msg.Header.Get(verb.HoldsHeader), len(c.Commands))
		}
		if busy := s.checkRate(c); busy != nil && !c.KeepOnlyUpkeep(busy) {
			r.rejectAsLeader(c, busy)
			return
		}
		if !s.admitsSessions(c, behind) {
			r.shed(c, "leader "+s.cfg.Name+" is overloaded and renews existing sessions first; retry later")
			return
		}
		busy, overLimit := s.reserveBytes(c)
		if large && overLimit {
			backoff.begin(s.backoffKeyOf(v, msg), c.arrived)
		}
		if busy != nil {
			r.shed(c, busy.Message)
			return
		}
		r.admit(c)
	}
}

// rejectOverLimit rejects a request from a client that is over its limit, without decoding it.
func (r *leadership) rejectOverLimit(v *verb.Spec, msg *nats.Msg, x *clientLimit) {
	if r.s.shouldReportLimit(x, msg) {
		c := r.s.newCall(v, msg)
		c.client = x
		r.rejectBusy(c, clientLimitMessage)
	}
}

// shouldReportLimit counts a rejected request and reports whether to send the client an error.
func (s *Service) shouldReportLimit(x *clientLimit, msg *nats.Msg) bool {
	if !s.clients.recordRejection(x, time.Now()) {
		x.release()
		return false
	}
	s.cfg.Observer.QuotaRefused(verb.QuotaClient)
	s.sm.namespaces.Overloaded(s.namespaceOf(msg))
	return true
}

const clientLimitMessage = "too many requests in flight from this client"

// handleOperators is like handle, for operator commands.
func (r *leadership) handleOperators(v *verb.Spec) receiver {
	s := r.s
	return func(msg *nats.Msg, _ int) {
		c := s.newCall(v, msg)
		if bad := s.parseRequest(c, msg, parseOperatorSubject); bad != nil {
			s.responder.reject(c, bad)
			return
		}
		r.admit(c)
	}
}

// parseRequest decodes a message into c, using parse to extract the namespace and name from its
// subject.
func (s *Service) parseRequest(
	c *call, msg *nats.Msg, parse func(v *verb.Spec, subject string) (ns, name string, bad *coorddv1.Error),
) *coorddv1.Error {
	bad := s.checkBody(msg.Data)
	if bad == nil {
		c.Namespace, c.Name, bad = parse(c.Verb, s.trimPrefix(msg.Subject))
	}
	if bad != nil {
		return bad
	}
	bad = c.Decode(s.handlerNode(), msg.Data)
	if c.AuditedItems() != nil {
		c.audit = s.newAuditState(msg)
	}
	return bad
}

// executeRead runs a read on the applier goroutine. Small reads are served from the live tables;
// large ones get a view of the state and run later.
func (s *Service) executeRead(c *call) {
	began := time.Now()
	v := s.sm.machine.Live()
	c.Index = v.Index()
	c.Now = s.now(v.Now())
	if c.Verb.Scope == verb.AnyNode && s.leadership.Load() == nil {
		// A follower's cluster time advances only when it applies an entry. Add the time elapsed
		// since then so that session ages are current.
		c.Now = v.Now() + int64(max(c.arrived.Sub(s.sm.appliedAt), 0))
	}
	if c.Verb == verb.NamespaceFeed || c.Verb == verb.StaleNamespaceFeed {
		s.sm.nameLeader() // the term may have been applied before the service started
		c.Feed = s.sm.feed
	}
	if c.Verb == verb.NamespaceTotals || c.Verb == verb.StaleNamespaceTotals {
		c.Totals = v.Totals(c.Namespace)
	}
	if c.class == handler.Scan || c.IsBatch() {
		s.setView(c, s.sm.machine.View())
	} else {
		c.Response, c.failed = c.Read(s.handlerNode(), v)
		// lock.once is the only read that returns QUOTA, and it does so only when a job is about to
		// start.
		if c.failed.GetCode() == coorddv1.CodeQuota {
			s.cfg.Observer.QuotaRefused(verb.QuotaMarks)
			s.sm.namespaces.QuotaExceeded(c.Namespace)
		}
	}
	c.cost.Measured += time.Since(began)
	s.responder.finish(c)
}

// setView gives a call a view of the current state, on the applier goroutine.
func (s *Service) setView(c *call, view machine.Reader) {
	c.View = view
	if c.class == handler.Scan {
		c.History = s.sm.history.Of(c.Namespace)
	}
}

// admit queues a decoded call or rejects it.
func (r *leadership) admit(c *call) {
	s := r.s
	s.auditRequested(c)
	c.classify()
	c.counted = s.responder.inFlight(c).acquire(c.tenant(), 1)
	if !c.counted {
		r.shed(c, "leader "+s.cfg.Name+" has too many requests in flight")
		return
	}
	switch {
	case c.Verb == verb.TSWindow:
		r.timestamps.do(func(t *policy.Stamps[*call]) []*call {
			if !t.Put(c) {
				return []*call{c}
			}
			return nil
		})
	case s.needsPreview(c.Commands):
		r.preview(c)
	case len(c.Commands) > 0:
		r.enqueue(c)
	case c.IsBatch() && !c.NeedsView():
		s.responder.finish(c) // all commands in the batch were rejected
	default:
		s.readGate.put(c, r)
	}
}

// startRead implements reader.
func (r *leadership) startRead(c *call) {
	s := r.s
	done := func(_ uint64, err error) {
		if err != nil {
			s.responder.drop(c)
			return
		}
		s.executeRead(c)
	}
	switch {
	case r.ctx.Err() != nil:
		s.responder.drop(c)
	case !s.mayUseLease(c) || !s.cfg.LeaseRead(done):
		s.node.SubmitRead(done)
	}
}

// enqueue passes a call to the batcher.
func (r *leadership) enqueue(c *call) {
	if !r.batcher.put(c) {
		r.s.responder.drop(c)
	}
}

func (s *Service) mayUseLease(c *call) bool { return s.cfg.LeaseRead != nil && c.MayUseLease() }
