package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// primitives implements the methods common to Client and Session. A Client runs them in its default
// session, which it opens on demand and replaces after expiry.
type primitives struct {
	provider  sessionProvider
	sequences *sequenceSet
}

// sessionProvider supplies the session for a call. It is either a Session, or a Client with its
// default session.
type sessionProvider interface {
	// withSession runs f in a session.
	withSession(ctx context.Context, spec *acquireSpec, f sessionFunc) error
	// await implements obtainTicket for a blocking call.
	await(ctx context.Context, spec *acquireSpec) (*ticket, error)
	clientConfig() (*Client, config)
	// command runs a command that never queues.
	command(ctx context.Context, name string, v *verb.Spec, req, rep proto.Message) error
}

// sessionFunc sends a request in a session, and reports whether the request was queued.
type sessionFunc func(context.Context, *Session) (wasQueued bool, err error)

func (s *Session) command(ctx context.Context, name string, v *verb.Spec, req, rep proto.Message) error {
	return s.execute(ctx, v, name, req, rep)
}

func (c *Client) command(ctx context.Context, name string, v *verb.Spec, req, rep proto.Message) error {
	return c.sequences.execute(ctx, name, v, req, rep)
}

func (s *Session) withSession(ctx context.Context, _ *acquireSpec, f sessionFunc) error {
	_, err := f(ctx, s)
	return err
}

func (s *Session) clientConfig() (*Client, config) { return s.c, s.cfg }

// withSession runs f in the default session. If that session expired before the request was queued
// or executed, withSession retries once in a new session.
func (c *Client) withSession(ctx context.Context, spec *acquireSpec, f sessionFunc) error {
	return c.retryAfterExpiry(ctx, c.cfg.timeout, func(ctx context.Context) (repeatable bool, err error) {
		s, err := c.session(ctx)
		if err != nil {
			return false, fmt.Errorf("%v: %w", spec, err)
		}
		wasQueued, err := f(ctx, s)
		return !wasQueued, err
	})
}

func (c *Client) clientConfig() (*Client, config) { return c, c.cfg }

// obtainTicket sends a request that may have to queue, and returns its granted ticket.
func obtainTicket(ctx context.Context, provider sessionProvider, spec *acquireSpec) (t *ticket, err error) {
	c, cfg := provider.clientConfig()
	if h := cfg.hook; h != nil && !spec.NoHold && (spec.options == nil || !spec.options.unreported) {
		start := time.Now()
		defer func() { h.reportAcquire(ctx, spec, start, t, err) }()
	}
	if spec.tryOnce() {
		err = provider.withSession(ctx, spec, func(ctx context.Context, s *Session) (wasQueued bool, err error) {
			t, wasQueued, err = s.acquireTicket(ctx, spec)
			return wasQueued, err
		})
		return t, err
	}
	spec.waiter = c.newCompatWaiter(spec.options.waitLimit())
	if spec.options != nil && spec.options.retryAlways {
		spec.policy = retryAlways
	}
	if spec.options != nil && spec.options.loop != nil {
		spec.causes = &spec.options.loop.causes
	}
	if t, err = provider.await(ctx, spec); err != nil {
		return nil, spec.explain(ctx, err)
	}
	return t, nil
}

// acquireLock acquires a single lock.
func acquireLock(
	ctx context.Context, provider sessionProvider, name string, mode coorddv1.Mode, try bool, opts []LockOption,
) (*Lock, error) {
	o, err := lockOptionsOf(mode, try, opts)
	if err != nil {
		return nil, err
	}
	spec, err := newLockSpec("lock", name, &o)
	if err != nil {
		return nil, err
	}
	t, err := obtainTicket(ctx, provider, spec)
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
	return acquireLock(ctx, p.provider, name, coorddv1.Mode_EXCLUSIVE, false, opts)
}

// TryLock acquires an exclusive lock without waiting. If the lock is unavailable, it returns a
// *[LockedError].
func (p *primitives) TryLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return acquireLock(ctx, p.provider, name, coorddv1.Mode_EXCLUSIVE, true, opts)
}

// RLock acquires a shared lock, which excludes writers but not other readers. Readers and writers
// share one FIFO queue, so a waiting writer blocks later readers. In all other respects RLock
// behaves like [Client.Lock].
func (p *primitives) RLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return acquireLock(ctx, p.provider, name, coorddv1.Mode_SHARED, false, opts)
}

// TryRLock acquires a shared lock without waiting. If the lock is unavailable, it returns a
// *[LockedError].
func (p *primitives) TryRLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return acquireLock(ctx, p.provider, name, coorddv1.Mode_SHARED, true, opts)
}

// Do acquires an exclusive lock, calls f, and releases the lock, even if f panics. The context
// passed to f has the deadline of ctx, and ends when the lock is lost or ctx is done.
//
// Do returns the error from f. If the lock was lost while f ran, the error also matches the cause,
// even if f returned nil. If Close released the lock, the error matches [ErrLockLost] and [ErrClosed].
func (p *primitives) Do(
	ctx context.Context, name string, f func(context.Context, *Lock) error, opts ...LockOption,
) error {
	l, err := p.Lock(ctx, name, opts...)
	if err != nil {
		return err
	}
	return l.doAndRelease(ctx, f, l.Unlock)
}

func (l *Lock) doAndRelease(
	ctx context.Context, f func(context.Context, *Lock) error, release func(context.Context) error,
) (err error) {
	inner, cancel := l.bind(ctx)
	defer func() {
		cancel(nil)
		held := l.Valid() == nil
		uerr := release(context.WithoutCancel(ctx))
		if lost := l.loss(uerr); lost != nil {
			err = errors.Join(err, fmt.Errorf("lock %q: %w", l.Name(), lost))
		} else if held && uerr != nil { // f completed under the lock, and the release continues in the background
			l.s.cfg.log.Warn("failed to release lock", "lock", l.Name(), "fence", l.Fence(), "error", uerr)
		}
	}()
	return f(inner, l)
}
