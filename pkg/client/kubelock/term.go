package kubelock

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

// stopGrace is the time that the work gets to stop before a lost term releases its lock.
const stopGrace = time.Second

var (
	errNotRenewed = fmt.Errorf("client-go did not renew within LeaseDuration: %w", client.ErrLockLost)
	// errRenewDeadline also matches ErrReleased, like every end of a Run.
	errRenewDeadline = fmt.Errorf("%w: no renewal succeeded within RenewDeadline (%w)",
		client.ErrLockLost, client.ErrReleased)
)

// term is one period of leadership, and the [fence.Hold] in its contexts. A term can end before
// its lock is released.
type term struct {
	session *client.Session
	lock    *client.Lock
	ctx     context.Context
	onLoss  func(cause error)

	// The coordd client renews the session even if client-go has stopped or hangs. The timer
	// releases the lock after idle without a renewal by client-go.
	idle  time.Duration
	timer *time.Timer

	mu       sync.Mutex
	cause    error     // why the term ended
	lost     bool      // the term ended although its Run was not canceled
	renewBy  time.Time // client-go's deadline for the pending renewal, or zero
	contexts map[*termContext]struct{}
}

// acquire starts a term if the election has no leader.
func (l *Lock) acquire(ctx context.Context, leaseSeconds int) (*term, error) {
	ttl := time.Duration(max(leaseSeconds, 1)) * time.Second
	session, err := l.client.NewSession(ctx, client.WithTTL(ttl))
	if err != nil {
		return nil, l.wrap(err)
	}
	// client-go expects a renewal to exclude other candidates for LeaseDuration, but the session's
	// own last renewal may be a third of the TTL older. The lock-delay covers the difference.
	leadership, err := session.Election(l.name).Campaign(ctx, []byte(l.identity), client.Wait(0), client.Delay(ttl/3))
	if err != nil {
		// Closing also releases a grant whose response was lost. On failure, the session expires.
		_ = session.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	// client-go rounds LeaseDuration down to seconds.
	t := &term{session: session, lock: leadership.Lock, idle: ttl + time.Second, contexts: map[*termContext]struct{}{}}
	t.onLoss = l.reportLoss
	t.ctx, _ = t.bind(context.Background())
	context.AfterFunc(t.lock.Context(), func() { _ = t.Valid() })
	t.mu.Lock() // release locks mu before it reads t.timer
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(t.idle, func() { _ = t.release(context.Background(), errNotRenewed) })
	return t, nil
}

// Fence returns the fencing token.
func (t *term) Fence() uint64 { return t.lock.Fence() }

// Mode returns the exclusive mode.
func (t *term) Mode() fence.Mode { return t.lock.Mode() }

// Context ends with the term. Package fencedb limits transactions with Context and Remaining.
func (t *term) Context() context.Context { return t.ctx }

// Remaining is like [client.Lock.Remaining].
func (t *term) Remaining() time.Duration {
	if t.Valid() != nil {
		return 0
	}
	return t.lock.Remaining()
}

// Valid checks the clock, and returns why the term ended, or nil.
func (t *term) Valid() error { return t.end(nil) }

// end ends the term if the lock is lost or cause is not nil, and returns the first cause. If end
// returns an error, all the term's contexts are canceled.
func (t *term) end(cause error) error {
	lockErr := t.lock.Valid()
	planned := lockErr == nil && cause == client.ErrReleased
	cause = cmp.Or(lockErr, cause)
	t.mu.Lock()
	defer t.mu.Unlock()
	first := t.cause == nil && cause != nil
	t.cause = cmp.Or(t.cause, cause)
	if t.cause != nil {
		for c := range t.contexts {
			c.cancel(t.cause)
		}
		clear(t.contexts)
	}
	if first && !planned {
		t.lost = true
		go t.onLoss(cause)
	}
	return t.cause
}

// stop ends the term because its Run ends, and reports whether the term was lost.
func (t *term) stop() (lost bool) {
	if t.renewalOverdue() {
		t.end(errRenewDeadline)
	} else {
		t.end(client.ErrReleased)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lost
}

// beginRenewal records the deadline that client-go sets for all attempts of one renewal. client-go
// does not report whether a Run ends because of that deadline or because of a cancellation.
func (t *term) beginRenewal(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.renewBy.IsZero() {
		t.renewBy, _ = ctx.Deadline()
	}
}

// renewalOverdue reports whether RenewDeadline has passed.
func (t *term) renewalOverdue() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.renewBy.IsZero() && !time.Now().Before(t.renewBy)
}

// renew confirms the lock with coordd. A local check would not do: client-go's RenewDeadline would
// then start only after the session had expired, and its context would outlast every takeover.
func (t *term) renew(ctx context.Context) error {
	t.beginRenewal(ctx)
	if err := t.Valid(); err != nil {
		return err
	}
	if err := t.lock.Verify(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cause == nil {
		t.renewBy = time.Time{}
		t.timer.Reset(t.idle)
	}
	return t.cause
}

// resign implements ReleaseOnCancel. client-go stops the leader's work only after this call, so a
// lost term must not wait for the network.
func (t *term) resign(ctx context.Context) error {
	lost := t.stop()
	if lost {
		t.timer.Reset(stopGrace)
		return nil
	}
	return t.release(ctx, client.ErrReleased)
}

// release ends the term and then releases the lock. If the release fails, the session is no longer
// renewed, and expires.
func (t *term) release(ctx context.Context, cause error) error {
	t.end(cause)
	t.timer.Stop()
	return t.session.Close(ctx)
}

// bind returns a child of parent that ends with the term.
func (t *term) bind(parent context.Context) (context.Context, context.CancelFunc) {
	c := &termContext{term: t}
	c.Context, c.cancel = context.WithCancelCause(fence.NewContext(parent, t))
	t.mu.Lock()
	t.contexts[c] = struct{}{}
	t.mu.Unlock()
	_ = t.Valid() // cancels c if the term has already ended
	return c, func() {
		c.cancel(nil)
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.contexts, c)
	}
}

// termContext is a context whose Err method checks the clock, because timers fire late after a
// pause.
type termContext struct {
	context.Context
	cancel context.CancelCauseFunc
	term   *term
}

// Err returns nil while the term lasts and the context is not canceled.
func (c *termContext) Err() error {
	_ = c.term.Valid()
	return c.Context.Err()
}
