package service

import (
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
)

// anyVerbs are the reads that any node can serve, including followers.
var anyVerbs = verb.In(verb.AnyNode, verb.Stale)

// readersGroup is the queue group that an external NATS server uses to pick a node. An embedded
// server sees only its local node.
const readersGroup = "coordd"

// followerReader serves the stale.* reads, and the any.* reads according to the rules in package
// policy. Unlike a leader without a lease, it may always reject a request, because a read has no
// effect.
type followerReader struct {
	s *Service
	// Maximum time since the leader's last message, and maximum wait for a barrier.
	timeout time.Duration
	queues  []chan *nats.Msg
	signal  chan struct{}

	mu      sync.Mutex
	waiting policy.Readers[*call]
	stopped bool
}

func newFollowerReader(s *Service) *followerReader {
	return &followerReader{s: s, timeout: s.cfg.ElectionTimeoutMax, signal: make(chan struct{}, 1)}
}

// subscriptions creates the queues of the reads.
func (r *followerReader) subscriptions() (subs []*peers.Subscription) {
	for _, v := range anyVerbs {
		queue := make(chan *nats.Msg, pendingMessages)
		r.queues = append(r.queues, queue)
		on := []string{r.s.addPrefix(subjects.Client("*", v.Name, ""))}
		if v.Named {
			on = append(on, on[0]+".>")
		}
		group := readersGroup
		if v.Scope == verb.Stale {
			// Every node responds, and the client uses the first response. In a queue group, NATS
			// could route requests to stalled members.
			group = ""
		}
		for _, subject := range on {
			subs = append(subs, &peers.Subscription{Conn: r.s.conns[connReads], Subject: subject, Group: group, Queue: queue})
		}
	}
	return subs
}

// start serves reads until stop is called. stop rejects the reads that are still waiting.
func (r *followerReader) start() (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	for i, v := range anyVerbs {
		in := intake{s: r.s, verb: v, queue: r.queues[i]}
		in.handle = func(msg *nats.Msg, behind int) { r.handle(v, msg, behind) }
		in.shed = func(msg *nats.Msg) {
			if c := r.newCall(v, msg, 0); c != nil {
				c.Namespace = r.s.namespaceOf(msg)
				r.s.responder.reject(c, r.overloaded(c))
			}
		}
		wg.Go(func() { in.run(done, func() bool { return true }) })
	}
	wg.Go(func() { r.run(done) })
	return func() {
		close(done)
		wg.Wait()
		r.mu.Lock()
		r.stopped = true
		left, _ := r.waiting.Expire(time.Since(r.s.started), 0)
		r.mu.Unlock()
		for _, c := range left {
			r.reject(c, coorddv1.CodeNotLeader, "is shutting down")
		}
	}
}

// newCall returns nil if it has dropped the message, or rejected it because of the client's limit.
func (r *followerReader) newCall(v *verb.Spec, msg *nats.Msg, behind int) *call {
	s := r.s
	if v.Scope == verb.Stale && s.WithholdsReads() {
		return nil // an error could overtake the responses of the other members
	}
	x, ok := s.clients.acquire(msg.Reply)
	ok = ok && !(behind > backlogThreshold && x.recordBacklog(time.Now()))
	if !ok && !s.shouldReportLimit(x, msg) {
		return nil
	}
	c := s.newCall(v, msg)
	c.client = x
	if !ok {
		s.responder.reject(c, handler.Errorf(coorddv1.CodeBusy, "%s", clientLimitMessage))
		return nil
	}
	return c
}

// handle decodes, validates and queues a read without blocking.
func (r *followerReader) handle(v *verb.Spec, msg *nats.Msg, behind int) {
	s := r.s
	c := r.newCall(v, msg, behind)
	if c == nil {
		return
	}
	switch bad := s.parseRequest(c, msg, parseSubject); {
	case v.Scope == verb.AnyNode && bad.GetCode() == coorddv1.CodeWrongCluster && s.Cluster() == "":
		// A node that does not know its cluster ID yet cannot validate the ID in the request.
		s.responder.reject(c, r.errorFor(policy.ReadRecovering))
	case bad != nil:
		s.responder.reject(c, bad)
	case v.Scope == verb.Stale && c.MinIndex() != 0:
		s.responder.reject(c,
			handler.BadRequest("min_index is not supported for stale reads; use any.lock.get or any.lock.list"))
	default:
		r.admit(c)
	}
}

// admit counts a read as in flight, or rejects a read that would exceed a limit.
func (r *followerReader) admit(c *call) {
	s := r.s
	if busy := s.checkRate(c); busy != nil {
		s.responder.reject(c, busy)
		return
	}
	c.classify()
	c.counted = s.responder.inFlight(c).acquire(c.tenant(), 1)
	if !c.counted || !s.responder.bytes.acquire(c, c.bodyBytes, 0) {
		s.responder.reject(c, r.overloaded(c))
		return
	}
	s.readGate.put(c, r)
}

// overloaded counts a read that exceeds the share of its namespace, and returns the error.
func (r *followerReader) overloaded(c *call) *coorddv1.Error {
	r.s.sm.namespaces.Overloaded(c.Namespace)
	return r.busy(c, "has too many reads of namespace "+c.Namespace+" in flight")
}

func (r *followerReader) busy(c *call, reason string) *coorddv1.Error {
	if c.Verb.Scope == verb.Stale {
		return handler.Errorf(coorddv1.CodeBusy, "node %s %s", r.s.cfg.Name, reason)
	}
	return r.redirectError(coorddv1.CodeBusy, reason)
}

// shedCalls implements reader.
func (r *followerReader) shedCalls(calls []*call) {
	for _, c := range calls {
		r.s.responder.reject(c, r.overloaded(c))
	}
}

// serve executes a read on the applied state.
func (r *followerReader) serve(c *call) {
	if !r.s.node.Inspect(func(uint64) { r.s.executeRead(c) }) {
		r.s.responder.reject(c, r.busy(c, "has too many reads in flight or is shutting down"))
	}
}

// startRead implements reader.
func (r *followerReader) startRead(c *call) {
	s := r.s
	if c.Verb.Scope == verb.Stale {
		c.Age = s.staleReadAge()
		r.serve(c)
		return
	}
	if s.WithholdsReads() {
		r.reject(c, coorddv1.CodeNotLeader, "has a state that differs from the majority's")
		return
	}
	st := s.node.Status()
	state := policy.NodeState{Removed: st.Removed, Recovering: st.Recovering || st.Blank, HasLeader: st.Leader != 0,
		Silence: st.LeaderContact, Commit: st.Commit, Applied: s.sm.index.Load()}
	switch decision := policy.AdmitRead(state, c.MinIndex(), r.timeout); decision {
	case policy.ReadServe:
		r.serve(c)
	case policy.ReadWait:
		if s.mayUseLease(c) && s.cfg.LeaseRead(func(_ uint64, err error) { r.complete(c, err) }) {
			return
		}
		r.mu.Lock()
		if r.stopped {
			r.mu.Unlock()
			r.reject(c, coorddv1.CodeNotLeader, "is shutting down")
			return
		}
		r.waiting.Put(c, time.Since(s.started))
		first := r.waiting.Len() == 1 // only the first waiting read needs to signal the run loop
		r.mu.Unlock()
		if first {
			notify(r.signal)
		}
	default:
		s.responder.reject(c, r.errorFor(decision))
	}
}

// run requests read barriers and rejects the reads that time out.
func (r *followerReader) run(done <-chan struct{}) {
	timer := time.NewTimer(r.timeout)
	defer timer.Stop()
	for armed := true; ; {
		select {
		case <-done:
			return
		case <-r.signal:
		case <-timer.C:
			armed = false
		}
		r.mu.Lock()
		late, recheckAfter := r.waiting.Expire(time.Since(r.s.started), r.timeout)
		begin := r.waiting.Begin()
		r.mu.Unlock()
		if begin {
			r.s.node.SubmitRead(r.barrierEnded)
		}
		if recheckAfter > 0 && !armed {
			timer.Reset(recheckAfter)
			armed = true
		}
		for _, c := range late {
			r.s.responder.reject(c, r.errorFor(policy.ReadLagging))
		}
	}
}

// barrierEnded must not block. If err is nil, it runs on the applier goroutine.
func (r *followerReader) barrierEnded(_ uint64, err error) {
	r.mu.Lock()
	calls := r.waiting.End()
	more := r.waiting.Len() > 0
	r.mu.Unlock()
	if more {
		notify(r.signal)
	}
	for _, c := range calls {
		r.complete(c, err)
	}
}

// complete serves a read whose index is applied, or rejects the read if err is not nil.
func (r *followerReader) complete(c *call, err error) {
	if err == nil {
		r.s.executeRead(c)
		return
	}
	c.failed = r.errorFor(policy.ReadCutOff)
	r.s.responder.finish(c)
}

func (r *followerReader) reject(c *call, code, reason string) {
	r.s.responder.reject(c, r.redirectError(code, reason))
}

func (r *followerReader) errorFor(decision policy.ReadDecision) *coorddv1.Error {
	switch decision {
	case policy.ReadRemoved:
		return r.redirectError(coorddv1.CodeNotLeader, "was removed from the cluster")
	case policy.ReadRecovering:
		return r.redirectError(coorddv1.CodeNotLeader, "is recovering its log")
	case policy.ReadCutOff:
		return r.redirectError(coorddv1.CodeNotLeader, "has no contact with a leader")
	}
	return r.redirectError(coorddv1.CodeBusy,
		fmt.Sprintf("is lagging and could not catch up with the leader within %v", r.timeout))
}

func (r *followerReader) redirectError(code, reason string) *coorddv1.Error {
	e := handler.Errorf(code, "node %s %s; retry on the leader by omitting %q before the verb",
		r.s.cfg.Name, reason, subjects.AnyNode)
	e.Leader = r.s.node.Status().LeaderName
	return e
}
