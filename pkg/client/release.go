package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// releaseBackoff is the delay before a release is retried as a new command after an inconclusive
// response.
const releaseBackoff = 100 * time.Millisecond

// holdLocked adds a lock to the session's held locks. index is the log index of the response that
// granted it, or 0 for an event.
func (s *Session) holdLocked(l *Lock, index uint64) {
	s.core.AddHold(&l.hold, index, s.lease.known.Load(), s.c.clock.Now())
	l.armMaxHoldLocked()
}

// releaseGrants releases locks that have ended locally, in one batch if permitted.
func (s *Session) releaseGrants(ctx context.Context, locks ...*Lock) {
	calls := make([]*call, 0, len(locks))
	s.mu.Lock()
	for _, l := range locks {
		l.stopTimerLocked()
		s.core.Leave(&l.hold)
		l.release = s.releaseCall(l.hold.Name, l.hold.Fence, l.hold.Reentrant, l.finishRelease)
		calls = append(calls, l.release)
	}
	s.mu.Unlock()
	if len(calls) == 1 {
		s.submitInline(ctx, calls[0])
		return
	}
	s.submit(calls...)
}

// release releases a lock by its fence, retrying until the outcome is known, and then calls done.
// done receives an error if the release is rejected or its outcome cannot be determined.
func (s *Session) release(name string, fence uint64, reentrant bool, done func(error)) {
	s.submit(s.releaseCall(name, fence, reentrant, done))
}

func (s *Session) releaseCall(name string, fence uint64, reentrant bool, done func(error)) *call {
	raw := protowire.AppendVarint(protowire.AppendTag(make([]byte, 0, 11), fenceField, protowire.VarintType), fence)
	c := &call{verb: verb.LockRelease, name: name, raw: raw, done: make(chan struct{})}
	c.onDone = func() {
		switch code := codeOf(c.err); {
		case c.err == nil, sessionGone(c.err), code == coorddv1.CodeNotHeld:
			done(c.err)
		case code == "", code == coorddv1.CodeDenied, code == coorddv1.CodeBadRequest,
			code == coorddv1.CodeBadName, code == coorddv1.CodeWrongCluster:
			done(c.err)
		case reentrant:
			// A retry with a new seq could release a second reentrant level.
			done(c.err)
		default:
			// Releasing by fence is idempotent, so a retry is safe.
			s.c.clock.AfterFunc(jitter(releaseBackoff), func() { s.releaseAfter(c, fence, reentrant, done) })
		}
	}
	return c
}

// releaseAfter is like release, after the failure of a command that should have released the lock.
func (s *Session) releaseAfter(failed *call, fence uint64, reentrant bool, done func(error)) {
	s.release(failed.name, fence, reentrant, func(err error) {
		switch {
		case errors.Is(failed.err, ErrNotHeld):
			done(failed.err)
		case errors.Is(err, ErrNotHeld): // the failed command may have been executed
			done(nil)
		default:
			done(err)
		}
	})
}

// lateLossError is a loss that only the response to the release revealed.
type lateLossError struct{ error }

func (e *lateLossError) Unwrap() error { return e.error }

// finishRelease publishes the result of the holder's release. The lock was valid when the release
// began, so a lease or a MaxHold that has expired since then is no loss.
func (l *Lock) finishRelease(err error) {
	defer close(l.released)
	if err == nil {
		return
	}
	notHeld := errors.Is(err, ErrNotHeld)
	holdLeft, bounded := l.maxHoldRemaining()
	holdRevoked := notHeld && (!bounded || holdLeft > 0)
	sessionRevoked := errors.Is(err, ErrSessionExpired) && l.s.lease.remaining() > 0
	switch {
	case holdRevoked || sessionRevoked:
		l.releaseErr = &lateLossError{chain(ErrLockLost, err)}
	case !notHeld && !sessionGone(err):
		l.releaseErr = err
	}
}

// discard releases a lock that a failed call will not return. The release continues in the
// background after cancelTimeout, so that an outage does not delay the call.
func (l *Lock) discard() {
	ctx, cancel := clock.WithTimeout(context.Background(), l.s.c.clock, cancelTimeout, errCallTimeout)
	defer cancel()
	_ = l.Unlock(ctx)
}

// drop ends a lost hold, including all reentrant levels, and emits EventLost.
func (s *Session) drop(fence uint64, cause error, reason string) {
	s.mu.Lock()
	lost := s.core.Drop(fence, cause)
	for _, h := range lost {
		l := h.Owner.(*Lock)
		l.stopTimerLocked()
		// Mark the lock as lost under the mutex, because a reentrant grant may be in flight.
		l.ended.CompareAndSwap(nil, &cause)
	}
	s.mu.Unlock()
	if len(lost) == 0 {
		return
	}
	name := lost[0].Name
	// Emit the event before canceling the context, so that goroutines woken by the cancellation see
	// it.
	s.events.put(Event{Kind: EventLost, Lock: name, Fence: fence, Reason: reason})
	for _, h := range lost {
		h.Owner.(*Lock).end(cause)
	}
	s.cfg.log.Warn("lock lost", "lock", name, "fence", fence, "reason", reason)
}
