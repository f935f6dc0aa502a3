package service

import (
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// rejection applies policy.Reject to a request of this leadership. A lease from a later term does
// not prove that no other leader has executed the request.
func (r *leadership) rejection(err error) policy.Rejection {
	return policy.Reject(err, r.s.node.Lease() && r.ctx.Err() == nil)
}

// mayReject reports whether this node is certainly still the leader. Otherwise the node sends no
// rejection that depends on its state, so that the real leader's response wins.
func (r *leadership) mayReject() bool { return r.rejection(raft.ErrBusy) == policy.Busy }

// proposalError returns the response to a failed proposal. The response is nil if the outcome is
// unknown or another node may lead, and the client then retries.
func (r *leadership) proposalError(err error) *coorddv1.Error {
	switch r.rejection(err) {
	case policy.Busy:
		return handler.Errorf(coorddv1.CodeBusy, admit.Proposals.Message, r.s.cfg.Name)
	case policy.TooLarge:
		return handler.Errorf(coorddv1.CodeTooLarge, "request too large for a log entry")
	}
	return nil
}

// upgradeError is like proposalError, for a verb that the version limit does not allow.
func (r *leadership) upgradeError(v *verb.Spec) *coorddv1.Error {
	if !r.mayReject() {
		return nil
	}
	return handler.NeedsUpgrade(v)
}

// shed implements role. It drops the call if another node may lead.
func (r *leadership) shed(c *call, rejection *admit.Rejection) {
	s := r.s
	c.failed = rejection.Err
	send := func() {
		if r.mayReject() {
			s.responder.respond(c)
		} else {
			s.responder.drop(c)
		}
	}
	if !rejection.Delayed || c.audit != nil { // the audit record needs the payload, which must not stay in memory
		send()
		return
	}
	c.Reset()
	s.admission.Hold(&c.ticket)
	time.AfterFunc(backlog.ShedDelay, send)
}

// failAll responds to calls with e, or drops them if e is nil.
func (s *Service) failAll(calls []*call, e *coorddv1.Error) {
	for _, c := range calls {
		if e == nil {
			s.responder.drop(c)
			continue
		}
		c.failed = e
		s.responder.finish(c)
	}
}
