package client

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Semaphore is a distributed counting semaphore. The cluster stores its limit while it has holders
// or waiters, and rejects calls that use a different limit with code LIMIT_MISMATCH. Use
// [Semaphore.Resize] to change the limit.
type Semaphore struct {
	provider sessionProvider
	name     string
	limit    atomic.Int64
}

// Semaphore returns a handle to the named semaphore with limit permits. It sends no request.
func (p *primitives) Semaphore(name string, limit int) *Semaphore {
	m := &Semaphore{provider: p.provider, name: name}
	m.limit.Store(int64(limit))
	return m
}

// Acquire acquires n permits, blocking until they are available. Waiters are served in FIFO order,
// so small requests cannot starve a large one. In all other respects Acquire behaves like
// [Client.Lock]. Fencing does not apply to semaphores, because several holders run concurrently.
func (m *Semaphore) Acquire(ctx context.Context, n int, opts ...LockOption) (*Lock, error) {
	return m.acquire(ctx, n, false, opts)
}

// TryAcquire acquires n permits without waiting. If too few are free or the semaphore has waiters,
// it returns a *[LockedError].
func (m *Semaphore) TryAcquire(ctx context.Context, n int, opts ...LockOption) (*Lock, error) {
	return m.acquire(ctx, n, true, opts)
}

func (m *Semaphore) acquire(ctx context.Context, n int, try bool, opts []LockOption) (*Lock, error) {
	o, err := lockOptionsOf(coorddv1.Mode_SEMAPHORE, try, opts)
	if err != nil {
		return nil, err
	}
	limit := int(m.limit.Load())
	switch {
	case limit < 1:
		return nil, localError(coorddv1.CodeBadRequest, "semaphore %q: invalid limit %d: must be at least 1", m.name, limit)
	case n < 1 || n > limit:
		return nil, localError(coorddv1.CodeBadRequest,
			"invalid permit count %d for semaphore %q: must be between 1 and %d", n, m.name, limit)
	}
	o.count = uint64(n)
	o.limit = uint64(limit)
	spec, err := newLockSpec("semaphore", m.name, &o)
	if err != nil {
		return nil, err
	}
	t, err := obtainTicket(ctx, m.provider, spec)
	if codeOf(err) == coorddv1.CodeLimitMismatch {
		return nil, m.explainLimitMismatch(ctx, limit, err)
	}
	if err != nil {
		return nil, err
	}
	return t.lock, nil
}

// explainLimitMismatch adds the semaphore's current users and a remedy to a LIMIT_MISMATCH error.
func (m *Semaphore) explainLimitMismatch(ctx context.Context, limit int, err error) error {
	c, cfg := m.provider.clientConfig()
	l, iErr := c.lockInfo(ctx, cfg, m.name)
	// The read failed, the name is a plain lock, or the limit has since changed.
	if iErr != nil || l.Limit == 0 || l.Limit == limit {
		return err
	}
	const shown = 3
	var users []string
	for _, h := range l.Holders[:min(len(l.Holders), shown)] {
		users = append(users, fmt.Sprintf("%s holds %d (fence %d)", cmp.Or(h.Owner, "session "+h.Session), h.Count, h.Fence))
	}
	if more := len(l.Holders) - shown; more > 0 {
		users = append(users, fmt.Sprintf("other holders: %d", more))
	}
	if l.Waiting > 0 {
		users = append(users, fmt.Sprintf("%d waiting", l.Waiting))
	}
	return fmt.Errorf("%w: %s; change the limit with Resize, or wait until the semaphore is unused",
		err, strings.Join(users, ", "))
}

// Resize changes the limit, both in the cluster and for m. Raising the limit grants permits to
// waiters immediately. Lowering it revokes nothing, but no permits are granted until enough have
// been released.
//
// Callers that still use the old limit are rejected with code LIMIT_MISMATCH, as is a new limit
// below a waiter's request. An unused semaphore has no stored limit; the next acquire sets it.
func (m *Semaphore) Resize(ctx context.Context, limit int) error {
	spec := &acquireSpec{noun: "semaphore", Request: session.Request{Name: m.name}}
	if err := checkName(spec.noun, spec.Name); err != nil {
		return err
	}
	if limit < 1 {
		return localError(coorddv1.CodeBadRequest, "invalid limit %d for semaphore %q: must be at least 1", limit, m.name)
	}
	req := &coorddv1.LockResizeRequest{Limit: uint64(limit)}
	err := m.provider.command(ctx, m.name, verb.LockResize, req, new(coorddv1.LockResizeReply))
	if err == nil || codeOf(err) == coorddv1.CodeNotFound {
		m.limit.Store(int64(limit))
		return nil
	}
	return fmt.Errorf("%v: %w", spec, err)
}
