package gateway

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/client"
)

// Base is what all routes begin with.
const Base = "/api/v1"

// Config says what a gateway runs on. Connect is required.
type Config struct {
	// Connect connects to NATS as somebody, with the options given. The gateway closes the connection.
	Connect func(who Login, opts ...nats.Option) (*nats.Conn, error)
	Node    string // the name of this one
	// SubjectPrefix is the cluster's --subject-prefix.
	SubjectPrefix string
	// Home returns the namespace that a user means who names none, "" for the usual one. nil: always that.
	Home func(user string) string
	// CutOff reports whether NATS is known to carry nothing between this node and a majority. nil: never.
	CutOff func() bool
	// Origins are the web pages that may use the API besides the node's own, as https://host:port.
	Origins []string
	// MaxLong bounds the requests that wait or stream; 0: 4,096.
	MaxLong int
	// KeepCaller is how long a caller's connection to NATS stays that nobody uses; 0: a minute.
	KeepCaller time.Duration
	// Timeout bounds one request to the cluster, retries included; 0: the client's default.
	Timeout time.Duration
	// Version is that of the program, for the description.
	Version string

	Logger   hclog.Logger // nil: none
	Observer Observer     // nil: none
}

// Observer is told what was answered, for metrics: by which route (its pattern, or none), with which code (OK, CANCELED, or that of the
// error), and whether it is one that may wait or stream. It must be quick.
type Observer interface {
	HTTPDone(route, code string, took time.Duration, long bool)
}

// Gateway answers HTTP requests. Call Close in the end.
type Gateway struct {
	cfg     Config
	prefix  string // of all subjects, with its dot
	callers callers
	tokens  atomic.Pointer[Tokens]
	long    atomic.Int64 // requests under way that wait or stream

	ctx    context.Context // ends with Close
	cancel context.CancelCauseFunc

	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup // requests, and what goes on after them
}

// New returns a gateway. Nothing connects before the first request.
func New(cfg Config) *Gateway {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	cfg.MaxLong, cfg.KeepCaller = cmp.Or(cfg.MaxLong, 4096), cmp.Or(cfg.KeepCaller, time.Minute)
	g := &Gateway{cfg: cfg, prefix: subjects.Begin(cfg.SubjectPrefix)}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	g.callers.init(g)
	return g
}

// SetTokens replaces the tokens that are taken in place of a name and password.
func (g *Gateway) SetTokens(t *Tokens) { g.tokens.Store(t) }

// errStopping ends what is under way when the node stops.
var errStopping = refuse(coorddv1.CodeNotLeader, "this node is stopping: ask another one")

// enter counts a request, unless the gateway is closed.
func (g *Gateway) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Add(1)
	}
	return !g.closed
}

// closeLimit is how long Close lets those finish who give up a lock that nobody waits for any more.
const closeLimit = 2 * time.Second

// Close ends all waits and streams, and the connections. What does not take its answer is left to the HTTP server.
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
	case <-time.After(closeLimit): // what they would have released ends with its TTL
	}
	g.callers.close()
}

// call is one request.
type call struct {
	g         *Gateway
	w         http.ResponseWriter
	r         *http.Request
	ctx       context.Context // that of the request, and it ends with the gateway
	route     *route
	segment   map[string]string // of the path, by their names in the route
	params    params
	ns        string
	login     Login
	x         *caller          // its connection; nil: the route needs none
	op        *client.Operator // in its namespace
	arrived   time.Time
	wrote     bool
	long      bool // it may wait or stream
	keepPlace bool // in the queue, though the connection ends
}

// Routes lists the routes as an Observer is told them.
func Routes() (list []string) {
	for _, r := range routes {
		list = append(list, r.String())
	}
	return list
}

// Serves reports whether a request is one for a gateway.
func Serves(r *http.Request) bool {
	return r.URL.Path == Base || strings.HasPrefix(r.URL.Path, Base+"/")
}

// Loading answers in the place of a gateway that is not there yet.
func Loading(w http.ResponseWriter) {
	writeError(w, refuse(coorddv1.CodeNotLeader, "this node is still loading its state"))
}

// Misdirected answers a request for a host that this node is not.
func Misdirected(w http.ResponseWriter, text string) {
	e := refuse(coorddv1.CodeDenied, "%s", text)
	e.status = http.StatusMisdirectedRequest
	writeError(w, e)
}

// safeHeaders are those of every answer.
var safeHeaders = http.Header{
	"Cache-Control":           {"no-store"},
	"X-Content-Type-Options":  {"nosniff"},
	"Content-Security-Policy": {"default-src 'none'; frame-ancestors 'none'"},
}

// ServeHTTP answers requests below Base.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !g.enter() {
		writeError(w, errStopping)
		return
	}
	defer g.wg.Done()
	c := &call{g: g, w: w, r: r, arrived: time.Now()}
	var stop func()
	c.ctx, stop = joined(r.Context(), g.ctx)
	defer stop()
	maps.Copy(w.Header(), safeHeaders)
	code := codeOK
	if err := c.serve(); err != nil {
		if code = codeOf(err); errors.Is(err, context.Canceled) && r.Context().Err() != nil {
			code = codeCanceled
		}
		if !c.wrote {
			writeError(w, err)
		}
	}
	if g.cfg.Observer != nil {
		name := "none"
		if c.route != nil {
			name = c.route.String()
		}
		g.cfg.Observer.HTTPDone(name, code, time.Since(c.arrived), c.long)
	}
}

// joined returns a context that ends with either of two.
func joined(a, b context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(a)
	stop := context.AfterFunc(b, func() { cancel(context.Cause(b)) })
	return ctx, func() { stop(); cancel(nil) }
}

// serve finds out who wants what, and has it done.
func (c *call) serve() (err error) {
	if done, err := c.checkOrigin(); done || err != nil {
		return err
	}
	if c.route, c.segment, err = find(c.r.Method, strings.TrimPrefix(c.r.URL.EscapedPath(), Base)); err != nil {
		return err
	}
	if c.login, err = c.readLogin(); err != nil {
		return err
	}
	if !c.route.public { // before anything is said of what else is wrong
		if c.x, err = c.connect(); err != nil {
			return err
		}
		defer c.g.callers.done(c.x)
		if !c.route.allows(c.login.Role) {
			return refuse(coorddv1.CodeDenied, "this token may not do that: log in with the name and password of a NATS user who may")
		}
	}
	if c.params, err = readParams(c.w, c.r, c.route); err != nil {
		return err
	}
	if c.ns, err = c.namespace(); err != nil {
		return err
	}
	if c.x != nil {
		if c.op, err = c.x.client.Operator().In(c.ns); err != nil {
			return err
		}
	}
	if err := c.checkName(); err != nil {
		return err
	}
	if c.long = c.route.long && !c.triesOnce(); c.long {
		if c.g.long.Add(1) > int64(c.g.cfg.MaxLong) {
			c.g.long.Add(-1)
			return refuse(coorddv1.CodeBusy, "this node has %d requests that wait or stream, and takes no more", c.g.cfg.MaxLong)
		}
		defer c.g.long.Add(-1)
	}
	return c.inItsWords(c.route.serve(c))
}

// later does something that must not end with the request, within limit. The caller's connection stays for it.
func (c *call) later(limit time.Duration, do func(context.Context)) {
	c.g.keep(c.x)
	c.g.wg.Go(func() {
		defer c.g.callers.done(c.x)
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		do(ctx)
	})
}
