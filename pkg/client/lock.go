package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	terms "github.com/coordd/coordd/pkg/client/lease"
)

// Lock is a held lock. It is valid from the grant until [Lock.Unlock] is called, its session ends,
// its [MaxHold] expires or an operator force-releases it. The cause of [Lock.Context] reports
// which. Acquiring the same name again returns a new Lock with a new fencing token.
//
// The zero Lock is an exclusive [FakeLock] without a name or a fencing token.
type Lock struct {
	s     *Session     // nil in a fake
	hold  session.Hold // guarded by the session's mutex, except for the name and fence
	mode  Mode
	outer []*session.Hold // outer locks held when this lock was acquired
	set   *LockSet        // nil unless acquired by LockAll

	ctx              heldContext
	cancel           context.CancelCauseFunc
	bound            boundContexts
	limit            atomic.Pointer[terms.Term] // MaxHold deadline on the client's clock, or nil
	ended            atomic.Pointer[error]      // why the lock was released or lost; set once
	lossAcknowledged atomic.Bool                // the client has acknowledged a forced release
	unconfirmed      atomic.Bool                // BeginJob has not yet returned the lock to its caller
	released         chan struct{}              // closed when the release has completed or failed

	// Guarded by the session's mutex.
	timer      clock.Timer // fires at limit, if any
	release    *call
	releaseErr error
	handedOver bool // HandOver was called on this level or on a nested one

	fakeOnce sync.Once
}

func newLock(s *Session, g session.Grant, ctx context.Context, outer []*session.Hold) *Lock {
	l := &Lock{s: s, hold: session.Hold{Grant: g}, mode: Exclusive, outer: outer, released: make(chan struct{})}
	l.hold.Owner = l
	l.ctx, l.cancel = newHeldContext(ctx, l)
	return l
}

// armMaxHoldLocked arms the timer that ends the lock, if the lock has a MaxHold deadline.
func (l *Lock) armMaxHoldLocked() {
	left, bounded := session.MaxHoldLeft(l.hold.Term, l.s.c.clock.Now())
	if !bounded {
		return
	}
	l.limit.Store(l.hold.Term)
	if l.timer == nil {
		l.timer = l.s.c.clock.AfterFunc(left, func() { _ = l.Valid() })
	} else {
		l.timer.Reset(left)
	}
}

func (l *Lock) stopTimerLocked() {
	if l.timer != nil {
		l.timer.Stop()
	}
}

// Name returns the lock's name.
func (l *Lock) Name() string { return l.hold.Name }

// Fence returns the fencing token, which is greater than the token of every earlier hold on any
// lock in the cluster.
func (l *Lock) Fence() uint64 { return l.hold.Fence }

// Mode returns the mode in which the lock is held. Mode and Fence implement [fence.Hold].
func (l *Lock) Mode() Mode { return cmp.Or(l.mode, Exclusive) }

// Context returns a context that is canceled before another holder can acquire the lock. It
// inherits the values, but not the deadline or cancellation, of the context used to acquire the
// lock. context.Cause returns [ErrReleased], [ErrLockLost], [ErrForced] or [ErrSessionExpired].
func (l *Lock) Context() context.Context {
	l.isFake()
	return l.ctx
}

// Valid returns nil while the lock is guaranteed to be held, and otherwise the cause of
// [Lock.Context]. It checks the local clock and state, and sends no request. Once Valid returns an
// error, all later calls also return an error.
func (l *Lock) Valid() error {
	if e := l.ended.Load(); e != nil {
		return *e
	}
	if l.isFake() {
		return nil
	}
	if err := l.s.Err(); err != nil {
		l.endWithSession(err)
		return *l.ended.Load()
	}
	if left, bounded := l.maxHoldRemaining(); bounded && left == 0 {
		l.s.drop(l.hold.Fence, ErrLockLost, "maximum hold time exceeded")
		l.end(ErrLockLost)
		return *l.ended.Load()
	}
	return nil
}

// maxHoldRemaining returns the time left until the MaxHold deadline, and whether the lock has such
// a deadline.
func (l *Lock) maxHoldRemaining() (left time.Duration, bounded bool) {
	limit := l.limit.Load()
	if limit == nil {
		return 0, false
	}
	return session.MaxHoldLeft(limit, l.s.c.clock.Now())
}

// Remaining returns how long the lock is guaranteed to be held without another session renewal. It
// returns 0 after the lock is released or lost.
func (l *Lock) Remaining() time.Duration {
	if l.Valid() != nil {
		return 0
	}
	if l.isFake() {
		return defaultTTL
	}
	left := l.s.Remaining()
	if holdLeft, bounded := l.maxHoldRemaining(); bounded {
		left = min(left, holdLeft)
	}
	return left
}

// end marks the lock as no longer held, and reports whether this call was the first to do so.
func (l *Lock) end(reason error) bool { return l.endWith(&reason) }

func (l *Lock) endWith(reason *error) bool {
	first := l.ended.CompareAndSwap(nil, reason)
	l.bound.cancel(*l.ended.Load())
	l.cancel(*l.ended.Load())
	if l.set != nil {
		l.set.end(*l.ended.Load())
	}
	return first
}

// errReleasedByClose is the cause of a lock that Close released. Callers compare that cause with
// ErrReleased, so only its address in Lock.ended distinguishes it from the holder's own release.
var errReleasedByClose = ErrReleased

// endWithSession is like end, given the reason that the session ended.
func (l *Lock) endWithSession(reason error) bool {
	if errors.Is(reason, ErrClosed) {
		return l.endWith(&errReleasedByClose)
	}
	return l.end(ErrSessionExpired)
}

// loss returns why the lock ended before its holder released it, or nil. releaseErr is the result
// of the holder's release.
func (l *Lock) loss(releaseErr error) error {
	if late, ok := errors.AsType[*lateLossError](releaseErr); ok {
		return late
	}
	switch cause := l.Valid(); {
	case l.ended.Load() == &errReleasedByClose:
		return chain(ErrLockLost, l.s.Err())
	case errors.Is(cause, ErrReleased):
		return nil
	case errors.Is(cause, ErrSessionExpired):
		return l.s.c.conn.explainDisconnect(cause)
	default:
		return cause
	}
}

// Verify confirms with a linearizable read that the lock is held. A nil result means that the lock
// was held at some point during the call and is still valid by the local clock. If the lock turns
// out to be lost, Verify cancels its context. If Close released the lock, the error matches
// [ErrLockLost] and [ErrClosed] as well as [ErrReleased].
func (l *Lock) Verify(ctx context.Context) error {
	if err := l.Valid(); err != nil {
		if l.ended.Load() == &errReleasedByClose {
			err = chain(err, l.loss(nil))
		}
		return fmt.Errorf("failed to verify lock %q: %w", l.hold.Name, err)
	}
	if l.isFake() {
		return nil
	}
	var rep coorddv1.LockGetReply
	req := &coorddv1.LockGetRequest{Cluster: l.s.c.clusterID(), Fence: l.hold.Fence}
	if _, err := l.s.c.request(ctx, l.s.cfg, verb.LockGet, l.hold.Name, req, &rep); err != nil {
		return fmt.Errorf("failed to verify lock %q: %w", l.hold.Name, err)
	}
	held := rep.GetLock().GetState() == coorddv1.Lock_HELD && slices.ContainsFunc(rep.GetLock().GetHolders(),
		func(h *coorddv1.Holder) bool {
			return h.GetFence() == l.hold.Fence && h.GetSession() == l.s.id && !h.GetDelayed()
		})
	if !held && l.Valid() == nil {
		l.s.drop(l.hold.Fence, ErrLockLost, "")
	}
	if err := l.Valid(); err != nil {
		return fmt.Errorf("failed to verify lock %q: %w", l.hold.Name, err)
	}
	return nil
}

// Unlock cancels the lock's context and then releases the lock. The caller no longer holds the
// lock, whatever Unlock returns; the client retries the release until it is confirmed, in the
// background if necessary.
//
// If the lock was already lost, the error matches the cause of its context. If only the release
// reveals the loss, the error matches [ErrLockLost]. If the release is not yet confirmed, the error
// matches [ErrOutcomeUnknown]. Unlock is idempotent: further calls report the result of the same
// release.
func (l *Lock) Unlock(ctx context.Context) error {
	if l.isFake() {
		return releaseFake(l)
	}
	began := l.s.c.clock.Now()
	if l.Valid() == nil && l.end(ErrReleased) {
		l.s.releaseGrants(ctx, l)
	}
	defer l.s.awaitHoldReports(ctx, l)
	return l.awaitRelease(ctx, began)
}

// awaitRelease returns the result of releasing a lock that has ended locally. It waits for at most
// the client timeout, measured from began.
func (l *Lock) awaitRelease(ctx context.Context, began instant) error {
	if cause := *l.ended.Load(); cause != ErrReleased {
		if l.claimAcknowledgment() {
			l.s.release(l.hold.Name, l.hold.Fence, true, func(error) {})
		}
		return fmt.Errorf("failed to unlock %q: %w", l.hold.Name, cause)
	}
	if l.ended.Load() == &errReleasedByClose {
		_ = l.s.closer.wait(ctx) // Close reports the result
	}
	select {
	case <-l.released: // fast path
		return l.releaseResult()
	default:
	}
	l.s.flushDeferred() // in case UnlockAsync deferred the release
	timer := l.s.newTimeoutTimer(began)
	defer timer.Stop()
	var reason error
	select {
	case <-l.released:
		return l.releaseResult()
	case <-timer.C():
	case <-ctx.Done():
		reason = contextError(ctx)
	}
	l.s.mu.Lock()
	out := outcome{delivered: 1} // the release has been or will be executed
	if l.release != nil {
		out.lastErr = l.release.lastErr
	}
	l.s.mu.Unlock()
	return fmt.Errorf("failed to unlock %q: %w", l.hold.Name, l.s.c.conn.explain(out, reason, true))
}

// claimAcknowledgment reports, at most once, that the caller must acknowledge the loss of an ended
// lock with a release. The service blocks other clients until this holder is certain to have noticed
// the loss, so the acknowledgment lets them acquire the lock sooner.
func (l *Lock) claimAcknowledgment() bool {
	cause := *l.ended.Load()
	holdLeft, bounded := l.maxHoldRemaining()
	return cause != ErrReleased && (cause == ErrForced || bounded && holdLeft == 0) && !l.lossAcknowledged.Swap(true)
}

func (l *Lock) releaseResult() error {
	if l.releaseErr != nil {
		return fmt.Errorf("failed to unlock %q: %w", l.hold.Name, l.releaseErr)
	}
	return nil
}

// chain returns this lock followed by the outer locks that were held when it was acquired.
func (l *Lock) chain() []*session.Hold { return append([]*session.Hold{&l.hold}, l.outer...) }
