package sim

import (
	"encoding/binary"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/lease"
)

// takeRequest acquires a lock together with a new session, as nodes do for HTTP callers. Each
// attempt may come from a different node, which generates and seals its own secret.
type takeRequest struct {
	c   *client
	cmd replicated.Command
}

// lockTake opens a session and acquires a lock in one command.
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
	if c.w.rolling { // some members may lack support for a long time; fall back to a plain open
		timeout = time.Second
	}
	x.send("lock.take", timeout, func(a *response, s *clientSession, sent lease.Instant) {
		if c.opening = false; a == nil {
			return // a session that was opened anyway will expire
		}
		x.handleResponse(a, s, sent)
		for range c.rnd.intn(3) {
			c.w.after(c.rnd.between(0, 4*c.ttl), x.resendLate)
		}
	})
}

// newTakeRequest picks a random lock and acquire options.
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

// send retries the request until it gets a response, or calls then with nil after the timeout. The
// session has the secret of the attempt that was executed. Responses to other attempts carry that
// secret in sealed form.
func (x *takeRequest) send(what string, timeout time.Duration, then func(*response, *clientSession, lease.Instant)) {
	c, begun := x.c, x.c.w.now
	var secrets []replicated.SecretHash // by attempt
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
			c.w.operated("lock.take deduplicated")
		}
		then(a, s, sent)
	})
}

// handleResponse starts using the session, and the lock once it is granted.
func (x *takeRequest) handleResponse(a *response, s *clientSession, sent lease.Instant) {
	c, w, r := x.c, x.c.w, &a.reply
	switch {
	case r.Code == replicated.CodeLocked || r.Code == replicated.CodeLimitMismatch || r.Code == replicated.CodeQuota:
		w.operated("lock.take rejected")
		return
	case r.Code != replicated.OK:
		w.fail("client %d: lock.take returned %s: %+v", c.number, r.Code, r.Detail)
	case r.Take.Ended:
		w.operated("lock.take response reports an ended hold")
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

// resendLate resends the request long after it completed. If the service no longer remembers it,
// the duplicate opens an unwanted session.
func (x *takeRequest) resendLate() {
	if x.c.w.idle || x.c.down {
		return
	}
	x.send("lock.take retry", 2*x.c.ttl, func(a *response, s *clientSession, _ lease.Instant) {
		if s != nil && !a.reply.Take.Repeated {
			x.c.w.operated("lock.take retry executed as a new request")
			s.closeAbandoned()
		}
	})
}
