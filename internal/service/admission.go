package service

import (
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// role executes calls: a leadership, or the followerReader.
type role interface {
	// accepts reports whether the role responds to a message at all.
	accepts(v *verb.Spec, msg *nats.Msg) bool
	// decode parses and validates a call's message.
	decode(c *call, msg *nats.Msg) *coorddv1.Error
	// execute starts an admitted call, and startRead a read whose turn has come. Neither blocks.
	execute(c *call)
	startRead(c *call)
	// shed responds to a call that exceeds a limit.
	shed(c *call, rejection *admit.Rejection)
}

func (s *Service) newAdmission() *admit.Controller {
	cfg := &s.cfg
	return admit.New(admit.Config{
		Node:           cfg.Name,
		Requests:       cfg.Limits.Outstanding,
		ClientRequests: cfg.Limits.ClientOutstanding,
		NamespaceRate:  cfg.Limits.RequestsPerSecond,
		ClientRate:     cfg.Limits.ClientRate,
		SlowRenewal:    backlog.SlowRenewal(cfg.Timing.KeepaliveWindow, cfg.ElectionTimeoutMax),
		Rejected:       s.countRejection,
	})
}

func (s *Service) countRejection(l *admit.Limit, namespace string) {
	if l.Quota != "" {
		s.cfg.Observer.QuotaRefused(l.Quota)
	}
	if l.Rate {
		s.sm.namespaces.RateExceeded(namespace)
	} else if l != admit.AdminRequests {
		s.sm.namespaces.Overloaded(namespace)
	}
}

func (s *Service) newCall(by role, m *message) *call {
	msg := m.msg
	msg.Data = document.Normalize(msg.Data)
	c := &call{role: by, trace: traceOf(msg), locate: msg.Header.Get(verb.LocateHeader) != ""}
	c.Verb = m.verb
	c.Namespace = m.tenant // for the audit record of a request that is never decoded
	c.JSON = document.IsJSON(msg.Data)
	c.Urgent = m.urgent
	c.ticket = admit.Ticket{
		Verb:      m.verb,
		Tenant:    m.tenant,
		Inbox:     msg.Reply,
		Priority:  m.priority,
		Arrived:   time.Now(),
		Throttled: msg.Header.Get(verb.ThrottledHeader),
		Behind:    m.behind,
		Bytes:     len(msg.Data),
	}
	if m.verb.Audit {
		c.audit = s.newAuditState(msg)
	}
	return c
}

// handle decodes a message, applies the limits, and starts the call. It does not block.
func (s *Service) handle(by role, m *message) {
	if !by.accepts(m.verb, m.msg) {
		return
	}
	c := s.newCall(by, m)
	t := &c.ticket
	rejection := s.admission.Receive(t)
	if rejection == nil && m.shed {
		rejection = s.admission.Reject(admit.Undecoded, t)
	}
	if rejection == nil {
		if bad := by.decode(c, m.msg); bad != nil {
			s.responder.reject(c, bad)
			return
		}
		c.Describe(t)
		rejection = s.admission.Admit(t, c.KeepOnlyUpkeep)
	}
	switch {
	case rejection == nil:
		c.classify()
		by.execute(c)
	case rejection.Err == nil:
		s.admission.Release(t)
	default:
		by.shed(c, rejection)
	}
}

// shedOverdue rejects calls that have waited too long in a work queue. It does not block.
func (s *Service) shedOverdue(calls []*call) {
	for _, c := range calls {
		c.queue = nil
		c.role.shed(c, s.admission.Reject(admit.Work, &c.ticket))
	}
}

// checkBody rejects an oversized body before it is decoded.
func (s *Service) checkBody(body []byte) *coorddv1.Error {
	if limit := s.cfg.Limits.BodyBytes; len(body) > limit {
		s.cfg.Observer.QuotaRefused(verb.QuotaPayload)
		return handler.Errorf(coorddv1.CodeTooLarge, "request body too large: %d bytes (limit %d)", len(body), limit)
	}
	return nil
}

// decode parses the subject and the body of a message into c.
func (s *Service) decode(c *call, msg *nats.Msg) *coorddv1.Error {
	if bad := s.checkBody(msg.Data); bad != nil {
		return bad
	}
	parse := parseSubject
	switch c.Verb.Scope {
	case verb.Admin:
		c.Message = c.Verb.NewRequest()
		if bad := document.Decode(msg.Data, c.Message); bad != nil {
			return bad
		}
		return handler.CheckCluster(s.handlerNode(), c.Message)
	case verb.Operator:
		parse = parseOperatorSubject
	}
	var bad *coorddv1.Error
	if c.Namespace, c.Name, bad = parse(c.Verb, s.trimPrefix(msg.Subject)); bad != nil {
		return bad
	}
	bad = c.Decode(s.handlerNode(), msg.Data)
	if c.AuditedItems() != nil {
		c.audit = s.newAuditState(msg)
	}
	return bad
}
