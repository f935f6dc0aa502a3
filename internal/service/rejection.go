package service

import (
	"sync"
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

// shed implements role.
func (r *leadership) shed(c *call, rejection *admit.Rejection) {
	c.failed = rejection.Err
	// A busy leader regains its lease with the next heartbeat, so it keeps the rejection until then.
	delay := rejection.Delayed || !r.mayReject()
	// The audit record needs the payload, which must not stay in memory.
	if !delay || c.audit != nil || !r.delayRejection(c) {
		r.sendRejection(c)
	}
}

// sendRejection drops the call if another node may lead.
func (r *leadership) sendRejection(c *call) {
	if r.mayReject() {
		r.s.responder.respond(c)
	} else {
		r.s.responder.drop(c)
	}
}

// maxDelayed limits the rejections that wait. Only callers that ignore their responses cause more.
const maxDelayed = 16 << 10

// delayedRejections holds the calls that wait for backlog.ShedDelay. One goroutine sends them: a timer
// for each would start thousands of goroutines ahead of the other tenants' requests.
type delayedRejections struct {
	mu      sync.Mutex
	waiting []delayedRejection // the goroutine runs while this is not empty
}

type delayedRejection struct {
	call *call
	due  time.Time
}

// delayRejection queues a rejection, unless the queue is full.
func (r *leadership) delayRejection(c *call) bool {
	d := &r.delayed
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.waiting) >= maxDelayed {
		return false
	}
	c.Reset()
	r.s.admission.Hold(&c.ticket)
	d.waiting = append(d.waiting, delayedRejection{c, time.Now().Add(backlog.ShedDelay)})
	if len(d.waiting) == 1 {
		go r.sendDelayed()
	}
	return true
}

func (r *leadership) sendDelayed() {
	d := &r.delayed
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; len(d.waiting) > 0; d.waiting = d.waiting[1:] {
		next := d.waiting[0]
		d.mu.Unlock()
		time.Sleep(time.Until(next.due))
		r.sendRejection(next.call)
		d.mu.Lock()
	}
	d.waiting = nil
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
