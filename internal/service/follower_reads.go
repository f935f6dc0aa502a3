package service

import (
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/verb"
)

// anyVerbs are the reads that any node can serve, including followers.
var anyVerbs = verb.In(verb.AnyNode)

// readersGroup is the queue group that an external NATS server uses to pick a node. An embedded
// server sees only its local node.
const readersGroup = "coordd"

// followerReader serves the any.* reads according to the rules in package policy. Unlike a leader
// without a lease, it may always reject a request, because no other node received that request.
type followerReader struct {
	s *Service
	// Maximum time since the leader's last message, and maximum wait for a barrier.
	timeout time.Duration
	queues  []chan *nats.Msg
	signal  chan struct{}

	mu      sync.Mutex
	waiting policy.Readers[*call]
}

func newFollowerReader(s *Service) *followerReader {
	return &followerReader{s: s, timeout: s.cfg.ElectionTimeoutMax, signal: make(chan struct{}, 1)}
}

// listen subscribes to the reads and passes each subscription to add.
func (r *followerReader) listen(add func(*nats.Subscription, error) error) error {
	for _, v := range anyVerbs {
		queue := make(chan *nats.Msg, pendingMessages)
		r.queues = append(r.queues, queue)
		on := []string{r.s.addPrefix(subjects.Client("*", v.Name, ""))}
		if v.Named {
			on = append(on, on[0]+".>")
		}
		for _, subject := range on {
			if err := add(r.s.conns[connReads].ChanQueueSubscribe(subject, readersGroup, queue)); err != nil {
				return err
			}
		}
	}
	return nil
}

// start serves reads until stop is called. stop rejects the reads that are still waiting.
func (r *followerReader) start() (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	for i, v := range anyVerbs {
		wg.Go(func() {
			for queue := r.queues[i]; ; {
				select {
				case msg := <-queue:
					r.handle(v, msg, len(queue))
				case <-done:
					for n := len(queue); n > 0; n-- {
						r.handle(v, <-queue, n-1)
					}
					return
				}
			}
		})
	}
	wg.Go(func() { r.run(done) })
	return func() {
		close(done)
		wg.Wait()
		r.mu.Lock()
		left, _ := r.waiting.Expire(time.Since(r.s.started), 0)
		r.mu.Unlock()
		for _, c := range left {
			r.reject(c, coorddv1.CodeNotLeader, "is shutting down")
		}
	}
}

// handle decodes, validates and queues a read without blocking.
func (r *followerReader) handle(v *verb.Spec, msg *nats.Msg, behind int) {
	s := r.s
	x, ok := s.clients.acquire(msg.Reply)
	ok = ok && !(behind > backlogThreshold && x.recordBacklog(time.Now()))
	if !ok && !s.shouldReportLimit(x) {
		return
	}
	c := s.newCall(v, msg)
	c.client = x
	if !ok {
		s.responder.reject(c, handler.Errorf(coorddv1.CodeBusy, "%s", clientLimitMessage))
		return
	}
	st := s.node.Status()
	bad := s.parseRequest(c, msg, parseSubject)
	// A node that does not know its cluster ID yet cannot validate the ID in the request.
	if bad != nil && bad.Code == coorddv1.CodeWrongCluster && st.ClusterID.IsZero() {
		s.responder.reject(c, r.errorFor(policy.ReadRecovering))
		return
	}
	if bad == nil {
		bad = r.reserve(c)
	}
	if bad != nil {
		s.responder.reject(c, bad)
		return
	}
	r.admit(c, policy.NodeState{Removed: st.Removed, Recovering: st.Recovering || st.Blank, HasLeader: st.Leader != 0,
		Silence: st.LeaderContact, Commit: st.Commit, Applied: s.sm.index.Load()})
}

// reserve counts a read as in flight. It returns an error if the read would exceed a limit.
func (r *followerReader) reserve(c *call) *coorddv1.Error {
	s := r.s
	if busy := s.checkRate(c); busy != nil {
		return busy
	}
	inFlight := s.responder.inFlight(c)
	c.counted = inFlight.Add(1) <= int64(s.cfg.Limits.Outstanding)
	if !c.counted {
		inFlight.Add(-1)
		return r.redirectError(coorddv1.CodeBusy, "has too many reads in flight")
	}
	return nil
}

func (r *followerReader) admit(c *call, state policy.NodeState) {
	s := r.s
	switch decision := policy.AdmitRead(state, c.MinIndex(), r.timeout); decision {
	case policy.ReadServe:
		if !s.node.Inspect(func(uint64) { s.executeRead(c) }) {
			r.reject(c, coorddv1.CodeBusy, "has too many reads in flight or is shutting down")
		}
	case policy.ReadWait:
		if s.mayUseLease(c) && s.cfg.LeaseRead(func(_ uint64, err error) { r.complete(c, err) }) {
			return
		}
		r.mu.Lock()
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
