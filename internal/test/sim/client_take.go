package sim

import (
	"encoding/binary"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// takeRequest is a lock that a client takes together with its session, as nodes do for those who ask them over HTTP: each try may come from
// another node, which draws a secret of its own and seals it.
type takeRequest struct {
	c   *client
	cmd replicated.Command
}

// lockTake opens a session with a lock in it.
func (c *client) lockTake() {
	c.opening = true
	c.last++
	nonce := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(c.number)), uint64(c.life)<<32|c.last)
	name, a := c.newTakeRequest()
	x := &takeRequest{c, replicated.Command{Kind: replicated.KindLockTake, Namespace: namespace, Name: name,
		Body: &replicated.Take{TTL: int64(c.ttl), Owner: "taker", Nonce: nonce, Acquire: a}}}
	if !c.rnd.chance(3) {
		x.cmd.Body.(*replicated.Take).Remember = int64(c.rnd.between(time.Millisecond, 3*c.ttl))
	}
	timeout := 8 * c.ttl
	if c.w.rolling { // maybe not all members know it for long, and there are other ways to open a session
		timeout = time.Second
	}
	x.send("take", timeout, func(a *response, s *clientSession, sent lease.Instant) {
		if c.opening = false; a == nil {
			return // whatever came of it ends by itself
		}
		x.handleResponse(a, s, sent)
		for range c.rnd.intn(3) {
			c.w.after(c.rnd.between(0, 4*c.ttl), x.resendLate)
		}
	})
}

// newTakeRequest draws what is taken.
func (c *client) newTakeRequest() (name string, a replicated.Acquire) {
	name, a.Mode = lockName(c.rnd.intn(len(lockNames))), replicated.Exclusive
	switch c.rnd.intn(6) {
	case 0:
		a.Mode = replicated.Shared
	case 1:
		name, a.Mode, a.Limit, a.Count = poolNames[0], replicated.Semaphore, poolLimit, uint64(1+c.rnd.intn(poolLimit))
	case 2:
		c.proclaimed++
		name, a.Value = electionNames[0], c.value()
	}
	a.Wait = []int64{0, int64(c.rnd.between(10*time.Millisecond, 3*time.Second)), replicated.NoWaitLimit}[c.rnd.intn(3)]
	if c.rnd.chance(4) {
		a.Delay = int64(c.rnd.between(10*time.Millisecond, c.ttl/2))
	}
	if c.rnd.chance(4) {
		a.MaxHold = int64(c.rnd.between(50*time.Millisecond, 2*c.ttl))
	}
	return name, a
}

// send sends the wish until it is answered, or patience is over and then gets nil. The session that an answer tells of has the secret of the
// try that was carried out: the answer to any other one has it sealed.
func (x *takeRequest) send(what string, timeout time.Duration, then func(*response, *clientSession, lease.Instant)) {
	c, begun := x.c, x.c.w.now
	var secrets []replicated.SecretHash // by try
	var e *exchange
	e = c.request(what, 0, func() (message, bool) {
		if c.w.now-begun > timeout {
			then(nil, nil, lease.Instant{})
			return message{}, false
		}
		t, cmd := *x.cmd.Body.(*replicated.Take), x.cmd
		binary.BigEndian.PutUint64(cmd.Secret[:], c.rnd.next()|1)
		secrets = append(secrets, cmd.Secret)
		t.Sealed, cmd.Body = slices.Clone(cmd.Secret[:]), &t
		return message{cmd: cmd}, true
	}, func(a *response, sent lease.Instant) {
		if a.reply.Code != replicated.OK {
			then(a, nil, sent)
			return
		}
		s := &clientSession{c: c, id: a.reply.Session.ID, ttl: time.Duration(a.reply.Session.TTL), core: core.New(1, 0, c.w.clientDrift)}
		if s.secret = secrets[e.replied]; a.reply.Take.Repeated {
			copy(s.secret[:], a.reply.Take.Sealed)
			c.w.operated("take answered by an earlier one")
		}
		then(a, s, sent)
	})
}

// handleResponse uses the session, and the lock as soon as it is there.
func (x *takeRequest) handleResponse(a *response, s *clientSession, sent lease.Instant) {
	c, w, r := x.c, x.c.w, &a.reply
	switch {
	case r.Code == replicated.CodeLocked || r.Code == replicated.CodeLimitMismatch:
		w.operated("take refused")
		return
	case r.Code != replicated.OK:
		w.fail("client %d: what it takes is answered %s: %+v", c.number, r.Code, r.Detail)
	case r.Take.Ended:
		w.operated("told that what was taken is over")
		return
	}
	seq := s.core.Seqs.Begin()
	if c.begin(s, sent, r.Session); s.ended || c.session != s {
		return
	}
	t := s.newTicket(replicated.Command{Kind: replicated.KindLockAcquire, Namespace: namespace, Name: x.cmd.Name, Body: &x.cmd.Body.(*replicated.Take).Acquire}, []string{x.cmd.Name})
	t.Seq = seq
	s.core.Track(&t.Ticket)
	w.seen.checkResponse(s, seq, a)
	s.core.Seqs.End(seq)
	t.handleReply(r)
}

// resendLate sends the wish when it was answered long since. If it is not remembered any more there is a session that nobody wants.
func (x *takeRequest) resendLate() {
	if x.c.w.idle || x.c.down {
		return
	}
	x.send("take again", 2*x.c.ttl, func(a *response, s *clientSession, _ lease.Instant) {
		if s != nil && !a.reply.Take.Repeated {
			x.c.w.operated("take that was forgotten")
			s.closeAbandoned()
		}
	})
}
