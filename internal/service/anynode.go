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

// anyVerbs are the reads that one node serves, whether it leads or not.
var anyVerbs = verb.In(verb.AnyNode)

// readersGroup is the queue group in which an outside NATS picks a node. An embedded server knows of its own node alone.
const readersGroup = "coordd"

// reader answers the reads of any node by the rules of package decide. Unlike a leader in doubt it may always refuse: nobody else has
// heard the request.
type reader struct {
	s        *Service
	patience time.Duration // for the leader's messages, and for a barrier
	heard    []chan *nats.Msg
	wake     chan struct{}

	mu      sync.Mutex
	waiting policy.Readers[*call]
}

func newReader(s *Service) *reader {
	return &reader{s: s, patience: s.cfg.ElectionTimeoutMax, wake: make(chan struct{}, 1)}
}

// listen subscribes; add keeps the subscriptions.
func (r *reader) listen(add func(*nats.Subscription, error) error) error {
	for _, v := range anyVerbs {
		heard := make(chan *nats.Msg, pendingMessages)
		r.heard = append(r.heard, heard)
		on := []string{r.s.on(subjects.Client("*", v.Name, ""))}
		if v.Named {
			on = append(on, on[0]+".>")
		}
		for _, subject := range on {
			if err := add(r.s.lanes[laneReads].ChanQueueSubscribe(subject, readersGroup, heard)); err != nil {
				return err
			}
		}
	}
	return nil
}

// start takes reads in until the returned function is called, which refuses those that still wait.
func (r *reader) start() (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	for i, v := range anyVerbs {
		wg.Go(func() {
			for heard := r.heard[i]; ; {
				select {
				case msg := <-heard:
					r.handle(v, msg, len(heard))
				case <-done:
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
			r.refuse(c, coorddv1.CodeNotLeader, "is stopping")
		}
	}
}

// handle decodes, checks and queues; it never waits.
func (r *reader) handle(v *verb.Spec, msg *nats.Msg, behind int) {
	s := r.s
	x, ok := s.shares.take(msg.Reply)
	if ok = ok && !(behind > crowd && x.crowds(time.Now())); !ok && !s.refusesMore(x) {
		return
	}
	c := s.newCall(v, msg)
	c.share = x
	if !ok {
		s.answers.refuse(c, handler.Errorf(coorddv1.CodeBusy, "%s", tooMany))
		return
	}
	st := s.node.Status()
	bad := s.read(c, msg, parseSubject)
	// A node that is yet to learn which cluster it belongs to can't call another one wrong.
	if bad != nil && bad.Code == coorddv1.CodeWrongCluster && st.ClusterID.IsZero() {
		s.answers.refuse(c, r.refusal(policy.ReadRecovering))
		return
	}
	if bad == nil {
		bad = r.count(c)
	}
	if bad != nil {
		s.answers.refuse(c, bad)
		return
	}
	r.admit(c, policy.Standing{Removed: st.Removed, Recovering: st.Recovering || st.Blank, HasLeader: st.Leader != 0,
		Silence: st.LeaderContact, Commit: st.Commit, Applied: s.sm.index.Load()})
}

// count takes a read among those under way, or says which limit is against it.
func (r *reader) count(c *call) *coorddv1.Error {
	s := r.s
	if !s.rate.allow(c.Namespace) {
		s.cfg.Observer.QuotaRefused(verb.QuotaRate)
		return handler.Errorf(coorddv1.CodeBusy, "namespace %s has more requests a second than it is allowed", c.Namespace)
	}
	taken := s.answers.taken(c)
	if c.counted = taken.Add(1) <= int64(s.cfg.Limits.Outstanding); !c.counted {
		taken.Add(-1)
		return r.elsewhere(coorddv1.CodeBusy, "has too many reads under way")
	}
	return nil
}

func (r *reader) admit(c *call, standing policy.Standing) {
	s := r.s
	switch verdict := policy.AdmitRead(standing, c.MinIndex(), r.patience); verdict {
	case policy.ReadAnswer:
		if !s.node.Inspect(func(uint64) { s.look(c) }) {
			r.refuse(c, coorddv1.CodeBusy, "has too many reads under way, or is stopping")
		}
	case policy.ReadWait:
		r.mu.Lock()
		r.waiting.Put(c, time.Since(s.started))
		first := r.waiting.Len() == 1 // behind others it is seen to when they are
		r.mu.Unlock()
		if first {
			kick(r.wake)
		}
	default:
		s.answers.refuse(c, r.refusal(verdict))
	}
}

// run asks for barriers, and refuses the reads that wait too long.
func (r *reader) run(done <-chan struct{}) {
	timer := time.NewTimer(r.patience)
	defer timer.Stop()
	for armed := true; ; {
		select {
		case <-done:
			return
		case <-r.wake:
		case <-timer.C:
			armed = false
		}
		r.mu.Lock()
		late, again := r.waiting.Expire(time.Since(r.s.started), r.patience)
		begin := r.waiting.Begin()
		r.mu.Unlock()
		if begin {
			r.s.node.SubmitRead(r.barrierEnded)
		}
		if again > 0 && !armed {
			timer.Reset(again)
			armed = true
		}
		for _, c := range late {
			r.s.answers.refuse(c, r.refusal(policy.ReadLagging))
		}
	}
}

// barrierEnded must not wait. Without an error it runs on the applier goroutine.
func (r *reader) barrierEnded(_ uint64, err error) {
	r.mu.Lock()
	calls := r.waiting.End()
	more := r.waiting.Len() > 0
	r.mu.Unlock()
	if more {
		kick(r.wake)
	}
	for _, c := range calls {
		if err == nil {
			r.s.look(c)
			continue
		}
		c.failed = r.refusal(policy.ReadCutOff)
		r.s.answers.finish(c)
	}
}

func (r *reader) refuse(c *call, code, why string) { r.s.answers.refuse(c, r.elsewhere(code, why)) }

func (r *reader) refusal(verdict policy.ReadVerdict) *coorddv1.Error {
	switch verdict {
	case policy.ReadRemoved:
		return r.elsewhere(coorddv1.CodeNotLeader, "was removed from the cluster")
	case policy.ReadRecovering:
		return r.elsewhere(coorddv1.CodeNotLeader, "is recovering its log")
	case policy.ReadCutOff:
		return r.elsewhere(coorddv1.CodeNotLeader, "hears no leader")
	}
	return r.elsewhere(coorddv1.CodeBusy, fmt.Sprintf("lags: it can't catch up with a leader within %v", r.patience))
}

func (r *reader) elsewhere(code, why string) *coorddv1.Error {
	e := handler.Errorf(code, "node %s %s; ask the leader, without %q before the verb", r.s.cfg.Name, why, subjects.AnyNode)
	e.Leader = r.s.node.Status().LeaderName
	return e
}
