package gateway

import (
	"container/list"
	"context"
	crand "crypto/rand"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/pkg/client"
)

const (
	// connectTimeout is long, because the server verifies passwords sequentially.
	connectTimeout = 10 * time.Second
	// maxLogins limits the number of NATS connections. At the limit, the least recently used idle
	// connection of a tenant above its share is closed. Logins in use may reach twice the limit.
	maxLogins = 256
	// rejectionTTL is how long a login rejection from NATS is cached.
	rejectionTTL = 5 * time.Second
)

var (
	errWrongLogin   = errors.New("authentication failed")
	errLoginRevoked = reject(coorddv1.CodeDenied, "the user was removed, or its password was changed")
	errConnClosed   = reject(coorddv1.CodeNotLeader, "this node lost its NATS connection: retry on another node")
)

// loginKey identifies a login without revealing its password.
type loginKey [sha256.Size]byte

// loginConn is the NATS connection of one login. All callers with that login share it.
type loginConn struct {
	key    loginKey
	ready  chan struct{} // closed when the connection is established or has failed
	err    error
	nc     *nats.Conn
	closed context.Context // canceled with a cause when nc is permanently closed
	cancel context.CancelCauseFunc

	onClose   cancelGroup // long requests, which end with closed
	denials   denials
	repairer  natsconn.Repairer
	tenants   loginTenants
	charged   atomic.Bool // tenant is final
	displaced atomic.Bool // by the login of another tenant

	// Guarded by callers.mu.
	users  int
	tenant string
	number uint64 // in the order of opening
	// from holds the addresses that have used this login. The login limit does not apply to this
	// login at these addresses.
	from        map[netip.Addr]struct{}
	namespaces  map[string]struct{} // namespaces where the login was verified for a holder
	idleElement *list.Element       // element of the idle list; nil while in use
	since       time.Time           // idle since
	removed     bool                // removed from the table; closed after its last use

	table      callerTable
	streams    streamTable
	snowflakes snowflakeSources
}

// callers caches one connection per login, so that NATS verifies a password hash once instead of on
// every request.
type callers struct {
	g    *Gateway
	salt []byte // for login keys, so that no key derives from a password alone

	callersMu sync.Mutex
	callers   fair.Pool // of all logins

	// Every request of every tenant needs mu, so its holder must not call a method of nats.Conn: those
	// methods wait while the connection writes.
	mu        sync.Mutex
	all       map[loginKey]*loginConn
	logins    fair.Pool // counts all
	opened    uint64
	idle      *list.List // least recently used first
	sweep     *time.Timer
	closed    bool
	failures  loginLimit
	pending   map[netip.Addr][]*loginConn // logins that NATS has not checked yet
	anonymous time.Time                   // anonymous requests are rejected until this time
}

func (p *callers) init(g *Gateway) {
	p.g = g
	p.callers.Capacity = maxCallers
	p.logins.Capacity = maxLogins
	p.salt = make([]byte, sha256.Size)
	_, _ = crand.Read(p.salt) // crypto/rand.Read never fails
	p.all = make(map[loginKey]*loginConn)
	p.idle = list.New()
	p.failures = make(loginLimit)
	p.pending = make(map[netip.Addr][]*loginConn)
}

func (p *callers) keyOf(login Login) loginKey {
	text := append(make([]byte, 0, 256), p.salt...)
	text = strconv.AppendInt(text, int64(login.Role), 10)
	text = strconv.AppendBool(text, login.Certificate)
	text = strconv.AppendQuote(text, login.User)
	return sha256.Sum256(strconv.AppendQuote(text, login.Password))
}

// attempt is one request's attempt to log in.
type attempt struct {
	login Login
	key   loginKey
	from  netip.Addr

	holder   *holder // live session whose secret the request carries, or nil
	verified bool    // NATS has just accepted the login for the holder's namespace
}

// acquire returns a login's connection, connecting if necessary. Call release after use.
func (p *callers) acquire(ctx context.Context, a *attempt) (*loginConn, error) {
	if err := p.lockForAttempt(ctx, a); err != nil {
		return nil, err
	}
	x, remember, err := p.admitLocked(a)
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case <-x.ready:
		err = x.err
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		p.release(x)
		return nil, err
	}
	if remember || a.verified {
		p.mu.Lock()
		defer p.mu.Unlock()
		if remember {
			addBounded(x.from, a.from)
		}
		if a.verified {
			addBounded(x.namespaces, a.holder.ns)
		}
	}
	return x, nil
}

func addBounded[K comparable](set map[K]struct{}, key K) {
	if len(set) >= maxFailingAddresses {
		clear(set)
	}
	set[key] = struct{}{}
}

// admitLocked applies the limits and adds a reference to the login's connection. If remember is
// true, the caller must add the address to loginConn.from once NATS accepts the login.
func (p *callers) admitLocked(a *attempt) (x *loginConn, remember bool, err error) {
	if p.closed {
		return nil, false, errStopping
	}
	x = p.all[a.key]
	if x != nil && x.broken() {
		p.forgetLocked(x)
		x = nil
	}
	// A certificate is already verified, so the limit on password guesses does not apply.
	if !a.login.Certificate && !x.verifiedFrom(a.from) {
		now := time.Now()
		f := p.failures.of(a.from, now)
		switch {
		case a.login == (Login{}) && x == nil && now.Before(p.anonymous):
			return nil, false, errWrongLogin
		case a.login != (Login{}) && f.blocked():
			// Do not record the address for a holder's login. Recorded logins are exempt from the
			// limit, so their passwords could be guessed without restriction.
			if !a.verified && !(x.verifiedFor(a.holder) && f.allowsSession(a.holder)) {
				return nil, false, errTooManyFailures
			}
		case x == nil && f.hasCachedRejection(a.key, now):
			return nil, false, errWrongLogin
		default:
			remember = true
		}
	}
	if x == nil {
		if !p.makeRoomLocked(a.holder != nil) {
			return nil, false, errTooManyLogins
		}
		x = &loginConn{
			key:        a.key,
			ready:      make(chan struct{}),
			from:       make(map[netip.Addr]struct{}),
			namespaces: make(map[string]struct{}),
		}
		p.all[a.key] = x
		p.logins.Add(unverified, 1)
		p.opened++
		x.number = p.opened
		p.pending[a.from] = append(p.pending[a.from], x)
		go p.connect(x, a.login, a.from) // bounded by connectTimeout
	}
	x.users++
	if x.idleElement != nil {
		p.idle.Remove(x.idleElement)
		x.idleElement = nil
	}
	return x, remember, nil
}

// lockForAttempt locks the mutex, unless ctx is canceled. The first use of a login from an address
// waits if that address has enough pending logins to reach its failure limit. Otherwise concurrent
// password guesses would all reach NATS.
func (p *callers) lockForAttempt(ctx context.Context, a *attempt) error {
	for {
		p.mu.Lock()
		pending := p.pending[a.from]
		if len(pending) == 0 || a.login.Certificate || p.all[a.key].verifiedFrom(a.from) ||
			p.failures.of(a.from, time.Now()).total()+len(pending) < maxFailures {
			return nil
		}
		checked := pending[0].ready
		p.mu.Unlock()
		select {
		case <-checked:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (x *loginConn) verifiedFrom(from netip.Addr) bool {
	if x == nil {
		return false
	}
	_, known := x.from[from]
	return known
}

func (x *loginConn) verifiedFor(h *holder) bool {
	if x == nil || h == nil {
		return false
	}
	_, verified := x.namespaces[h.ns]
	return verified
}

// broken reports whether the connection has permanently failed, for example because its user was
// removed.
func (x *loginConn) broken() bool {
	select {
	case <-x.ready:
		return x.err != nil || x.closed.Err() != nil
	default:
		return false
	}
}

// connection returns the options of a login's connection. The connection reconnects automatically
// because waiting requests depend on it.
func connection(login Login) []nats.Option {
	return []nats.Option{
		nats.Name("coordd HTTP " + login.User),
		nats.Timeout(connectTimeout),
		nats.MaxReconnects(-1), // the connection still closes after two authentication failures
		nats.ReconnectBufSize(-1),
		nats.CustomReconnectDelay(func(int) time.Duration { return 20*time.Millisecond + rand.N(80*time.Millisecond) }),
		nats.FlusherTimeout(2 * time.Second),
		// Reconnect after a failed write, because the server would otherwise miss any subscription
		// in the lost data.
		nats.ReconnectOnFlusherError(),
		client.PrivateInbox,
	}
}

func rejectsLogin(err error) bool {
	return errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) ||
		errors.Is(err, nats.ErrAuthRevoked)
}

// dial connects to NATS with a login. It returns errWrongLogin if NATS rejects the login.
func (p *callers) dial(login Login, opts ...nats.Option) (*nats.Conn, error) {
	nc, err := p.g.cfg.Connect(login, append(opts, connection(login)...)...)
	switch {
	case rejectsLogin(err), codeOf(err) == coorddv1.CodeBadName: // no user has an oversized name
		return nil, errWrongLogin
	case err != nil:
		return nil, reject(coorddv1.CodeNotLeader, "this node failed to connect to NATS: %v", err)
	}
	return nc, nil
}

// connect establishes x and records the result.
func (p *callers) connect(x *loginConn, login Login, from netip.Addr) {
	x.closed, x.cancel = context.WithCancelCause(context.Background())
	x.nc, x.err = p.dial(login, nats.ErrorHandler(x.natsError), nats.ClosedHandler(x.closeWith))
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case x.err != errWrongLogin, login.Certificate:
	case login == (Login{}):
		p.anonymous = time.Now().Add(rejectionTTL)
	default:
		p.failures.add(from, x.key, nil, time.Now())
	}
	p.pending[from] = slices.DeleteFunc(p.pending[from], func(y *loginConn) bool { return y == x })
	if len(p.pending[from]) == 0 {
		delete(p.pending, from)
	}
	close(x.ready)
}

// closeWith ends the login's long requests, because one of its connections is permanently closed.
func (x *loginConn) closeWith(nc *nats.Conn) {
	if rejectsLogin(nc.LastError()) {
		x.cancel(errLoginRevoked)
	} else {
		x.cancel(errConnClosed)
	}
}

func (x *loginConn) natsError(nc *nats.Conn, sub *nats.Subscription, err error) {
	for _, cl := range x.table.clients() {
		cl.NATSError(nc, sub, err)
	}
	x.denials.report(err)
	x.repairer.Note(nc, err)
	x.streams.dropDenied(err)
}

// release releases a reference to a connection.
func (p *callers) release(x *loginConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x.users--
	switch {
	case x.users > 0:
	case x.removed:
		go p.end(x)
	case p.closed:
	case x.broken():
		p.forgetLocked(x)
	default:
		x.since = time.Now()
		x.idleElement = p.idle.PushBack(x)
		p.sweepLocked()
	}
}

// forgetLocked removes a connection from the table. It is closed after its last use.
func (p *callers) forgetLocked(x *loginConn) {
	if p.all[x.key] == x {
		delete(p.all, x.key)
		p.logins.Add(x.tenant, -1)
	}
	if x.idleElement != nil {
		p.idle.Remove(x.idleElement)
		x.idleElement = nil
	}
	x.removed = true
	if x.users == 0 {
		go p.end(x)
	}
}

func (p *callers) end(x *loginConn) {
	<-x.ready
	if x.err != nil {
		return
	}
	for _, cl := range x.snowflakes.clients {
		_ = cl.Close() // unreleased worker IDs are freed when their leases expire
	}
	p.closeCallers(&x.table)
	x.nc.Close()
	x.closeNotifications()
}

// sweepLocked schedules a sweep for the time at which the oldest idle connection expires.
func (p *callers) sweepLocked() {
	if p.sweep != nil || p.idle.Len() == 0 || p.closed {
		return
	}
	oldest := p.idle.Front().Value.(*loginConn)
	p.sweep = time.AfterFunc(p.g.cfg.KeepCaller-time.Since(oldest.since), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.sweep = nil
		for e := p.idle.Front(); e != nil; e = p.idle.Front() {
			if time.Since(e.Value.(*loginConn).since) < p.g.cfg.KeepCaller {
				break
			}
			p.forgetLocked(e.Value.(*loginConn))
		}
		p.sweepLocked()
	})
}

func (p *callers) close() {
	p.mu.Lock()
	p.closed = true
	if p.sweep != nil {
		p.sweep.Stop()
	}
	var all []*loginConn
	for _, x := range p.all {
		all = append(all, x)
	}
	p.mu.Unlock()
	var wg sync.WaitGroup
	for _, x := range all {
		select {
		case <-x.ready:
			wg.Go(func() { p.end(x) })
		default: // still connecting; do not wait, because the attempt cannot be canceled
			go p.end(x)
		}
	}
	wg.Wait()
}
