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

var errNotRenewed = fmt.Errorf("client-go did not renew within LeaseDuration: %w", client.ErrLockLost)

// term is one period of leadership, and the [fence.Hold] in its contexts. A term can end before
// its lock is released.
type term struct {
	session *client.Session
	lock    *client.Lock
	ctx     context.Context

	// The coordd client renews the session even if client-go has stopped or hangs. The timer
	// releases the lock after idle without a renewal by client-go.
	idle  time.Duration
	timer *time.Timer

	mu       sync.Mutex
	cause    error // why the term ended
	contexts map[*termContext]struct{}
}

// acquire starts a term if the election has no leader.
func acquire(ctx context.Context, c *client.Client, name, identity string, leaseSeconds int) (*term, error) {
	ttl := time.Duration(max(leaseSeconds, 1)) * time.Second
	session, err := c.NewSession(ctx, client.WithTTL(ttl))
	if err != nil {
		return nil, fmt.Errorf("election %q: %w", name, err)
	}
	// client-go expects a renewal to exclude other candidates for LeaseDuration, but the session's
	// own last renewal may be a third of the TTL older. The lock-delay covers the difference.
	leadership, err := session.Election(name).Campaign(ctx, []byte(identity), client.Wait(0), client.Delay(ttl/3))
	if err != nil {
		// Closing also releases a grant whose response was lost. On failure, the session expires.
		_ = session.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	// client-go rounds LeaseDuration down to seconds.
	t := &term{session: session, lock: leadership.Lock, idle: ttl + time.Second, contexts: map[*termContext]struct{}{}}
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

// end ends the term if the lock is lost or why is not nil, and returns the first cause. If end
// returns an error, all the term's contexts are canceled.
func (t *term) end(why error) error {
	why = cmp.Or(t.lock.Valid(), why)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cause = cmp.Or(t.cause, why); t.cause != nil {
		for c := range t.contexts {
			c.cancel(t.cause)
		}
		clear(t.contexts)
	}
	return t.cause
}

// renew confirms the lock with coordd. A local check would not do: client-go's RenewDeadline would
// then start only after the session had expired, and its context would outlast every takeover.
func (t *term) renew(ctx context.Context) error {
	if err := t.Valid(); err != nil {
		return err
	}
	if err := t.lock.Verify(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cause == nil {
		t.timer.Reset(t.idle)
	}
	return t.cause
}

// release ends the term and then releases the lock. If the release fails, the session is no longer
// renewed, and expires.
func (t *term) release(ctx context.Context, why error) error {
	t.end(why)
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
