package sim

import (
	"encoding/binary"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// clientSession is the client side of a session. Its state and rules come from the product code.
type clientSession struct {
	c      *client
	id     uint64
	secret replicated.SecretHash
	ttl    time.Duration
	lease  core.Lease
	core   core.Core
	ended  bool
	open   int // commands in flight
	// reservations are numbers of gapless sequences. The onEnd callbacks run when the session ends.
	reservations    []*reservation
	onEnd           []func()
	keepaliveSentAt time.Duration // monotonic send time of the latest completed keepalive
	beats           int           // generation of the current renewal timer
	renewing        bool
	again           bool // another renewal was requested in the meantime
}

// open opens a session, retrying as needed.
func (c *client) open() {
	if c.session != nil || c.opening || c.down {
		return
	}
	if c.w.useLockTake && c.holder == nil && !c.w.idle && c.rnd.chance(2) && (!c.w.rolling || c.w.faulty && c.rnd.chance(8)) {
		c.lockTake()
		return
	}
	c.opening = true
	var secret replicated.SecretHash
	binary.BigEndian.PutUint64(secret[:], c.rnd.next()|1)
	c.last++
	nonce := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(c.number)), uint64(c.life)<<32|c.last)
	cmd := replicated.Command{Kind: replicated.KindSessionOpen, Namespace: namespace, Secret: secret,
		Body: &replicated.Open{TTL: int64(c.ttl), Owner: "client", Nonce: nonce}}
	begun := c.w.now
	c.request("open", 0, func() (message, bool) {
		if c.w.now-begun > 8*c.ttl {
			c.opening = false // a session that was opened anyway will expire
			return message{}, false
		}
		return message{cmd: cmd}, true
	}, func(a *response, sent lease.Instant) {
		c.opening = false
		r := a.reply.Session
		if a.reply.Code != replicated.OK {
			return
		}
		s := &clientSession{c: c, id: r.ID, secret: secret, ttl: time.Duration(r.TTL), core: core.New(1, 0, c.w.clientDrift)}
		c.begin(s, sent, r)
	})
}

// begin starts using a session that was opened or resumed.
func (c *client) begin(s *clientSession, sent lease.Instant, r *replicated.SessionReply) {
	c.w.seen.checkNotification(s, r)
	if s.renew(sent, r); s.remaining() <= 0 {
		s.closeAbandoned() // the response arrived after the session expired
		return
	}
	c.session = s
	s.plan()
}

// renew extends the session's lease from a response.
func (s *clientSession) renew(sent lease.Instant, r *replicated.SessionReply) {
	s.lease = s.lease.Renewed(sent, s.c.instant(), r.Now, r.Deadline, s.c.w.clientDrift)
}

// remainingAt returns the session's guaranteed remaining lifetime at virtual time t, by the
// client's clocks.
func (s *clientSession) remainingAt(t time.Duration) time.Duration {
	if s.ended {
		return 0
	}
	return s.lease.Left(s.c.instantAt(t))
}

// remaining checks the clock, as the real client does on each use. A lease that has expired stays
// lost.
func (s *clientSession) remaining() time.Duration {
	left := s.remainingAt(s.c.w.now)
	if left <= 0 && s.lease.Lost == nil {
		s.lease = s.lease.Lose(s.c.instant())
	}
	return left
}

// alive reports whether the session is usable. It ends the session if the local clock shows that it
// has expired.
func (s *clientSession) alive() bool {
	if s.ended {
		return false
	}
	if s.remaining() > 0 {
		return true
	}
	s.c.w.operated("session lost by the local clock")
	s.end(false)
	return false
}

// end ends the session locally. gone is true if the service has ended it too.
func (s *clientSession) end(gone bool) {
	if s.ended {
		return
	}
	s.forget()
	if s.c.session == s {
		s.c.session = nil
	}
	if !gone {
		s.closeAbandoned()
	}
}

// forget drops all client state of the session.
func (s *clientSession) forget() {
	s.ended = true
	s.core.End(core.ErrLost)
	s.reservations = nil
	for _, f := range s.onEnd {
		f()
	}
	s.onEnd = nil
}

// closeAbandoned closes a session that the client will not use again, on a best-effort basis.
func (s *clientSession) closeAbandoned() {
	s.ended = true
	begun := s.c.w.now
	s.c.request("close an abandoned session", 0, func() (message, bool) {
		return message{cmd: s.command(replicated.KindSessionClose, "", 0)}, s.c.w.now-begun < 2*s.ttl
	}, func(*response, lease.Instant) {})
}

// close closes the session, which releases all its holds.
func (s *clientSession) close() {
	s.end(true)
	s.c.request("close", 0, func() (message, bool) {
		return message{cmd: s.command(replicated.KindSessionClose, "", 0)}, true
	}, func(a *response, _ lease.Instant) {})
}

// command builds a command without a body from the current session state.
func (s *clientSession) command(k replicated.Kind, name string, seq uint64) replicated.Command {
	return s.enveloped(replicated.Command{Kind: k, Namespace: namespace, Name: name}, seq)
}

// enveloped fills in the session fields of cmd from the current session state.
func (s *clientSession) enveloped(cmd replicated.Command, seq uint64) replicated.Command {
	cmd.Session, cmd.Secret, cmd.Generation, cmd.Seq, cmd.Ack, cmd.EventsSeen = s.id, s.secret, s.core.Generation, seq, s.core.Seqs.Floor(), s.core.EventsSeen
	return cmd
}

// plan schedules the next renewal.
func (s *clientSession) plan() {
	s.beats++
	beat := s.beats
	interval := s.core.Interval(s.ttl)
	if s.c.holder != nil { // as in the Go client, a slow response shortens the interval
		interval = max(0, s.lease.Sent.Mono+core.RenewAfter(s.ttl, 0)-s.c.instant().Mono)
	}
	s.c.later(interval, func() {
		if beat == s.beats {
			s.keepalive()
		}
	})
}

// keepalive renews the session, retrying until it gets a response or the session ends. It never
// renews a session that has expired by the local clock.
func (s *clientSession) keepalive() {
	if s.ended || s.renewing {
		s.again = true
		return
	}
	s.renewing, s.again = true, false
	before := s.core.Holds()
	x := s.c.request("keepalive", core.RenewalTimeout(s.ttl), func() (message, bool) {
		if !s.alive() {
			return message{}, false
		}
		return message{cmd: s.command(replicated.KindSessionKeepalive, "", 0), known: s.core.KnownHolds()}, true
	}, func(a *response, sent lease.Instant) {
		s.renewing = false
		defer func() { s.c.misled = s.c.misled && sent.Mono <= s.c.wokeAt }()
		if s.ended {
			return
		}
		if s.gone(&a.reply) {
			return
		}
		r := a.reply.Session
		if a.reply.Code != replicated.OK {
			s.c.w.fail("client %d: keepalive returned %s", s.c.number, a.reply.Code)
		}
		s.c.w.seen.checkNotification(s, r)
		if r.Unlisted {
			s.c.w.seen.checkUnlisted(s, before, a)
		}
		if s.renew(sent, r); !s.alive() {
			return
		}
		n := s.core.Reconcile(sessionReply(&a.reply), sent, s.c.instant())
		s.follow(&n)
		s.keepaliveSentAt = sent.Mono
		if s.again {
			s.keepalive()
			return
		}
		s.plan()
	})
	x.renews = s
}

// gone ends the session, and returns true, if the reply shows that the service has ended it.
func (s *clientSession) gone(r *replicated.Reply) bool {
	if r.Code != replicated.CodeSessionExpired && r.Code != replicated.CodeSessionUnknown {
		return false
	}
	if r.Code == replicated.CodeSessionUnknown {
		s.c.w.fail("client %d: session %d is unknown", s.c.number, s.id)
	}
	s.c.w.operated("session expired")
	s.end(true)
	return true
}

// execute runs a command exactly once, retrying as needed.
func (s *clientSession) execute(what string, cmd replicated.Command, then func(*replicated.Reply)) uint64 {
	seq := s.core.Seqs.Begin()
	s.open++
	s.c.request(what, 0, func() (message, bool) {
		if !s.alive() {
			return message{}, false
		}
		return message{cmd: s.enveloped(cmd, seq)}, true
	}, func(a *response, _ lease.Instant) {
		if s.ended || s.gone(&a.reply) {
			return
		}
		s.c.w.seen.checkResponse(s, seq, a)
		s.core.Seqs.End(seq)
		s.open--
		then(&a.reply)
	})
	return seq
}

// resume takes over the session of another process, using that session's ID and secret.
func (c *client) resume(of *clientSession) {
	if c.session != nil || c.opening || c.down {
		return
	}
	c.opening = true
	c.last++
	nonce := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(c.number)), uint64(c.life)<<32|c.last|1<<31)
	begun := c.w.now
	c.request("resume", 0, func() (message, bool) {
		if c.w.now-begun > 2*of.ttl {
			c.opening = false
			return message{}, false
		}
		return message{cmd: replicated.Command{Kind: replicated.KindSessionResume, Namespace: namespace, Session: of.id, Secret: of.secret,
			Body: &replicated.Resume{Nonce: nonce}}}, true
	}, func(a *response, sent lease.Instant) {
		c.opening = false
		r := a.reply.Session
		if a.reply.Code != replicated.OK {
			c.w.operated("resume of a session that has ended")
			return
		}
		s := &clientSession{c: c, id: of.id, secret: of.secret, ttl: time.Duration(r.TTL), core: core.New(r.HighestSeq+1, r.Generation, c.w.clientDrift)}
		s.core.EventsSeen = r.EventSeq
		c.begin(s, sent, r)
		if s.ended || c.session != s {
			return
		}
		c.w.operated("session taken over")
		holds, waits := core.Resumed(sessionReply(&a.reply))
		for i, h := range holds {
			again := i > 0 && holds[i-1] == h
			s.hold(&hold{Hold: core.Hold{Grant: core.Grant{Name: h.Name, Fence: h.Fence, Until: h.Until}}, s: s, ticket: h.Ticket, mode: replicated.Mode(h.Mode)}, a.index, again)
			if !again {
				c.w.operated("hold taken over")
			}
		}
		for _, w := range waits {
			t := &ticket{s: s, handled: w.State, Ticket: w}
			t.Owner = t
			s.cancel(t)
		}
	})
}
