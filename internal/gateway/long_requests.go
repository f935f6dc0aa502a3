package gateway

import (
	"context"
	"crypto/sha256"
	"net/http"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
)

var errTokenRevoked = reject(coorddv1.CodeDenied, "the token was revoked, or its role was downgraded")

// waitContext is the context of a request that may wait for a lock. Most such requests never wait,
// and deriving a context from the HTTP request costs five allocations. A waitContext therefore has
// no parent and is reused unless it was canceled. The driver detects a disconnect separately.
type waitContext struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (g *Gateway) newWaitContext() *waitContext {
	w, _ := g.waits.Get().(*waitContext)
	if w == nil {
		w = new(waitContext)
		w.ctx, w.cancel = context.WithCancelCause(context.Background())
	}
	return w
}

// beginLong admits a request that waits or streams, and sets its context. The context is canceled
// when the caller disconnects, the gateway or the HTTP server stops, or the login is revoked. If
// beginLong succeeds, call endLong afterwards. A lock request counts against the limit only once it
// waits, so a free lock is always available.
func (c *call) beginLong() error {
	g, x := c.g, c.x
	c.shrinkParams()
	if c.route.verb == verb.LockTake {
		c.wait = g.newWaitContext()
		c.ctx = c.wait.ctx
		c.cancel = c.wait.cancel
	} else {
		c.ctx, c.cancel = context.WithCancelCause(c.r.Context())
	}
	g.onClose.add(g.ctx, c)
	g.servers.add(c)
	x.onClose.add(x.closed, c)
	if c.login.Role != User {
		g.bearers.add(c, c.cancel)
	}
	if c.login.Certificate {
		g.certificates.add(c)
	}
	if c.wait != nil {
		return nil
	}
	c.endTurn()
	if x.displaced.Load() || !c.countLong() {
		c.cancel(errDisplaced)
		c.endLong()
		return errDisplaced
	}
	return nil
}

// countLong gives the request a place among the waits and streams, or cancels its context.
func (c *call) countLong() bool {
	op := c.operation
	if c.slot == nil {
		c.slot = &admit.Slot{Caller: &c.x.long, Displace: c.displace}
		if op != nil {
			c.slot.Connection = &op.long
		}
	}
	if !c.g.limits.Waits.Enter(c.slot, c.tenant) {
		c.cancel(errDisplaced)
		return false
	}
	if op != nil {
		op.memory.Release()
	}
	return true
}

func (c *call) displace() {
	c.cancel(errDisplaced)
	if c.wait == nil {
		// Interrupt a stream whose client has stopped reading. Middleware may not support deadlines.
		_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(closeTimeout))
	}
}

func (c *call) endLong() {
	if c.slot != nil {
		c.g.limits.Waits.Leave(c.slot)
	}
	if c.ctx.Err() != nil && context.Cause(c.ctx) == errDisplaced {
		c.g.overloaded(c.tenant)
	}
	if c.login.Role != User {
		c.g.bearers.remove(c)
	}
	if c.login.Certificate {
		c.g.certificates.remove(c)
	}
	c.g.onClose.remove(c)
	c.g.servers.remove(c)
	c.x.onClose.remove(c)
	// After the removals above, no other goroutine can cancel the context.
	if c.wait != nil && c.ctx.Err() == nil {
		c.g.waits.Put(c.wait)
	} else {
		c.cancel(nil)
	}
}

// cancelGroup cancels its requests when one context ends. Unlike a context.AfterFunc for each
// request, adding a request allocates nothing.
type cancelGroup struct {
	mu  sync.Mutex
	all map[*call]struct{}
}

// add cancels c with the cause of ctx when ctx ends. All calls must pass the same context.
func (s *cancelGroup) add(ctx context.Context, c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*call]struct{})
		context.AfterFunc(ctx, func() { s.cancelAll(context.Cause(ctx)) })
	}
	s.all[c] = struct{}{}
	if ctx.Err() != nil { // cancelAll may already have run
		c.cancel(context.Cause(ctx))
	}
}

func (s *cancelGroup) remove(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, c)
}

func (s *cancelGroup) cancelAll(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.all {
		c.cancel(cause)
	}
}

// bearers tracks the long requests that authenticated with a console token. NATS closes the
// connection of a revoked user, but is unaware of these tokens.
type bearers struct {
	mu  sync.Mutex
	all map[*call]bearer
}

type bearer struct {
	token  [sha256.Size]byte
	role   Role
	cancel context.CancelCauseFunc
}

func (b bearer) check(t *Tokens) {
	if role, _ := t.role(b.token); role < b.role {
		b.cancel(errTokenRevoked)
	}
}

func (s *bearers) add(c *call, cancel context.CancelCauseFunc) {
	token, _ := bearerToken(c.r)
	b := bearer{sha256.Sum256([]byte(token)), c.login.Role, cancel}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*call]bearer)
	}
	s.all[c] = b
	b.check(c.g.tokens.Load()) // the tokens may have changed since the request authenticated
}

func (s *bearers) remove(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, c)
}

// check cancels the requests whose token no longer has its role.
func (s *bearers) check(t *Tokens) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.all {
		b.check(t)
	}
}
