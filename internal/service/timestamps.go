package service

import (
	"errors"
	"sync"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/raft/node"
)

// Stamps and Stamped implement policy.StampCall.
func (c *call) Stamps() int { return int(max(1, c.Message.(*coorddv1.TimestampRequest).Count)) }

// Stamped answers the call.
func (c *call) Stamped(lo int64, index uint64) {
	c.Response = &coorddv1.TimestampReply{Index: index, Lo: lo, Count: uint32(c.Stamps())}
}

// stamper does what the timestamp oracle of a leadership asks for.
type stamper struct {
	r *leadership

	mu sync.Mutex
	t  policy.Stamps[*call]
}

// close ends the oracle and returns the calls that it did not answer.
func (t *stamper) close() []*call {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.t.Close()
}

// do tells the oracle something, drops the calls that shall have no answer, and goes as far as it can.
func (t *stamper) do(change func(*policy.Stamps[*call]) (silent []*call)) {
	s := t.r.s
	t.mu.Lock()
	silent := change(&t.t)
	next := t.t.Next(s.cfg.WallClock().UnixNano(), s.sm.reserved.Load())
	t.mu.Unlock()
	for _, c := range silent {
		s.answers.drop(c)
	}
	s.answers.entry(next.Given, nil)
	if next.Prove {
		s.node.SubmitRead(func(_ uint64, err error) {
			t.do(func(o *policy.Stamps[*call]) []*call { return o.Proved(err == nil && t.r.ctx.Err() == nil) })
		})
	}
	if next.Hi != 0 {
		t.propose(next.Hi)
	}
}

// propose reserves the timestamps below hi.
func (t *stamper) propose(hi int64) {
	s := t.r.s
	c := machine.Command{Kind: machine.KindTimestampWindow, Body: &machine.TimestampWindow{Hi: hi}}
	s.submit(c, func(res node.Result, err error) {
		switch {
		case errors.Is(err, machine.ErrVersion):
			t.refused(handler.NeedsUpgrade(verb.TSWindow))
		case err == nil:
			t.applied(res.Index, res.Value.(*applied))
		case policy.Refuse(err, s.node.Lease()) != policy.Silence:
			t.refused(handler.Errorf(coorddv1.CodeBusy, "the leader %s has too much under way", s.cfg.Name))
		default:
			t.refused(nil)
		}
	})
}

// applied takes what the window's entry did.
func (t *stamper) applied(index uint64, out *applied) {
	r := &out.Replies[0]
	switch r.Code {
	case machine.OK:
		t.do(func(o *policy.Stamps[*call]) []*call {
			o.Reserved(r.Stamps, index, out.reserved)
			return nil
		})
	case machine.CodeRestored, machine.CodeTimeOverflow:
		t.refused(handler.ReplyError(t.r.s.handlerNode(), verb.TSWindow, "", r))
	default: // what is reserved moved, or the clock did, between the proposal and its entry
		t.refused(handler.Errorf(coorddv1.CodeBusy, "the timestamps that are reserved, or the leader's clock, have just moved"))
	}
}

// refused tells those that wait for a window why there is none; nil: nothing.
func (t *stamper) refused(e *coorddv1.Error) {
	t.mu.Lock()
	waiting := t.t.Refused()
	t.mu.Unlock()
	t.r.s.failAll(waiting, e)
}
