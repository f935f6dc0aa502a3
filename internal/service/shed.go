package service

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
)

// shedTick is the granularity of delayed rejections. A timer for each would start thousands of
// goroutines at once, ahead of the renewals.
const shedTick = 20 * time.Millisecond

// delayedRejections holds the calls that wait for their rejection, by the tick at which it is due.
type delayedRejections struct {
	mu  sync.Mutex
	due map[time.Duration][]*call
}

// shed rejects a call after policy.ShedDelay, which slows the client's retries. The call counts as
// in flight, so that a leader that steps down responds to it first.
func (r *leadership) shed(c *call, reason string) {
	s := r.s
	s.sm.namespaces.Overloaded(c.Namespace)
	if c.audit != nil { // the audit record needs the payload, which must not stay in memory
		r.rejectBusy(c, reason)
		return
	}
	c.Reset()
	c.failed = handler.Errorf(coorddv1.CodeBusy, "%s", reason)
	c.counted = true
	s.responder.inFlight(c).add(c.tenant(), 1)

	now := time.Since(s.started)
	due := (now + policy.ShedDelayFor(c.bodyBytes) + shedTick).Truncate(shedTick)
	d := &r.rejections
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.due == nil {
		d.due = make(map[time.Duration][]*call)
	}
	if d.due[due] == nil {
		time.AfterFunc(due-now, func() { r.sendRejections(d.remove(due)) })
	}
	d.due[due] = append(d.due[due], c)
}

func (d *delayedRejections) remove(due time.Duration) []*call {
	d.mu.Lock()
	defer d.mu.Unlock()
	calls := d.due[due]
	delete(d.due, due)
	return calls
}

// shedUndecoded returns the function with which a verb's intake rejects a message.
func (r *leadership) shedUndecoded(v *verb.Spec) func(*nats.Msg) {
	return func(msg *nats.Msg) {
		x, ok := r.s.clients.acquire(msg.Reply)
		if !ok {
			r.rejectOverLimit(v, msg, x)
			return
		}
		c := r.s.newCall(v, msg)
		c.client = x
		c.Namespace = r.s.namespaceOf(msg)
		r.shed(c, r.s.backlogMessage(c))
	}
}

// shedCalls rejects calls that have waited too long at a gate. It does not block.
func (r *leadership) shedCalls(calls []*call) {
	for _, c := range calls {
		r.s.sm.namespaces.Overloaded(c.Namespace)
		c.failed = handler.Errorf(coorddv1.CodeBusy, "%s", r.s.backlogMessage(c))
	}
	r.sendRejections(calls)
}

// sendRejections queues the errors of calls that were never proposed, if this node is certainly still
// the leader.
func (r *leadership) sendRejections(calls []*call) {
	for _, c := range calls {
		if !r.mayReject() {
			r.s.responder.drop(c)
			continue
		}
		c.class = shedClass
		r.s.responder.finish(c)
	}
}

func (s *Service) backlogMessage(c *call) string {
	return "namespace " + c.Namespace + " sends more requests than node " + s.cfg.Name + " can serve; retry later"
}
