package gateway

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/netip"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/pkg/client"
)

// call holds the state of one HTTP request.
type call struct {
	g *Gateway
	w http.ResponseWriter
	r *http.Request
	// Ctx is canceled on disconnect or Close for a long request, and closeTimeout after Close for a
	// short request. A disconnect does not cancel the context of a lock wait: see waitContext.
	ctx     context.Context
	route   *route
	segment pathParams
	params  params
	ns      string
	login   Login
	x       *caller // nil for a public route
	from    netip.Addr
	tenant  string // whose shares of the pools the request uses
	arrived time.Time
	wrote   bool
	long    bool                    // the request may wait or stream
	cancel  context.CancelCauseFunc // cancels ctx; nil for a short request
	wait    *waitContext            // the source of ctx for a lock wait; otherwise nil
	relay   retry.Relay             // the retry policy of the requests to the leader
	options callopt.Context         // wraps ctx while the route is served
	buffer  [256]byte               // for a short response body

	operation *operation // nil unless the call shares a request

	reassigned   bool           // x is a second caller, because the body named another tenant
	entered      bool           // see leave
	priority     admit.Priority // the route's; admitBody raises that of a batch
	slot         *admit.Slot    // nil unless the request has counted as a wait or a stream
	arrival      admit.Lease    // see admit.HTTP.Enter
	memory, turn admit.Lease    // see admitBody
	payload      admit.Lease    // see reservePayload

	// For the audit log.
	request       proto.Message // the forwarded request, or nil
	batchResponse []byte
}

// safeHeaders are the security headers of every response.
var safeHeaders = http.Header{
	"Cache-Control":           {"no-store"},
	"X-Content-Type-Options":  {"nosniff"},
	"Content-Security-Policy": {"default-src 'none'; frame-ancestors 'none'"},
}

// ServeHTTP handles requests for paths under Base.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.ReportCluster(w.Header())
	if !g.enter() {
		g.unavailable(w, r, errStopping)
		return
	}
	defer g.wg.Done()
	c := &call{g: g, w: w, r: r, ctx: g.ctx, arrived: time.Now()}
	maps.Copy(w.Header(), safeHeaders)
	c.handle()
}

// handle serves a plain request or a shared operation, and records the result.
func (c *call) handle() {
	g, r := c.g, c.r
	code := codeOK
	defer c.leave()
	defer c.releaseLeases() // also after a panic
	err := c.serve()
	c.releaseLeases()
	if err != nil {
		code = codeOf(err)
		if errors.Is(err, context.Canceled) && r.Context().Err() != nil {
			code = codeCanceled
		}
		if !c.wrote {
			c.delayRejection(err)
			c.reject(err)
		}
	}
	c.audit(code, err)
	if g.cfg.Observer != nil {
		name := "none"
		if c.route != nil {
			name = c.route.name
		}
		g.cfg.Observer.HTTPDone(name, code, time.Since(c.arrived), c.long || c.route == operationsRoute)
	}
}

// leave ends the count of a request in flight. A delayed rejection counts until it is sent, because its
// caller then retries. Otherwise thousands of rejected callers would never be paced.
func (c *call) leave() {
	if c.entered {
		c.arrival.Release()
		c.g.limits.Leave()
	}
}

// serve routes, authenticates and executes the request.
func (c *call) serve() (err error) {
	if done, err := c.checkOrigin(); done || err != nil {
		return err
	}
	if err := c.findRoute(); err != nil {
		return err
	}
	// Before the login, because another cluster may not know the caller's credentials.
	if err := c.checkClusterHeader(); err != nil {
		return err
	}
	if c.login, err = c.readLogin(loginAdvice); err != nil {
		return err
	}
	if !c.route.public { // authenticate before reporting any other error
		if err := c.readCertificateLogin(); err != nil {
			return err
		}
		if c.x, err = c.connect(); err != nil {
			return err
		}
		defer c.g.callers.done(c.x)
		defer func() {
			if !c.wrote {
				err = c.blameLogin(c.x.loginConn, err)
			}
		}()
		if count := c.g.cfg.CountRequest; count != nil {
			count(c.login.User, 1)
			defer count(c.login.User, -1)
		}
		if !c.route.allows(c.login.Role) {
			return c.route.tokenDenial()
		}
	}
	c.arrival = c.g.limits.Enter(c.ctx, c.tenant, c.priority)
	c.entered = true
	if err := c.readInput(); err != nil {
		return err
	}
	err = c.assignTenant()
	if c.reassigned {
		defer c.x.refs.Add(-1)
	}
	if err != nil {
		return err
	}
	if err := c.checkName(); err != nil {
		return err
	}
	if err := c.requireQuorum(); err != nil {
		return err
	}
	if err := c.reservePayload(); err != nil {
		return err
	}
	// A short request is not canceled on disconnect, because net/http cannot distinguish a closed
	// connection from a half-closed one, which can still receive the response. Only its retries end.
	c.ctx = c.g.drain
	c.long = c.route.long && !c.isTryLock()
	if c.long {
		if err := c.beginLong(); err != nil {
			return err
		}
		defer c.endLong()
	}
	if err := c.beginRelay(); err != nil {
		return err
	}
	err = c.requireVerb()
	if err == nil {
		err = c.route.serve(c)
	}
	if err == nil && c.tenant == unverified && c.route.mediaType != eventStream && c.route.provesAccess() {
		c.verifyTenant()
	}
	if c.wrote {
		return err
	}
	return c.rewordForHTTP(err)
}

// readInput reads the parameters and the namespace, unless the login check has already done so.
func (c *call) readInput() (err error) {
	if c.ns != "" {
		return nil
	}
	if err := c.admitBody(); err != nil {
		return err
	}
	if c.params, err = readParams(c.w, c.r, c.route); err != nil {
		return err
	}
	c.ns, err = c.namespace()
	return err
}

// operator returns the caller's client, bound to the request's namespace.
func (c *call) operator() *client.Operator {
	c.endTurn()
	op, _ := c.x.client.Operator().In(c.ns) // readInput has validated the namespace
	return op
}

// inBackground runs work that must outlive the request, using limit as its timeout. The caller's
// NATS connection stays open until the work is done.
func (c *call) inBackground(limit time.Duration, do func(context.Context)) {
	c.g.retain(c.x)
	c.g.wg.Go(func() {
		defer c.g.callers.done(c.x)
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		do(ctx)
	})
}

// errStopping cancels waits and streams when the node stops.
var errStopping = reject(coorddv1.CodeNotLeader, "this node is shutting down: retry on another node")

// errStopped cancels the short requests that are still in flight after closeTimeout.
var errStopped = reject(coorddv1.CodeTimeout, "this node stopped before the response arrived")

// enter registers a request. It returns false if the gateway is closed.
func (g *Gateway) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Add(1)
	}
	return !g.closed
}

// closeTimeout is how long Close waits for short requests and for cleanup in the background.
const closeTimeout = 2 * time.Second

// Close cancels all waits and streams immediately, lets short requests finish within closeTimeout,
// and closes the NATS connections. The HTTP server handles callers that do not read their response.
func (g *Gateway) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.cancel(errStopping)
	done := make(chan struct{})
	go func() {
		defer close(done)
		g.wg.Wait()
	}()
	select {
	case <-done:
	case <-time.After(closeTimeout): // unreleased locks expire after their TTL
	}
	g.endDrain(errStopped)
	g.callers.close()
}
