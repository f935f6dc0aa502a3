package service

import (
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
)

// accepts implements role.
func (r *leadership) accepts(v *verb.Spec, msg *nats.Msg) bool {
	if r.ctx.Err() != nil { // only the next leader's responses are authoritative
		return false
	}
	if string(msg.Data) == verb.AccessProbe && r.s.validReplySubject(msg.Reply) {
		_ = msg.Respond(nil) // the sender reports a missing response
		return false
	}
	if t := r.tap.Load(); t != nil {
		t.record(msg)
	}
	return !v.ForOperators() || r.s.checkUserSubject(v, msg)
}

// decode implements role.
func (r *leadership) decode(c *call, msg *nats.Msg) *coorddv1.Error {
	bad := r.s.decode(c, msg)
	if c.isKeepalive() {
		c.known = fenceset.Parse(msg.Header.Get(verb.HoldsHeader), len(c.Commands))
	}
	return bad
}

// execute implements role.
func (r *leadership) execute(c *call) {
	s := r.s
	if c.Verb.Scope == verb.Admin {
		s.wg.Go(func() { r.runAdmin(c) })
		return
	}
	s.auditRequested(c)
	switch {
	case c.Verb == verb.TSWindow:
		r.timestamps.do(func(t *policy.Stamps[*call]) []*call {
			if !t.Put(c) {
				return []*call{c}
			}
			return nil
		})
	case s.needsPreview(c.Commands):
		r.preview(c)
	case len(c.Commands) > 0:
		r.enqueue(c)
	case c.IsBatch() && !c.NeedsView():
		s.responder.finish(c) // all commands in the batch were rejected
	default:
		s.reads.put(c)
	}
}

// startRead implements role.
func (r *leadership) startRead(c *call) {
	s := r.s
	done := func(_ uint64, err error) {
		if err != nil {
			s.responder.drop(c)
			return
		}
		s.executeRead(c)
	}
	switch {
	case r.ctx.Err() != nil:
		s.responder.drop(c)
	case !s.mayUseLease(c) || !s.cfg.LeaseRead(done):
		s.node.SubmitRead(done)
	}
}

// enqueue passes a call to the batcher.
func (r *leadership) enqueue(c *call) {
	if !r.batcher.put(c) {
		r.s.responder.drop(c)
	}
}
