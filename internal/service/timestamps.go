package service

import (
	"errors"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft/node"
)

// Stamps implements policy.StampCall.
func (c *call) Stamps() int { return int(max(1, c.Message.(*coorddv1.TimestampRequest).Count)) }

// Stamped implements policy.StampCall by setting the call's response.
func (c *call) Stamped(lo int64, index uint64) {
	c.Response = &coorddv1.TimestampReply{Index: index, Lo: lo, Count: uint32(c.Stamps())}
}

// timestampOracle executes the decisions of policy.Stamps during one leadership.
type timestampOracle struct {
	r *leadership

	mu     sync.Mutex
	policy policy.Stamps[*call]
	paused bool // a timer will call resume
}

// close stops the oracle and returns the pending calls.
func (t *timestampOracle) close() []*call {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.policy.Close()
}

// do applies a change to the oracle, drops the calls that the change returns, and performs the next
// step.
func (t *timestampOracle) do(change func(*policy.Stamps[*call]) (silent []*call)) {
	s := t.r.s
	t.mu.Lock()
	silent := change(&t.policy)
	next := t.policy.Next(time.Since(s.started), s.cfg.WallClock().UnixNano(), s.sm.reserved.Load())
	if next.RetryAfter > 0 && !t.paused {
		t.paused = true
		time.AfterFunc(next.RetryAfter, t.resume)
	}
	t.mu.Unlock()
	for _, c := range silent {
		s.responder.drop(c)
	}
	s.responder.entry(next.Assigned, nil)
	if next.Confirm {
		s.node.SubmitRead(func(_ uint64, err error) {
			t.do(func(o *policy.Stamps[*call]) []*call { return o.Confirmed(err == nil && t.r.ctx.Err() == nil) })
		})
	}
	if next.Hi != 0 {
		t.propose(next.Hi)
	}
}

func (t *timestampOracle) resume() {
	t.do(func(*policy.Stamps[*call]) []*call {
		t.paused = false
		return nil
	})
}

// propose reserves the timestamps below hi.
func (t *timestampOracle) propose(hi int64) {
	s := t.r.s
	c := machine.Command{Kind: machine.KindTimestampWindow, Body: &machine.TimestampWindow{Hi: hi}}
	s.submit(c, func(res node.Result, err error) {
		switch {
		case errors.Is(err, machine.ErrVersion):
			t.reject(t.r.upgradeError(verb.TSWindow))
		case err == nil:
			t.applied(res.Index, res.Value.(*applied))
		default:
			t.reject(t.r.proposalError(err))
		}
	})
}

// applied handles the result of a window reservation.
func (t *timestampOracle) applied(index uint64, out *applied) {
	r := &out.Replies[0]
	switch r.Code {
	case machine.OK:
		t.do(func(o *policy.Stamps[*call]) []*call {
			o.Reserved(r.Stamps, index, out.reserved)
			return nil
		})
	case machine.CodeRestored, machine.CodeTimeOverflow:
		t.reject(handler.ReplyError(t.r.s.handlerNode(), verb.TSWindow, "", r))
	default: // the reserved limit or the clock changed before the proposal was applied
		t.reject(handler.Errorf(coorddv1.CodeBusy,
			"the reserved timestamps or the leader's clock just changed; retry the request"))
	}
}

// reject fails the calls waiting for a window with e, or drops them if e is nil.
func (t *timestampOracle) reject(e *coorddv1.Error) {
	t.mu.Lock()
	waiting := t.policy.Rejected()
	t.mu.Unlock()
	t.r.s.failAll(waiting, e)
}
