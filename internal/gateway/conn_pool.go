package gateway

import (
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/pkg/client"
)

// maxCallers limits the callers across all logins. Above the limit, the new addresses of a login
// share one caller, unless their tenant is within its share.
const maxCallers = 4096

// caller represents one login at one address in one tenant. The leader distinguishes clients by their reply
// inboxes, so each caller has its own client, and therefore its own rate limit and in-flight limit.
// This works with leaders of every release, and requests do not need to carry a caller identity.
type caller struct {
	*loginConn
	client *client.Client
	inbox  inbox // for lock and batch requests, which bypass client

	tenant string
	long   int          // waits and streams in flight; guarded by admit.WaitPool
	refs   atomic.Int64 // requests and background cleanups
	used   bool         // since the last sweep; guarded by callerTable.mu
}

// callerKey distinguishes callers that share a login.
type callerKey struct {
	from   netip.Addr
	tenant string
	// renewsOrReleases is set for renewals and releases, which use a separate caller. Behind a proxy
	// many programs share an address, and one program's polling must not cause another to lose its
	// lock.
	renewsOrReleases bool
}

// callerTable holds the callers of one login.
type callerTable struct {
	mu     sync.Mutex
	all    map[callerKey]*caller
	sweep  *time.Timer
	closed bool
}

// connect authenticates the request and returns its caller. Call done after use.
func (c *call) connect() (*caller, error) {
	p := &c.g.callers
	a := attempt{login: c.login}
	if op := c.operation; op != nil && op.outer.login == c.login {
		a.key, a.from = op.outer.x.loginConn.key, op.outer.from
	} else {
		a.key, a.from = p.keyOf(c.login), addressOf(c.r.RemoteAddr)
	}
	conn, err := p.acquire(c.ctx, &a)
	if err == errTooManyFailures || err == errTooManyLogins {
		conn, err = c.connectHolder(a, err)
	}
	switch {
	case err == errWrongLogin:
		return nil, c.wrongLogin()
	case err == errTooManyLogins:
		return nil, c.overloaded(err)
	case err != nil:
		return nil, err
	}
	c.from = a.from
	c.tenant = c.presumedTenant(conn)
	x, err := p.callerOf(conn, c.callerKey())
	if err != nil {
		p.release(conn)
	}
	return x, c.blameLogin(conn, err)
}

// blameLogin replaces the error of a request that was not executed because NATS revoked its login.
// Such a request found the connection before the reconnect failed, and no other node would serve it.
func (c *call) blameLogin(conn *loginConn, err error) error {
	if codeOf(err) == coorddv1.CodeNotLeader && conn.nc.IsClosed() && rejectsLogin(conn.nc.LastError()) {
		return c.wrongLogin()
	}
	return err
}

func (c *call) callerKey() callerKey { return callerKey{c.from, c.tenant, c.priority != admit.Normal} }

// shareOf returns the key of the caller that a new address uses.
func (p *callers) shareOf(key callerKey) callerKey {
	p.callersMu.Lock()
	defer p.callersMu.Unlock()
	if !p.callers.Admits(key.tenant, 1) {
		key.from = netip.Addr{}
	}
	if p.callers.Total() >= 4*maxCallers { // a login may have any number of namespaces
		return callerKey{renewsOrReleases: key.renewsOrReleases}
	}
	key.tenant = strings.Clone(key.tenant)
	return key
}

func (p *callers) countCaller(x *caller, n int) {
	p.callersMu.Lock()
	defer p.callersMu.Unlock()
	p.callers.Add(x.tenant, n)
}

// callerOf returns a caller on a connection, creating the caller if necessary.
func (p *callers) callerOf(conn *loginConn, key callerKey) (*caller, error) {
	t := &conn.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, errStopping
	}
	x := t.all[key]
	if x == nil {
		key = p.shareOf(key)
		x = t.all[key]
	}
	if x == nil {
		cl, err := p.g.newClient(conn.nc)
		if err != nil {
			return nil, errConnClosed
		}
		if t.all == nil {
			t.all = make(map[callerKey]*caller)
			t.sweep = time.AfterFunc(p.g.cfg.KeepCaller, func() { p.sweepCallers(conn) })
		}
		x = &caller{loginConn: conn, client: cl, tenant: key.tenant}
		t.all[key] = x
		p.countCaller(x, 1)
	}
	x.used = true
	x.refs.Add(1)
	return x, nil
}

// newClient returns a client of the cluster on a login's connection.
func (g *Gateway) newClient(nc *nats.Conn, opts ...client.Option) (*client.Client, error) {
	// The gateway selects the namespace of each request, so the client needs no lookup.
	opts = append([]client.Option{client.WithNamespace(defaultNamespace)}, opts...)
	opts = append(opts, client.WithSubjectPrefix(g.cfg.SubjectPrefix))
	if g.cfg.Timeout != 0 {
		opts = append(opts, client.WithTimeout(g.cfg.Timeout))
	}
	return client.New(nc, opts...)
}

// retain adds a reference to a caller that is already in use.
func (g *Gateway) retain(x *caller) {
	x.refs.Add(1)
	g.callers.mu.Lock()
	defer g.callers.mu.Unlock()
	x.users++
}

// done releases a reference to a caller.
func (p *callers) done(x *caller) {
	x.refs.Add(-1)
	p.release(x.loginConn)
}

func (t *callerTable) clients() (all []*client.Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, x := range t.all {
		all = append(all, x.client)
	}
	return all
}

// sweepCallers closes the callers that were idle since the last sweep, and an unused connection for
// notifications.
func (p *callers) sweepCallers(conn *loginConn) {
	defer conn.closeNotifications()
	t := &conn.table
	var idle []*caller
	t.mu.Lock()
	for key, x := range t.all {
		if !x.used && x.refs.Load() == 0 {
			idle = append(idle, x)
			delete(t.all, key)
		}
		x.used = false
	}
	if !t.closed {
		t.sweep.Reset(p.g.cfg.KeepCaller)
	}
	t.mu.Unlock()
	for _, x := range idle {
		p.closeCaller(x)
	}
}

func (p *callers) closeCallers(t *callerTable) {
	t.mu.Lock()
	all := t.all
	t.all = nil
	t.closed = true
	if t.sweep != nil {
		t.sweep.Stop()
	}
	t.mu.Unlock()
	for _, x := range all {
		p.closeCaller(x)
	}
}

func (p *callers) closeCaller(x *caller) {
	_ = x.client.Close() // the client has no session
	x.inbox.close()
	p.countCaller(x, -1)
}
