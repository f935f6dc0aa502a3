package sim

import (
	"fmt"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/pkg/client/lease"
)

// shardSession models a session of the Go client, which the workers of both releases use.
type shardSession struct {
	p          *shardProcess
	id         uint64
	ttl        time.Duration
	term       lease.Term
	seq        uint64
	eventsSeen uint64
	pending    []*shardCommand // ordered by seq
	locks      []*shardLock    // requested or held
	ended      bool
	onLost     func()
}

// shardCommand is a request with a seq.
type shardCommand struct {
	shardRequest
	seq  uint64
	done func(replicated.Reply, worker.Code)
}

var shardSecret = replicated.SecretHash{1}

func (w *shardWorld) instant() lease.Instant { return lease.Instant{Mono: w.now, Wall: w.now} }

// open passes a new session to done, or nil after a timeout.
func (p *shardProcess) open(ttl time.Duration, done func(*shardSession)) {
	body := &replicated.Open{TTL: int64(ttl), Owner: p.name, Nonce: fmt.Append(nil, p.rnd.next())}
	p.request(&shardRequest{
		serve: func() func() {
			r := p.w.cluster.apply(replicated.Command{Kind: replicated.KindSessionOpen, Secret: shardSecret, Body: body})
			applied := p.w.instant()
			return func() {
				s := &shardSession{p: p, id: r.Session.ID, ttl: ttl}
				p.w.cluster.sessions[s.id] = s
				p.sessions = append(p.sessions, s)
				s.extend(applied, r.Session)
				done(s)
			}
		},
		timeout: func() { done(nil) },
	})
}

// extend measures the lease from the time of the log entry. A real client measures from its send
// time, so its lease is never longer.
func (s *shardSession) extend(applied lease.Instant, r *replicated.SessionReply) {
	s.term = lease.NewTerm(applied, s.p.w.instant(), r.Now, r.Deadline, lease.Drift)
	s.p.after(s.leaseLeft(), s.checkLease)
	s.p.after(min(s.ttl/3, s.leaseLeft()/2), s.renew)
}

func (s *shardSession) leaseLeft() time.Duration {
	left, _ := s.term.Left(s.p.w.instant())
	return left
}

func (s *shardSession) checkLease() {
	if s.leaseLeft() == 0 {
		s.expire()
	}
}

func (s *shardSession) envelope(c replicated.Command) replicated.Command {
	c.Session = s.id
	c.Secret = shardSecret
	c.EventsSeen = s.eventsSeen
	return c
}

func (s *shardSession) renew() {
	if s.ended {
		return
	}
	request := &shardRequest{timeout: s.renew}
	request.serve = func() func() {
		if s.ended {
			return func() {}
		}
		r := s.p.w.cluster.apply(s.envelope(replicated.Command{Kind: replicated.KindSessionKeepalive}))
		applied := s.p.w.instant()
		return func() {
			if r.Code != replicated.OK {
				s.expire()
			} else if !s.ended {
				s.extend(applied, r.Session)
				s.reconcile(r.Session)
			}
		}
	}
	s.p.request(request)
}

// reconcile recovers from lost events.
func (s *shardSession) reconcile(r *replicated.SessionReply) {
	s.eventsSeen = r.EventSeq
	for _, l := range slices.Clone(s.locks) {
		held := slices.IndexFunc(r.Holds, func(h replicated.Hold) bool { return h.Ticket == l.ticket })
		queued := slices.ContainsFunc(r.Waits, func(w replicated.Wait) bool {
			return w.Seq == l.ticket && w.State == replicated.TicketQueued
		})
		if held >= 0 {
			l.grant(r.Holds[held].Fence)
		} else if l.executed && !queued {
			l.revoke()
		}
	}
}

func (s *shardSession) handleEvent(e replicated.Event) {
	i := slices.IndexFunc(s.locks, func(l *shardLock) bool { return l.ticket == e.Ticket })
	switch {
	case s.ended:
	case e.Kind == replicated.EventSessionExpired:
		s.expire()
	case i < 0:
	case e.Kind == replicated.EventGranted:
		s.locks[i].grant(e.Fence)
	case e.Kind == replicated.EventLost:
		s.locks[i].revoke()
	}
}

func (s *shardSession) expire() {
	if s.ended {
		return
	}
	s.ended = true
	s.p.w.show("%v loses session %d", s.p, s.id)
	// The client's goroutines report the loss of a session and of its locks in any order.
	s.p.after(s.p.rnd.between(0, time.Millisecond), s.onLost)
	for _, l := range slices.Clone(s.locks) {
		l.lose(worker.Expired)
	}
	for _, c := range s.pending {
		if !c.finished {
			c.finished = true
			c.done(replicated.Reply{}, worker.Expired)
		}
	}
}

// finish stops the renewals, and sends a close or a last keepalive.
func (s *shardSession) finish(kind replicated.Kind, done func(worker.Code)) {
	s.ended = true
	s.p.request(&shardRequest{
		serve: func() func() {
			s.p.w.cluster.apply(s.envelope(replicated.Command{Kind: kind}))
			return func() { done(worker.OK) }
		},
		timeout: func() { done(worker.Transient) },
	})
}

// send retries a command until a response arrives or the session ends.
func (s *shardSession) send(command replicated.Command, done func(replicated.Reply, worker.Code)) *shardCommand {
	s.seq++
	c := &shardCommand{seq: s.seq, done: done}
	if s.ended {
		s.p.after(0, func() { done(replicated.Reply{}, worker.Expired) })
		return c
	}
	s.pending = slices.DeleteFunc(s.pending, func(c *shardCommand) bool { return c.finished })
	s.pending = append(s.pending, c)
	command.Seq = c.seq
	command.Ack = s.pending[0].seq
	c.serve = func() func() {
		r := s.p.w.cluster.apply(s.envelope(command))
		return func() {
			switch r.Code {
			case replicated.OK:
				done(r, worker.OK)
			case replicated.CodeSessionExpired:
				s.expire()
				done(r, worker.Expired)
			case replicated.CodeLocked:
				done(r, worker.Locked)
			case replicated.CodeNotHeld:
				done(r, worker.Transient)
			case replicated.CodeDeadlock:
				s.p.w.report.Ops["shards: deadlock rejected"]++
				done(r, worker.Failed)
			default:
				s.p.w.fail("command %v of %v returned %v, want no such rejection: %s",
					command.Kind, s.p, r.Code, r.Detail.Text)
			}
		}
	}
	s.p.request(&c.shardRequest)
	return c
}

// bounded returns a function that calls done once. After shardTimeout, done receives Transient.
func (p *shardProcess) bounded(done func(worker.Code)) func(worker.Code) {
	called := false
	once := func(code worker.Code) {
		if !called {
			called = true
			done(code)
		}
	}
	p.after(shardTimeout, func() { once(worker.Transient) })
	return once
}

// shardLock is a request for a lock, and then the lock.
type shardLock struct {
	s             *shardSession
	name          string
	ticket, fence uint64
	done          func(*shardLock, worker.Code) // nil once the request is complete or canceled
	executed      bool                          // the client knows that the cluster has the ticket
	lost, forced  bool
	lostAt        time.Duration
	onLost        func()
	call          *shardCall
}

func (s *shardSession) acquire(a worker.Acquire, done func(*shardLock, worker.Code)) *shardLock {
	body := &replicated.Acquire{Mode: replicated.Exclusive, Wait: replicated.NoWaitLimit, Metadata: a.Metadata}
	if a.Shared {
		body.Mode = replicated.Shared
	}
	if a.Try {
		body.Wait = 0
	}
	l := &shardLock{s: s, name: a.Name, done: done}
	s.locks = append(s.locks, l)
	command := replicated.Command{Kind: replicated.KindLockAcquire, Name: a.Name, Body: body}
	l.ticket = s.send(command, func(r replicated.Reply, code worker.Code) {
		l.executed = true
		if code != worker.OK && l.fence == 0 {
			l.lose(code)
		} else if code == worker.OK && r.Lock.State == replicated.StateGranted {
			l.grant(r.Lock.Fence)
		}
	}).seq
	return l
}

func (l *shardLock) complete(code worker.Code) {
	done := l.done
	l.done = nil
	done(l, code)
}

func (l *shardLock) grant(fence uint64) {
	if l.done != nil {
		l.executed = true
		l.fence = fence
		l.complete(worker.OK)
	}
}

func (l *shardLock) forget() {
	l.s.locks = slices.DeleteFunc(l.s.locks, func(other *shardLock) bool { return other == l })
}

func (l *shardLock) revoke() {
	l.forced = true
	l.lose(worker.Transient)
}

func (l *shardLock) lose(code worker.Code) {
	l.forget()
	l.lost = true
	l.lostAt = l.s.p.w.now
	if l.done != nil {
		l.complete(code)
		return
	}
	if l.call != nil {
		l.call.cancel()
	}
	if l.onLost != nil {
		l.s.p.after(l.s.p.rnd.between(0, time.Millisecond), l.onLost)
	}
}

// cancel abandons the request, and releases a grant that arrives too late.
func (l *shardLock) cancel() {
	done := l.done
	if done == nil {
		return
	}
	l.done = nil
	l.forget()
	finish := l.s.p.bounded(func(worker.Code) { done(l, worker.Transient) })
	command := replicated.Command{Kind: replicated.KindLockCancel, Name: l.name, Body: &replicated.Cancel{Ticket: l.ticket}}
	l.s.send(command, func(r replicated.Reply, code worker.Code) {
		if code == worker.OK && r.Lock.State == replicated.StateAlreadyGranted {
			l.fence = r.Lock.Fence
			l.release(finish)
		} else {
			finish(code)
		}
	})
}

// release continues in the background after a timeout.
func (l *shardLock) release(done func(worker.Code)) {
	l.s.p.w.checkRelease(l)
	l.forget()
	finish := l.s.p.bounded(done)
	command := replicated.Command{Kind: replicated.KindLockRelease, Name: l.name, Body: &replicated.Release{Fence: l.fence}}
	l.s.send(command, func(r replicated.Reply, code worker.Code) {
		if r.Code == replicated.CodeNotHeld {
			code = worker.OK
		}
		finish(code)
	})
}
