package gateway

import (
	"container/list"
	"context"
	crand "crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

const (
	// connectTimeout is long, since the server compares passwords one after the other.
	connectTimeout = 10 * time.Second
	// maxCallers bounds the connections. Beyond it the one goes that was not used for longest.
	maxCallers = 256
	// A caller's address has maxWrong wrong passwords in wrongPeriod; then it has to wait. Logins that are known go on.
	maxWrong, wrongPeriod = 10, time.Minute
	// maxWrongAddresses bounds whose wrong passwords are counted.
	maxWrongAddresses = 10_000
	// strangersAgain is how long NATS is believed that it lets nobody in without a name.
	strangersAgain = 5 * time.Second
)

// caller is somebody's connection to NATS.
type caller struct {
	key    [sha256.Size]byte
	ready  chan struct{} // closed when it is connected, or has failed
	err    error
	nc     *nats.Conn
	client *client.Client
	denied sync.Map // of *denial: who is to be told when NATS refuses a subject

	// Guarded by callers.mu.
	users int
	from  map[netip.Addr]struct{} // where it was used from: there it goes on whatever others try
	place *list.Element           // among those that nobody uses; nil: somebody does
	since time.Time               // in that place
	gone  bool                    // out of the table: closed with its last use

	flakes flakes
}

// callers keeps connections for a while: a password is compared with its hash once, not with each request.
type callers struct {
	g   *Gateway
	key []byte // of the table's keys, so that nothing in memory is made of a password alone

	mu        sync.Mutex
	all       map[[sha256.Size]byte]*caller
	idle      *list.List // the one that was not used for longest first
	sweep     *time.Timer
	closed    bool
	wrong     map[netip.Addr]*tries
	pending   map[netip.Addr][]*caller // logins that NATS has not judged yet
	strangers time.Time                // until then nobody is let in without a name
}

// tries are somebody's wrong passwords.
type tries struct {
	count int
	since time.Time
}

func (p *callers) init(g *Gateway) {
	p.g, p.key = g, make([]byte, sha256.Size)
	_, _ = crand.Read(p.key) // crypto/rand.Read never fails
	p.all, p.idle, p.wrong = make(map[[sha256.Size]byte]*caller), list.New(), make(map[netip.Addr]*tries)
	p.pending = make(map[netip.Addr][]*caller)
}

func (p *callers) keyOf(who Login) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%s%d %q %q", p.key, who.Role, who.User, who.Password))
}

// connect returns the connection of whoever sent a request. It is given back with done.
func (c *call) connect() (*caller, error) {
	p := &c.g.callers
	key := p.keyOf(c.login)
	from := addressOf(c.r.RemoteAddr)
	if err := p.lockInTurn(c.ctx, key, from); err != nil {
		return nil, err
	}
	x := p.all[key]
	switch {
	case p.closed:
		p.mu.Unlock()
		return nil, errStopping
	case x != nil && x.broken():
		p.forgetLocked(x)
		x = nil
	}
	if !x.knows(from) && c.login != (Login{}) && !p.mayTryLocked(from) {
		p.mu.Unlock()
		return nil, tooManyTries()
	}
	if x == nil {
		if e := p.mayConnectLocked(c); e != nil {
			p.mu.Unlock()
			return nil, e
		}
		x = &caller{key: key, ready: make(chan struct{}), from: make(map[netip.Addr]struct{})}
		p.all[key], p.pending[from] = x, append(p.pending[from], x)
		go p.connect(x, c.login, from) // ends with the connection's own time-out
	}
	x.users++
	if x.place != nil {
		p.idle.Remove(x.place)
		x.place = nil
	}
	p.mu.Unlock()
	select {
	case <-x.ready:
	case <-c.ctx.Done():
		p.done(x)
		return nil, context.Cause(c.ctx)
	}
	if x.err != nil {
		p.done(x)
		if errors.Is(x.err, errWrongLogin) {
			if c.login == (Login{}) {
				return nil, c.unauthorized("NATS lets nobody in without a name: %s", howToLogIn)
			}
			return nil, c.unauthorized("NATS does not let %q in with this password", c.login.User)
		}
		return nil, x.err
	}
	p.remember(x, from)
	return x, nil
}

// lockInTurn takes the mutex, unless ctx ends. A login that is new to an address waits while as many are under way from there as may still
// be wrong: passwords that come together would otherwise all be compared.
func (p *callers) lockInTurn(ctx context.Context, key [sha256.Size]byte, from netip.Addr) error {
	for {
		p.mu.Lock()
		pending := p.pending[from]
		if len(pending) == 0 || p.all[key].knows(from) || p.wrongLocked(from)+len(pending) < maxWrong {
			return nil
		}
		judged := pending[0].ready
		p.mu.Unlock()
		select {
		case <-judged:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// judged ends a login that was under way.
func (p *callers) judged(x *caller, from netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pending[from] = slices.DeleteFunc(p.pending[from], func(y *caller) bool { return y == x }); len(p.pending[from]) == 0 {
		delete(p.pending, from)
	}
	close(x.ready)
}

func (x *caller) knows(from netip.Addr) bool {
	if x == nil {
		return false
	}
	_, known := x.from[from]
	return known
}

// remember notes that somebody was let in from an address.
func (p *callers) remember(x *caller, from netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(x.from) >= maxWrongAddresses {
		clear(x.from)
	}
	x.from[from] = struct{}{}
}

// broken reports whether the connection has ended for good: its user is gone, say.
func (x *caller) broken() bool {
	select {
	case <-x.ready:
		return x.err != nil || x.nc.IsClosed()
	default:
		return false
	}
}

var errWrongLogin = errors.New("NATS refuses the login")

func (p *callers) mayConnectLocked(c *call) error {
	if c.login == (Login{}) && time.Now().Before(p.strangers) {
		return c.unauthorized("NATS lets nobody in without a name: %s", howToLogIn)
	}
	for len(p.all) >= maxCallers {
		oldest := p.idle.Front()
		if oldest == nil {
			return refuse(coorddv1.CodeBusy, "%d users are served, and this node takes no more at a time", maxCallers)
		}
		p.forgetLocked(oldest.Value.(*caller))
	}
	return nil
}

// connection are the options of a caller's connection. It is there for others to wait on, so it comes back by itself.
func connection(who Login) []nats.Option {
	return []nats.Option{
		nats.Name("coordd HTTP " + who.User),
		nats.Timeout(connectTimeout),
		nats.MaxReconnects(-1), // two refusals of the login end it all the same
		nats.ReconnectBufSize(-1),
		nats.CustomReconnectDelay(func(int) time.Duration { return 20*time.Millisecond + rand.N(80*time.Millisecond) }),
		nats.FlusherTimeout(2 * time.Second),
		nats.ReconnectOnFlusherError(), // or a subscription that was not written would stay unknown to the server
		client.PrivateInbox,
	}
}

// connect connects x, and says how it went.
func (p *callers) connect(x *caller, who Login, from netip.Addr) {
	defer p.judged(x, from)
	nc, err := p.g.cfg.Connect(who, connection(who)...)
	switch {
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired), errors.Is(err, nats.ErrAuthRevoked):
		x.err = errWrongLogin
		p.mu.Lock()
		defer p.mu.Unlock()
		if who == (Login{}) {
			p.strangers = time.Now().Add(strangersAgain)
		} else {
			p.failedLocked(from)
		}
		return
	case err != nil:
		x.err = refuse(coorddv1.CodeNotLeader, "this node does not reach NATS: %v", err)
		return
	}
	if x.client, err = p.g.newClient(nc); err != nil {
		nc.Close()
		x.err = err
		return
	}
	nc.SetErrorHandler(x.natsError)
	x.nc = nc
}

// newClient returns a client of the cluster on a caller's connection.
func (g *Gateway) newClient(nc *nats.Conn, opts ...client.Option) (*client.Client, error) {
	opts = append(opts, client.WithSubjectPrefix(g.cfg.SubjectPrefix))
	if g.cfg.Timeout != 0 {
		opts = append(opts, client.WithTimeout(g.cfg.Timeout))
	}
	return client.New(nc, opts...)
}

// denies reports whether an error of a connection is the refusal of a subject. All requests of a user share the connection.
func denies(err error, subject string) bool {
	return errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), subject)
}

type denial struct {
	subject string
	tell    func()
}

// onDenial has tell called when NATS refuses a subject, until stop.
func (x *caller) onDenial(subject string, tell func()) (stop func()) {
	d := &denial{subject, tell}
	x.denied.Store(d, nil)
	return func() { x.denied.Delete(d) }
}

func (x *caller) natsError(nc *nats.Conn, sub *nats.Subscription, err error) {
	x.client.NATSError(nc, sub, err)
	for key := range x.denied.Range {
		if d := key.(*denial); denies(err, d.subject) {
			d.tell()
		}
	}
}

// keep counts one more use of a connection that is in use.
func (g *Gateway) keep(x *caller) {
	g.callers.mu.Lock()
	defer g.callers.mu.Unlock()
	x.users++
}

// done gives a connection back.
func (p *callers) done(x *caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x.users--
	switch {
	case x.users > 0, p.closed:
	case x.gone:
		go x.end()
	case x.broken():
		p.forgetLocked(x)
	default:
		x.since, x.place = time.Now(), p.idle.PushBack(x)
		p.sweepLocked()
	}
}

// forgetLocked takes a connection out of the table. It is closed when nobody uses it.
func (p *callers) forgetLocked(x *caller) {
	if p.all[x.key] == x {
		delete(p.all, x.key)
	}
	if x.place != nil {
		p.idle.Remove(x.place)
		x.place = nil
	}
	if x.gone = true; x.users == 0 {
		go x.end()
	}
}

func (x *caller) end() {
	<-x.ready
	if x.client != nil {
		for _, cl := range append(x.flakes.clients, x.client) {
			_ = cl.Close() // what it can't give back in time ends with its lease
		}
		x.nc.Close()
	}
}

// sweepLocked has those closed whose time is over, as long as there are any.
func (p *callers) sweepLocked() {
	if p.sweep != nil || p.idle.Len() == 0 || p.closed {
		return
	}
	p.sweep = time.AfterFunc(p.g.cfg.KeepCaller, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.sweep = nil
		for e := p.idle.Front(); e != nil && time.Since(e.Value.(*caller).since) >= p.g.cfg.KeepCaller; e = p.idle.Front() {
			p.forgetLocked(e.Value.(*caller))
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
	var all []*caller
	for _, x := range p.all {
		all = append(all, x)
	}
	p.mu.Unlock()
	var wg sync.WaitGroup
	for _, x := range all {
		select {
		case <-x.ready:
			wg.Go(x.end)
		default: // NATS does not answer, and connecting can't be broken off
			go x.end()
		}
	}
	wg.Wait()
}

// addressOf is whose tries are counted: an address, of IPv6 the network that one customer has.
func addressOf(remote string) netip.Addr {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	a, _ := netip.ParseAddr(host)
	if a = a.Unmap(); a.Is6() {
		if p, err := a.WithZone("").Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return a
}

func tooManyTries() error {
	e := refuse(coorddv1.CodeBusy, "too many wrong passwords came from this address: try again in a minute")
	e.after = int(wrongPeriod / time.Second)
	return e
}

func (p *callers) mayTryLocked(from netip.Addr) bool { return p.wrongLocked(from) < maxWrong }

func (p *callers) wrongLocked(from netip.Addr) int {
	if t := p.wrong[from]; t != nil && time.Since(t.since) <= wrongPeriod {
		return t.count
	}
	return 0
}

// failed counts a wrong token; false: there were too many.
func (p *callers) failed(remote string) bool {
	from := addressOf(remote)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mayTryLocked(from) {
		return false
	}
	p.failedLocked(from)
	return true
}

func (p *callers) failedLocked(from netip.Addr) {
	t := p.wrong[from]
	if t == nil || time.Since(t.since) > wrongPeriod {
		if len(p.wrong) >= maxWrongAddresses {
			clear(p.wrong)
		}
		t = &tries{since: time.Now()}
		p.wrong[from] = t
	}
	t.count++
}
