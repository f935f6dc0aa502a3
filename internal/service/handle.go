package service

import (
	"crypto/rand"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/machine"
)

// traceHeader is the W3C trace context as NATS writes it. NATS headers are case-sensitive, and OpenTelemetry's
// HTTP carrier writes the other one.
const (
	traceHeader     = "traceparent"
	traceHeaderHTTP = "Traceparent"
	// longestTrace keeps a header from costing more than its request.
	longestTrace = 256
)

func traceOf(msg *nats.Msg) string {
	if msg.Header == nil {
		return ""
	}
	t := msg.Header.Get(traceHeader)
	if t == "" {
		t = msg.Header.Get(traceHeaderHTTP)
	}
	if len(t) > longestTrace || ascii(t) != t {
		return ""
	}
	return t
}

func (s *Service) newCall(v *verb, msg *nats.Msg) *call {
	msg.Data = document.Normalize(msg.Data)
	c := &call{verb: v, trace: traceOf(msg), asJSON: document.IsJSON(msg.Data), arrived: time.Now()}
	if s.mayAnswer(msg.Reply) {
		c.inbox = msg.Reply
	}
	return c
}

// checkBody refuses what is too large before anything is made of it.
func (s *Service) checkBody(body []byte) *coorddv1.Error {
	if most := s.cfg.Limits.BodyBytes; len(body) > most {
		s.cfg.Observer.QuotaRefused("payload")
		return refuse(coorddv1.CodeTooLarge, "the body has %d bytes, at most %d are allowed", len(body), most)
	}
	return nil
}

// handler takes a request, behind which so many wait.
type handler func(msg *nats.Msg, behind int)

// handle returns the handler of a client's verb, for one goroutine. It decodes, checks and queues; it never waits.
func (r *leadership) handle(v *verb) handler {
	s := r.s
	return func(msg *nats.Msg, behind int) {
		var x *share
		if counted := v != batchVerb && v.kind != machine.KindSessionKeepalive; counted { // a batch may be of keepalives
			var ok bool
			if x, ok = s.shares.take(msg.Reply); !ok || behind > crowd && x.crowds(time.Now()) {
				r.refuseMore(v, msg, x)
				return
			}
		}
		c := s.newCall(v, msg)
		c.share = x
		if bad := s.read(c, msg, parseSubject); bad != nil {
			s.answers.refuse(c, bad)
			return
		}
		if v == batchVerb && !c.beat {
			var ok bool
			if c.share, ok = s.shares.take(msg.Reply); !ok {
				r.refuseMore(v, msg, c.share)
				return
			}
		}
		rate := s.rate
		if c.beat {
			rate = s.beats
		}
		if !rate.allow(c.ns) {
			s.cfg.Observer.QuotaRefused("rate")
			r.refuseBusy(c, "namespace "+c.ns+" has more requests a second than it is allowed")
			return
		}
		r.admit(c)
	}
}

// refuseMore refuses a request of a client that has its share, before anything is made of it.
func (r *leadership) refuseMore(v *verb, msg *nats.Msg, x *share) {
	if r.s.refusesMore(x) {
		c := r.s.newCall(v, msg)
		c.share = x
		r.refuseBusy(c, tooMany)
	}
}

// refusesMore counts a request that is refused, and says whether the client is told.
func (s *Service) refusesMore(x *share) bool {
	if !s.shares.tells(x, time.Now()) {
		x.release()
		return false
	}
	s.cfg.Observer.QuotaRefused("client")
	return true
}

const tooMany = "this client has too many requests under way, or sends too many a second"

// handleOperators is handle for a command of operators.
func (r *leadership) handleOperators(v *verb) handler {
	s := r.s
	return func(msg *nats.Msg, _ int) {
		c := s.newCall(v, msg)
		if bad := s.read(c, msg, parseOperators); bad != nil {
			s.answers.refuse(c, bad)
			return
		}
		r.admit(c)
	}
}

// read makes of a message what is to be done for whom; parse is for the subjects of its verb.
func (s *Service) read(c *call, msg *nats.Msg, parse func(v *verb, subject string) (ns, name string, bad *coorddv1.Error)) *coorddv1.Error {
	bad := s.checkBody(msg.Data)
	if bad == nil {
		c.ns, c.name, bad = parse(c.verb, s.off(msg.Subject))
	}
	if bad != nil {
		return bad
	}
	return s.decode(c, msg.Data)
}

// decode reads a request's body and makes of it what is to be done.
func (s *Service) decode(c *call, body []byte) *coorddv1.Error {
	v := c.verb
	if v == batchVerb {
		m, cmds, bad := decodeBatch(body, s.cfg.Limits.BatchCommands)
		if bad != nil {
			return bad
		}
		return s.fillBatch(c, m, cmds)
	}
	c.beat = v.kind == machine.KindSessionKeepalive
	m := v.request()
	if bad := document.Decode(body, m); bad != nil {
		return bad
	}
	e := envelopeOf(m)
	if bad := s.wrongCluster(e.cluster); bad != nil {
		return bad
	}
	if v == stampsVerb {
		c.request = m
		return checkStamps(m)
	}
	if v.read != nil {
		c.request = m
		return nil
	}
	if v.compose != nil {
		c.request = m
	}
	cmd, bad := v.command(&s.cfg.Limits, c.ns, c.name, m, &e)
	if bad != nil {
		return bad
	}
	if v.opens() && len(e.secret) == 0 {
		c.secret = make([]byte, minSecretBytes)
		_, _ = rand.Read(c.secret) // crypto/rand.Read never fails
		cmd.Secret = hashSecret(c.secret)
	}
	c.add(cmd)
	return nil
}

// handleStale returns the handler of a read that any node answers from what it has applied.
func (s *Service) handleStale(v *verb) nats.MsgHandler {
	return func(msg *nats.Msg) {
		x, ok := s.shares.take(msg.Reply)
		if !ok && !s.refusesMore(x) {
			return
		}
		c := s.newCall(v, msg)
		c.share = x
		if !ok {
			s.answers.refuse(c, refuse(coorddv1.CodeBusy, "%s", tooMany))
			return
		}
		if bad := s.read(c, msg, parseSubject); bad != nil {
			s.answers.refuse(c, bad)
			return
		}
		if minIndex(c.request) != 0 {
			s.answers.refuse(c, badRequest("a stale read takes no min_index: ask any.lock.get or any.lock.list"))
			return
		}
		c.age = s.leaderAge()
		if !s.node.Inspect(func(uint64) { s.look(c) }) {
			s.answers.refuse(c, refuse(coorddv1.CodeBusy, "node %s has too many reads under way, or is stopping", s.cfg.Name))
		}
	}
}

// look runs a read on the applier goroutine. Small ones are answered from the live tables; big ones take a copy
// along.
func (s *Service) look(c *call) {
	v := s.sm.machine.Live()
	c.index = v.Index()
	c.now = s.now(v.Now())
	if c.verb.anyNode && s.leadership.Load() == nil {
		// A follower learns cluster time from entries alone, and sessions run out between them too.
		c.now = v.Now() + int64(max(c.arrived.Sub(s.sm.appliedAt), 0))
	}
	if c.verb.big || c.batch != nil {
		c.view, c.past = s.sm.copies()
	} else {
		c.answer, c.failed = c.verb.read(v, s.query(c))
	}
	s.answers.read(c)
}

func (s *Service) query(c *call) readQuery {
	return readQuery{verb: c.verb.name, ns: c.ns, name: c.name, request: c.request, past: c.past, node: s, now: c.now, maxBytes: s.answerBytes()}
}
