package service

import (
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// readQueue keeps a backlog of reads off the applier goroutine. A read that waits here also holds no
// view of the state.
type readQueue struct {
	s *Service

	mu   sync.Mutex
	work [handler.NumClasses]backlog.WorkQueue[*call]
}

// put starts a read, at once or when its turn comes.
func (q *readQueue) put(c *call) {
	c.queue = q
	now := c.ticket.Arrived.Sub(q.s.started)
	q.mu.Lock()
	if q.work[c.class].Put(c, now) {
		q.mu.Unlock()
		c.role.startRead(c)
		return
	}
	started, overdue := q.work[c.class].Advance(c.cost.Tenant, now)
	q.mu.Unlock()
	q.dispatch(started, overdue)
}

// leave implements workQueue.
func (q *readQueue) leave(c *call) {
	q.mu.Lock()
	q.work[c.class].Done(c)
	started, overdue := q.work[c.class].Advance(c.cost.Tenant, time.Since(q.s.started))
	q.mu.Unlock()
	if len(started)+len(overdue) > 0 {
		go q.dispatch(started, overdue) // a read that fails at once would call leave recursively
	}
}

func (q *readQueue) dispatch(started, overdue []*call) {
	for _, c := range started {
		c.role.startRead(c)
	}
	q.s.shedOverdue(overdue)
}

func (s *Service) mayUseLease(c *call) bool { return s.cfg.LeaseRead != nil && c.MayUseLease() }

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
		c.Now = v.Now() + int64(max(c.ticket.Arrived.Sub(s.sm.appliedAt), 0))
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
