package admit

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// undecodedBytes limits the messages that wait to be decoded. Keepalives have as much again.
	undecodedBytes = 16 << 20
	// namespaceBytesInFlight is twice the size of all entries in flight, so one namespace can keep the
	// log busy. Further requests would only wait, and their clients would resend them.
	namespaceBytesInFlight = 8 << 20
	totalBytesInFlight     = 24 << 20
	// upkeepBytesInFlight is the amount by which renewals and releases may exceed both limits.
	upkeepBytesInFlight = 8 << 20
	// SmallRequestBytes is the size up to which the number of requests alone bounds their memory.
	SmallRequestBytes = 512
	// adminRequests limits the administrative requests in flight.
	adminRequests = 16
	// longBacklog is the number of queued messages of one namespace and priority that indicates a flood.
	longBacklog = 1024
)

// Config configures a Controller. A rate of 0 means unlimited.
type Config struct {
	Node                      string
	Requests, ClientRequests  int           // in flight
	NamespaceRate, ClientRate float64       // requests per second
	SlowRenewal               time.Duration // see backlog.SlowRenewal
	Rejected                  func(l *Limit, tenant string)
}

// Ticket describes a request to a Controller, and records what the request holds. Pass each ticket
// to Release once, also after a rejection.
type Ticket struct {
	Verb      *verb.Spec
	Tenant    string // the namespace, or "" for an operator
	Inbox     string // identifies the client
	Priority  Priority
	Arrived   time.Time
	Throttled string // the value of verb.ThrottledHeader
	Behind    int    // the number of the tenant's messages that wait behind this one

	// Admit also needs these fields.
	Cost          int // the number of requests for the rate limits
	Bytes         int
	OpensSessions bool // the request does nothing else

	client        *client
	bytes, inPool Lease
	pause         time.Duration // until the request's turn at a rate limit
}

// InFlight reports whether the request has counted as in flight, also after Release.
func (t *Ticket) InFlight() bool { return t.inPool.pool != nil }

// Rejection is the verdict of a limit.
type Rejection struct {
	*Limit
	Err *coorddv1.Error // nil if the client floods the node, and gets no response
}

// Controller applies the limits of the node that executes a request. It is safe for concurrent use.
type Controller struct {
	cfg      Config
	clients  clients
	rates    rates
	sessions sessions

	// Keepalives have their own pools, so that no other load can prevent a renewal.
	undecoded, undecodedKeepalives Pool
	bytes, keepaliveBytes          Pool
	requests, keepalives           Pool
	followerReads                  Pool // they outlast leader changes
	admins                         Pool

	idle chan struct{} // signaled when a pool of requests becomes empty
}

// New returns a Controller without load.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg, idle: make(chan struct{}, 1)}
	c.clients.byName = make(map[string]*client)
	c.rates.buckets = make(map[string]*bucket)
	c.sessions.started = time.Now()
	c.sessions.namespaces = make(map[string]*backlog.SessionLimit)
	setCapacity(undecodedBytes, &c.undecoded, &c.undecodedKeepalives)
	setCapacity(cfg.Requests, &c.requests, &c.keepalives, &c.followerReads)
	setCapacity(adminRequests, &c.admins)
	return c
}

// Queue reserves the memory of a message that waits to be decoded. If it returns false, reject the
// message with Undecoded.
func (c *Controller) Queue(tenant string, p Priority, bytes int) (Lease, bool) {
	if p == Keepalive {
		return c.undecodedKeepalives.tryAcquire(tenant, bytes)
	}
	return c.undecoded.tryAcquire(tenant, bytes)
}

// Receive applies the limit that needs no decoding. It returns nil if the request may continue.
func (c *Controller) Receive(t *Ticket) *Rejection {
	if c.admitsClient(t) {
		return nil
	}
	return c.Reject(ClientRequests, t)
}

// Admit applies the limits to a decoded request, and returns nil if the request may run. keepUpkeep
// fails the items of a batch except for renewals and releases, and returns the size of those.
func (c *Controller) Admit(t *Ticket, keepUpkeep func(*coorddv1.Error) (bytes int)) *Rejection {
	if t.Verb.Scope == verb.Admin {
		if c.admitsRequest(t) {
			return nil
		}
		return c.Reject(AdminRequests, t)
	}
	for _, l := range Limits {
		if l.admits == nil || l.admits(c, t) {
			continue
		}
		rejection := c.Reject(l, t)
		if !l.sparesUpkeep || t.Cost == 0 {
			return rejection
		}
		t.Cost = 0
		t.OpensSessions = false
		if t.Bytes = keepUpkeep(rejection.Err); t.Bytes == 0 || !l.admits(c, t) {
			return rejection
		}
	}
	return nil
}

// Reject counts the rejection of a request by a limit, and returns it.
func (c *Controller) Reject(l *Limit, t *Ticket) *Rejection {
	if l == ClientRequests && !c.clients.recordRejection(t.client, t.Arrived) {
		return &Rejection{Limit: l}
	}
	c.cfg.Rejected(l, t.Tenant)
	rate := c.cfg.NamespaceRate
	if l == ClientRate {
		rate = c.cfg.ClientRate
	}
	busy := coorddv1.NewError(coorddv1.CodeBusy, fmt.Sprintf(l.Message, c.cfg.Node, cmp.Or(t.Tenant, "*"), rate))
	if l.Rate {
		verb.WithReason(busy, verb.ReasonRateLimit).Details.ExpiresIn = durationpb.New(t.pause)
	}
	return &Rejection{l, busy}
}

// admitsBytes lets a namespace always have one request in flight, so others cannot starve it.
func (c *Controller) admitsBytes(t *Ticket) bool {
	if t.Bytes <= SmallRequestBytes || t.Verb.ForOperators() {
		return true
	}
	p, extra := &c.bytes, 0
	if t.Priority == Keepalive {
		p = &c.keepaliveBytes
	}
	if t.Cost == 0 {
		extra = upkeepBytesInFlight
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	used := p.usage.Used(t.Tenant)
	p.usage.Capacity = totalBytesInFlight + extra
	if used > 0 && (used+t.Bytes > namespaceBytesInFlight+extra || !p.usage.Admits(t.Tenant, t.Bytes)) {
		return false
	}
	t.bytes = p.leaseLocked(t.Tenant, t.Bytes)
	return true
}

func (c *Controller) admitsRequest(t *Ticket) (ok bool) {
	t.inPool, ok = c.poolOf(t.Verb.Scope, t.Priority).tryAcquire(t.Tenant, 1)
	return ok
}

func (c *Controller) poolOf(scope verb.Scope, p Priority) *Pool {
	switch {
	case p == Keepalive:
		return &c.keepalives
	case scope == verb.AnyNode, scope == verb.Stale:
		return &c.followerReads
	case scope == verb.Admin:
		return &c.admins
	}
	return &c.requests
}

// Hold counts a request as in flight while its rejection is delayed, so that a leader that steps
// down responds to it first.
func (c *Controller) Hold(t *Ticket) {
	if !t.InFlight() {
		t.inPool = c.poolOf(t.Verb.Scope, t.Priority).Lease(t.Tenant)
		t.inPool.Resize(1)
	}
}

// Release returns all that a request holds.
func (c *Controller) Release(t *Ticket) {
	t.bytes.Release()
	if t.inPool.Resize(0) {
		select {
		case c.idle <- struct{}{}:
		default:
		}
	}
	if t.client != nil {
		t.client.inFlight.Add(-1)
	}
}

// InFlight returns the number of requests in flight that share a pool with those of a scope, including
// the keepalives of clients.
func (c *Controller) InFlight(scope verb.Scope) int {
	p := c.poolOf(scope, Normal)
	if p == &c.requests {
		return p.Total() + c.keepalives.Total()
	}
	return p.Total()
}

// AwaitIdle waits until InFlight returns 0, ctx is done, or the timeout expires. Only one goroutine may
// wait at a time.
func (c *Controller) AwaitIdle(ctx context.Context, scope verb.Scope, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for c.InFlight(scope) > 0 && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-c.idle:
		}
	}
}
