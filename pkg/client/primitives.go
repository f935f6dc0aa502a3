package client

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// primitives implements the methods common to Client and Session. A Client runs them in its default
// session, which it opens on demand and replaces after expiry.
type primitives struct {
	by        caller
	sequences *sequenceSet
}

// caller supplies the session for a call. It is either a Session, or a Client with its default
// session.
type caller interface {
	// through runs f in a session. f reports whether its request was queued.
	through(ctx context.Context, w *want, f func(*Session) (stood bool, err error)) error
	// await implements obtain for a blocking call.
	await(ctx context.Context, w *want) (*ticket, error)
	home() (*Client, config)
}

func (s *Session) through(_ context.Context, _ *want, f func(*Session) (bool, error)) error {
	_, err := f(s)
	return err
}

func (s *Session) home() (*Client, config) { return s.c, s.cfg }

// through runs f in the default session. If that session expired before the request was queued or
// executed, through retries once in a new session.
func (c *Client) through(ctx context.Context, w *want, f func(*Session) (bool, error)) error {
	for again := false; ; again = true {
		s, err := c.session(ctx)
		if err != nil {
			return fmt.Errorf("%v: %w", w, err)
		}
		stood, err := f(s)
		if errors.Is(err, ErrSessionExpired) && !stood && !again {
			continue
		}
		return err
	}
}

func (c *Client) home() (*Client, config) { return c, c.cfg }

// obtain sends a request that may have to queue, and returns its granted ticket.
func obtain(ctx context.Context, by caller, w *want) (t *ticket, err error) {
	if w.tryOnce() {
		err = by.through(ctx, w, func(s *Session) (stood bool, err error) {
			t, stood, err = s.acquireTicket(ctx, w)
			return stood, err
		})
		return t, err
	}
	c, _ := by.home()
	w.waiter = c.newWaiter(w.options.waitLimit())
	if t, err = by.await(ctx, w); err != nil {
		return nil, w.explain(ctx, err)
	}
	return t, nil
}

// lockBy acquires a single lock.
func lockBy(ctx context.Context, by caller, name string, mode coorddv1.Mode, try bool, opts []LockOption) (*Lock, error) {
	o, err := lockOptionsOf(mode, try, opts)
	if err != nil {
		return nil, err
	}
	w, err := lockWant("lock", name, &o)
	if err != nil {
		return nil, err
	}
	t, err := obtain(ctx, by, w)
	if err != nil {
		return nil, err
	}
	return t.lock, nil
}

// Lock acquires an exclusive lock, blocking until it is available. Waiters are served in FIFO
// order. ctx bounds only the wait, not the lifetime of the lock.
//
// If ctx is done first, Lock cancels the request and returns the context's error. If the
// cancellation is not confirmed within one second, the error also matches [ErrOutcomeUnknown], and
// the client keeps canceling in the background.
//
// Lock keeps waiting through outages. If the client's default session expires in the meantime, Lock
// rejoins the back of the queue in a new session. It returns [ErrSessionExpired] instead if the
// expired session held other locks or was opened by the caller. If the wait ends during an outage,
// the error also matches [ErrNoLeader].
func (p *primitives) Lock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return lockBy(ctx, p.by, name, coorddv1.Mode_EXCLUSIVE, false, opts)
}

// TryLock acquires an exclusive lock without waiting. If the lock is unavailable, it returns a
// *[LockedError].
func (p *primitives) TryLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return lockBy(ctx, p.by, name, coorddv1.Mode_EXCLUSIVE, true, opts)
}

// RLock acquires a shared lock, which excludes writers but not other readers. Readers and writers
// share one FIFO queue, so a waiting writer blocks later readers. In all other respects RLock
// behaves like [Client.Lock].
func (p *primitives) RLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return lockBy(ctx, p.by, name, coorddv1.Mode_SHARED, false, opts)
}

// TryRLock acquires a shared lock without waiting. If the lock is unavailable, it returns a
// *[LockedError].
func (p *primitives) TryRLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return lockBy(ctx, p.by, name, coorddv1.Mode_SHARED, true, opts)
}

// Do acquires an exclusive lock, calls f, and releases the lock, even if f panics. The context
// passed to f is canceled when the lock is lost or ctx is done.
//
// Do returns the error from f. If the lock was lost while f ran, the error also matches the cause,
// even if f returned nil.
func (p *primitives) Do(ctx context.Context, name string, f func(context.Context, *Lock) error, opts ...LockOption) error {
	l, err := p.Lock(ctx, name, opts...)
	if err != nil {
		return err
	}
	return l.do(ctx, f)
}

func (l *Lock) do(ctx context.Context, f func(context.Context, *Lock) error) (err error) {
	inner, cancel := l.bind(ctx)
	defer func() {
		cancel(nil)
		lost := l.Valid()
		uerr := l.Unlock(context.WithoutCancel(ctx))
		switch {
		case errors.Is(lost, ErrReleased): // f released the lock itself
		case lost != nil:
			err = errors.Join(err, fmt.Errorf("lock %q: %w", l.Name(), lost))
		case uerr != nil: // f completed under the lock, and the release continues in the background
			l.s.cfg.log.Warn("failed to release lock", "lock", l.Name(), "fence", l.Fence(), "error", uerr)
		}
	}()
	return f(inner, l)
}
