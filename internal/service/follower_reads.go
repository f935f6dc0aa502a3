package service

import (
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
)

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
	signal  chan struct{}

	mu      sync.Mutex
	waiting policy.Readers[*call]
	stopped bool
}

func newFollowerReader(s *Service) *followerReader {
	return &followerReader{s: s, timeout: s.cfg.ElectionTimeoutMax, signal: make(chan struct{}, 1)}
}

func (r *followerReader) subscriptions() (subs []*peers.Subscription) {
	for _, v := range verb.In(verb.AnyNode) {
		subs = append(subs, r.s.subscriptionsOf(v, readersGroup)...)
	}
	// Every node responds, and the client uses the first response. In a queue group, NATS could route
	// requests to stalled members.
	for _, v := range verb.In(verb.Stale) {
		subs = append(subs, r.s.subscriptionsOf(v, "")...)
	}
	return subs
}

// start serves reads until stop is called. stop rejects the reads that are still waiting.
func (r *followerReader) start() (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	in := &intake{s: r.s, role: r, queue: r.s.queues[queueOf(verb.AnyLockGet)]}
	wg.Go(func() { in.run(done) })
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

// accepts implements role. An error from a node that withholds its state could overtake the responses
// of the other members.
func (r *followerReader) accepts(v *verb.Spec, _ *nats.Msg) bool {
	return v.Scope != verb.Stale || !r.s.WithholdsReads()
}

// decode implements role.
func (r *followerReader) decode(c *call, msg *nats.Msg) *coorddv1.Error {
	bad := r.s.decode(c, msg)
	switch {
	case c.Verb.Scope == verb.AnyNode && bad.GetCode() == coorddv1.CodeWrongCluster && r.s.Cluster() == "":
		// A node that does not know its cluster ID yet cannot validate the ID in the request.
		return r.errorFor(policy.ReadRecovering)
	case bad == nil && c.Verb.Scope == verb.Stale && c.MinIndex() != 0:
		return handler.BadRequest("min_index is not supported for stale reads; use any.lock.get or any.lock.list")
	}
	return bad
}

// execute implements role.
func (r *followerReader) execute(c *call) { r.s.reads.put(c) }

// shed implements role. It does not delay the rejection, because another node may serve the read.
func (r *followerReader) shed(c *call, rejection *admit.Rejection) {
	if rejection.Delayed && c.Verb.Scope == verb.AnyNode {
		r.redirect(rejection.Err)
	}
	r.s.responder.reject(c, rejection.Err)
}

// serve executes a read on the applied state.
func (r *followerReader) serve(c *call) {
	if !r.s.node.Inspect(func(uint64) { r.s.executeRead(c) }) {
		busy := handler.Errorf(coorddv1.CodeBusy, "node %s has too many reads in flight or is shutting down", r.s.cfg.Name)
		r.shed(c, &admit.Rejection{Limit: admit.Requests, Err: busy})
	}
}

// startRead implements role.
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
	return r.redirect(handler.Errorf(code, "node %s %s", r.s.cfg.Name, reason))
}

func (r *followerReader) redirect(e *coorddv1.Error) *coorddv1.Error {
	e.Message += fmt.Sprintf("; retry on the leader by omitting %q before the verb", subjects.AnyNode)
	e.Leader = r.s.node.Status().LeaderName
	return e
}
