package gateway

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// A request uses the pools' shares of its namespace, or of one of these tenants.
const (
	unverified = admit.Unverified
	operators  = "*operators"
	observers  = "*observers" // reader tokens, and membership streams
)

// maxVerified limits the namespaces that a login remembers having accessed.
const maxVerified = 1024

// The rejections by the limits that tenants share.
var (
	errOperations    = busy(admit.Operations)
	errTooManyLogins = busy(admit.Logins)
	errLargeBodies   = busy(admit.LargeBodies)
	errTooManyConns  = busy(admit.Connections)
	errPayloads      = busy(admit.Payloads)
	errDisplaced     = busy(admit.Waits) // also ends a wait or a stream that has begun
	errStreamReads   = busy(admit.StreamReads)
)

func busy(l *admit.Limit) error {
	e := reject(coorddv1.CodeBusy, "%s", l.Message)
	e.delayed = l.Delayed
	return e
}

// loginTenants caches the namespaces that a login may access.
type loginTenants struct {
	configured atomic.Pointer[configuredAccess]
	// verified holds the namespaces in which a request has succeeded, if only NATS knows the
	// permissions.
	verified sync.Map
	count    atomic.Int64
}

type configuredAccess struct {
	reload     uint64 // value of Gateway.reloads
	known      bool
	namespaces []string
}

func (c *call) accessOf(conn *loginConn) *configuredAccess {
	cfg := &c.g.cfg
	reload := c.g.reloads.Load()
	if a := conn.tenants.configured.Load(); a != nil && a.reload == reload {
		return a
	}
	a := &configuredAccess{reload: reload}
	if cfg.ReadAccess != nil {
		access, known := cfg.ReadAccess(c.login.User)
		a.known = known
		a.namespaces = access.Namespaces
	}
	conn.tenants.configured.Store(a)
	return a
}

// tenantIn returns the tenant of a request for a namespace. That is never a namespace that the login
// may not access.
func (c *call) tenantIn(conn *loginConn, ns string) string {
	switch c.login.Role {
	case Operator:
		return operators
	case Reader:
		return observers
	}
	a := c.accessOf(conn)
	all := slices.Contains(a.namespaces, "*")
	switch {
	case (all || !a.known) && c.route.verb != nil && c.route.verb.ForOperators():
		if _, verified := conn.tenants.verified.Load(operators); all || verified {
			return operators
		}
	case all && c.route.path == memberEventsPath:
		return observers
	case all, slices.Contains(a.namespaces, ns):
		return ns
	case len(a.namespaces) > 0:
		return a.namespaces[0]
	case a.known:
		return observers
	default:
		if _, verified := conn.tenants.verified.Load(ns); verified {
			return ns
		}
	}
	return unverified
}

// presumedTenant returns the tenant before the body, which may name another namespace, has been read.
func (c *call) presumedTenant(conn *loginConn) string {
	for pair := range strings.SplitSeq(c.r.URL.RawQuery, "&") {
		if ns, ok := strings.CutPrefix(pair, namespaceParam+"="); ok && subjects.CheckNamespace(ns) == nil {
			return c.tenantIn(conn, ns)
		}
	}
	ns, _ := c.defaultNamespace()
	return c.tenantIn(conn, ns)
}

// assignTenant settles the request's tenant and caller, once the namespace is known.
func (c *call) assignTenant() error {
	if c.x == nil {
		return nil
	}
	if tenant := c.tenantIn(c.x.loginConn, c.ns); tenant != c.tenant {
		c.tenant = tenant
		x, err := c.g.callers.callerOf(c.x.loginConn, c.callerKey())
		if err != nil {
			return err
		}
		c.x = x
		c.reassigned = true
	}
	c.chargeLogin()
	return c.chargeConnection()
}

func (c *call) chargeConnection() error {
	assign := c.g.cfg.AdmitConnection
	if assign == nil || c.tenant == unverified || assign(c.r, c.tenant) || c.priority != admit.Normal {
		return nil
	}
	requestReconnect(c.w)
	return c.overloaded(errTooManyConns)
}

// verifyTenant records that the cluster has served the request, so the login may access its tenant.
func (c *call) verifyTenant() {
	if c.tenant != unverified || c.x == nil {
		return
	}
	c.tenant = c.ns
	if c.route.verb != nil && c.route.verb.ForOperators() {
		c.tenant = operators
	}
	t := &c.x.tenants
	if t.count.Add(1) > maxVerified {
		t.verified.Clear()
		t.count.Store(0)
	}
	t.verified.Store(c.tenant, struct{}{})
	c.chargeLogin()
	if assign := c.g.cfg.AdmitConnection; assign != nil {
		assign(c.r, c.tenant) // too late for a rejection
	}
}

// provesAccess reports whether a route succeeds only with access to the request's tenant.
func (r *route) provesAccess() bool {
	if r.verb == nil {
		return slices.Contains(r.headers, tokenHeader)
	}
	// Any user may read the members.
	return r.verb != verb.MemberList && r.verb != verb.MemberState
}

// overloaded reports the request's rejection by a full pool, and returns err.
func (c *call) overloaded(err error) error {
	c.g.overloaded(c.tenant)
	return err
}

func (g *Gateway) overloaded(tenant string) {
	if strings.HasPrefix(tenant, "*") {
		tenant = unverified
	}
	if g.cfg.Overloaded != nil {
		g.cfg.Overloaded(tenant)
	}
}

// rejectionDelay keeps callers that retry without a backoff from using the CPU of a full node.
const rejectionDelay = time.Second

func (c *call) delayRejection(err error) {
	if e, ok := errors.AsType[*rejection](err); ok && e.delayed {
		c.sleep(c.g.ctx, rejectionDelay)
	}
}
