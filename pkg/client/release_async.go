package client

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// releaseDelay is how long an asynchronous release waits for a request to share a message with.
	releaseDelay = time.Millisecond
	// maxDeferred is the number of asynchronous releases that are sent without further delay. That
	// many releases use less than half of batchBytes.
	maxDeferred = 64
)

// UnlockAsync cancels the lock's context and returns without waiting for the release. The release
// shares a message and a log entry with the session's next command, or is sent alone after one
// millisecond. The client retries it like any other release.
//
// The cluster executes the release before any later acquire of the same lock through this
// [Client], in any of its sessions, unless the release is rejected or its session expires first.
// Other clients, and reads such as [Client.LockInfo], may still find the lock held.
//
// [Session.Close] and [Client.Close] complete pending releases. If the program exits without
// Close, the lock may stay held until its session expires.
//
// A failed release is logged. To get the result, call [Lock.Unlock] afterward, which sends the
// release immediately and waits for it. UnlockAsync is idempotent and may be called on a lost lock.
// On a reentrant lock it releases one level, like Unlock.
func (l *Lock) UnlockAsync() {
	if l.isFake() {
		l.end(ErrReleased)
		return
	}
	_ = l.Valid() // detects an expired lease or MaxHold
	s := l.s
	c, deferred := s.beginAsyncRelease(l)
	if c != nil && !deferred {
		s.submitInline(l.ctx, c) // the context has ended, so this does not wait for the response
	}
}

// beginAsyncRelease ends l and returns its release, or nil if none is needed. The caller must submit
// a release that was not deferred.
func (s *Session) beginAsyncRelease(l *Lock) (c *call, deferred bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &asyncRelease{s: s, lock: l, owner: l.ended.CompareAndSwap(nil, &errReleased)}
	if r.owner {
		l.stopTimerLocked()
		s.core.Leave(&l.hold)
	} else if !l.claimAcknowledgment() {
		return nil, false
	}
	// An acknowledgment is never retried as a new command, as in awaitRelease.
	r.call = s.releaseCall(l.hold.Name, l.hold.Fence, l.hold.Reentrant || !r.owner, r.handleResult)
	if r.owner {
		l.release = r.call
	}
	if s.unconfirmed == nil {
		s.unconfirmed = make(map[*asyncRelease]struct{})
	}
	s.unconfirmed[r] = struct{}{}
	s.c.releases.add(r)
	// Cancel the context after add, so that a goroutine that wakes up and acquires the lock is
	// ordered, and before the mutex is released, so that the release cannot be sent earlier.
	l.end(ErrReleased)

	// A test clock advances only on demand, so the timer might never fire.
	if s.err != nil || !clock.IsRealTime(s.c.clock) {
		return r.call, false
	}
	s.deferred = append(s.deferred, r.call)
	switch n := len(s.deferred); {
	case n >= maxDeferred:
		s.flushDeferredLocked()
	case n > 1: // the timer is running
	case s.deferTimer == nil:
		s.deferTimer = s.c.clock.AfterFunc(releaseDelay, s.flushDeferred)
	default:
		s.deferTimer.Reset(releaseDelay)
	}
	return r.call, true
}

// errReleased is an addressable ErrReleased for Lock.ended.
var errReleased = ErrReleased

// drainDeferredLocked appends the deferred releases to calls. The caller must send or fail them.
func (s *Session) drainDeferredLocked(calls []*call) []*call {
	if len(s.deferred) == 0 {
		return calls
	}
	s.deferTimer.Stop()
	calls = append(calls, s.deferred...)
	clear(s.deferred)
	s.deferred = s.deferred[:0]
	return calls
}

// flushDeferred sends the deferred releases, and any acquire that is no longer blocked.
func (s *Session) flushDeferred() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushDeferredLocked()
}

func (s *Session) flushDeferredLocked() {
	s.queue = s.drainDeferredLocked(s.queue)
	s.startSenderLocked()
}

// finishReleases completes the session's unconfirmed releases with the result of session.close,
// which releases their locks.
func (s *Session) finishReleases(err error) {
	s.mu.Lock()
	unconfirmed := s.unconfirmed
	s.unconfirmed = nil
	s.closeReleases = false
	s.mu.Unlock()
	for r := range unconfirmed {
		r.finish(err)
	}
}

// asyncRelease is a release from UnlockAsync whose outcome is not known yet. Each lock has at most
// one, so the locks held at the start of an outage bound their number.
type asyncRelease struct {
	s     *Session
	lock  *Lock
	call  *call // the first command; an inconclusive response causes further ones
	owner bool  // false if the release only acknowledges the loss of the lock

	// Guarded by releaseOrder.mu.
	number  uint64
	blocked []*Session // other sessions with an acquire that waits for this release
}

// handleResult completes the release, unless Close interrupted it and therefore completes it.
func (r *asyncRelease) handleResult(err error) {
	s := r.s
	s.mu.Lock()
	_, pending := s.unconfirmed[r]
	if !pending || err != nil && s.closeReleases {
		s.mu.Unlock()
		return
	}
	delete(s.unconfirmed, r)
	alive := s.err == nil
	s.mu.Unlock()
	if err != nil && alive && r.owner {
		s.cfg.log.Warn("failed to release lock", "lock", r.lock.Name(), "fence", r.lock.Fence(), "error", err)
	}
	r.finish(err)
}

// finish publishes the result and unblocks the acquires of other sessions. The release's own
// session checks its queue after every response.
func (r *asyncRelease) finish(err error) {
	blocked := r.s.c.releases.remove(r)
	if r.owner {
		r.lock.finishRelease(err)
	}
	for _, s := range blocked {
		s.mu.Lock()
		s.startSenderLocked()
		s.mu.Unlock()
	}
}

// releaseOrder keeps a client's acquires behind its earlier asynchronous releases. Messages can
// overtake each other, so an acquire is sent either after the release is confirmed, or behind the
// release in one batch, which the cluster executes in order.
type releaseOrder struct {
	count atomic.Int64 // lets acquires skip the mutex while no release is pending

	mu      sync.Mutex // acquired after a session's mutex
	last    uint64     // number of the latest release
	pending map[lockKey][]*asyncRelease
}

type lockKey struct{ namespace, name string }

func (r *asyncRelease) key() lockKey { return lockKey{r.s.cfg.namespace, r.lock.hold.Name} }

func (o *releaseOrder) add(r *asyncRelease) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.pending == nil {
		o.pending = make(map[lockKey][]*asyncRelease)
	}
	o.last++
	r.number = o.last
	o.pending[r.key()] = append(o.pending[r.key()], r)
	o.count.Add(1)
}

// remove forgets a finished release and returns the sessions that it blocked.
func (o *releaseOrder) remove(r *asyncRelease) []*Session {
	o.mu.Lock()
	defer o.mu.Unlock()
	if list := o.pending[r.key()]; len(list) == 1 {
		delete(o.pending, r.key())
	} else {
		i := slices.Index(list, r)
		o.pending[r.key()] = slices.Delete(list, i, i+1)
	}
	o.count.Add(-1)
	return r.blocked
}

// eachLocked calls f for the pending releases, up to the given number, of the locks that t requests.
// It stops and returns false when f returns false.
func (o *releaseOrder) eachLocked(t *ticket, upTo uint64, f func(*asyncRelease) bool) bool {
	names := t.Names
	if names == nil {
		names = []string{t.Name}
	}
	for _, name := range names {
		for _, r := range o.pending[lockKey{t.s.cfg.namespace, name}] {
			if r.number > upTo {
				break
			}
			if !f(r) {
				return false
			}
		}
	}
	return true
}

// orderAcquire orders a new acquire behind the pending releases of its locks. Releases in other
// sessions cannot share its message, so orderAcquire sends them immediately.
func (o *releaseOrder) orderAcquire(c *call) {
	t := c.ticket
	if o.count.Load() == 0 || t.NoHold {
		return
	}
	var others []*Session
	o.mu.Lock()
	o.eachLocked(t, o.last, func(r *asyncRelease) bool {
		c.afterRelease = o.last
		if r.s != t.s {
			others = append(others, r.s)
		}
		return true
	})
	o.mu.Unlock()
	for _, s := range others {
		s.flushDeferred()
	}
}

// blockedLocked reports whether c must wait for a release that is neither finished nor selected
// for the message that the session is assembling.
func (s *Session) blockedLocked(c *call) bool {
	if c.afterRelease == 0 {
		return false
	}
	o := &s.c.releases
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.eachLocked(c.ticket, c.afterRelease, func(r *asyncRelease) bool {
		if r.s != s {
			if !slices.Contains(r.blocked, s) {
				r.blocked = append(r.blocked, s)
			}
			return false
		}
		// A rejected release needs a new sequence number. Waiting for it would deadlock if c, from
		// a rejected batch, keeps the window closed.
		return r.call.selected || c.seq != 0 && r.call.isDone() && !s.core.Seqs.Open()
	})
}
