package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// Client is a client for one namespace of a coordd cluster. It is safe for concurrent use.
//
// Its methods run in a default session, which the client opens on first use and replaces on the
// next use after it ends. Use [Client.NewSession] to open additional sessions, which offer the same
// methods.
type Client struct {
	primitives

	cfg   config
	conn  *conn
	clock clock.Clock

	ctx    context.Context // for background work that outlives sessions
	cancel context.CancelFunc
	wg     sync.WaitGroup

	closing chan struct{} // closed when Close begins
	closer  closer

	mu               sync.Mutex
	closed           bool
	cluster          string // cluster ID; empty until a response reports it
	sessions         map[*Session]struct{}
	current          *Session
	opening          *openAttempt
	detectingSuspend bool // detectSuspend is running

	renewals *renewals
	releases releaseOrder

	totalsDenied atomic.Bool // see ping; NATS logs every denial

	cleanupSlots chan struct{} // has an element for each open cleanup session
}

// openAttempt is one attempt to open the default session, shared by all concurrent callers.
type openAttempt struct {
	began time.Duration
	done  chan struct{}
	s     *Session
	err   error
}

// New returns a client that uses an existing NATS connection. The client does not reconfigure the
// connection, and [Client.Close] leaves it open.
//
// Create the connection with nats.ReconnectBufSize(-1). Otherwise a buffered request may be sent
// after its call has already failed.
func New(nc *nats.Conn, opts ...Option) (*Client, error) {
	cfg, err := newConfig(opts)
	if err != nil {
		return nil, err
	}
	if len(cfg.nats) > 0 {
		return nil, errors.New("WithNATSOptions applies only to Connect, and so do WithLogin, WithCA and " +
			"WithCertificate; set the options on the connection passed to New")
	}
	c := newClient(cfg)
	return c, c.start(nc, nil)
}

// NATSError is a NATS error handler for a connection passed to [New]. Install it with
// nc.SetErrorHandler(c.NATSError), so that a call denied by NATS fails immediately instead of after
// its first attempt times out.
func (c *Client) NATSError(nc *nats.Conn, sub *nats.Subscription, err error) {
	c.conn.asyncError(nc, sub, err)
}

func newClient(cfg config) *Client {
	c := &Client{cfg: cfg, clock: cfg.clock, sessions: make(map[*Session]struct{}), closing: make(chan struct{})}
	c.primitives = primitives{c, newSequenceSet(c, cfg, c.session)}
	c.renewals = newRenewals(c)
	c.cleanupSlots = make(chan struct{}, cleanupSessions)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// start attaches the client to a connection. a is non-nil if the client owns the connection.
func (c *Client) start(nc *nats.Conn, a *leaderAffinity) error {
	if a != nil {
		a.sampledAt.Store(int64(c.clock.Now().Mono))
	}
	c.conn = newConn(nc, a, c.cfg.log, c.clock, c.cfg.prefix+subjects.ClusterStatus)
	c.conn.onReconnect = c.renewAll
	if !c.cfg.hasNamespace {
		c.conn.presumeNamespace()
	}
	if err := c.conn.start(); err != nil {
		return err
	}
	c.wg.Go(c.renewals.run)
	return nil
}

// Close closes all of the client's sessions, which releases their locks. It also closes the
// connection if [Connect] created it. An error means that the service did not confirm before the
// timeout; the remaining locks are then released when their sessions expire.
//
// A concurrent call waits for the same release and returns its result. Later calls return nil.
func (c *Client) Close() error {
	if !c.closer.begin() {
		return c.closer.wait(context.Background())
	}
	c.releaseWorkers()
	c.mu.Lock()
	c.closed = true
	close(c.closing)
	var sessions []*Session
	for s := range c.sessions {
		sessions = append(sessions, s)
	}
	c.mu.Unlock()

	results := make([]error, len(sessions))
	var closing sync.WaitGroup
	for i, s := range sessions {
		closing.Go(func() { results[i] = s.Close(context.Background()) })
	}
	closing.Wait()
	err := errors.Join(results...)
	c.closer.finish(err)
	for _, s := range sessions {
		s.wg.Wait()
		s.sequences.close()
	}
	c.cancel()
	c.sequences.close()
	c.wg.Wait()
	c.conn.stop()
	return err
}

// releaseWorkers releases the worker IDs of all Snowflakes while their sessions are still open. A
// worker ID that is not released before the timeout becomes available one window later.
func (c *Client) releaseWorkers() {
	c.mu.Lock()
	sets := []*sequenceSet{c.sequences}
	for s := range c.sessions {
		sets = append(sets, s.sequences)
	}
	c.mu.Unlock()
	var wg sync.WaitGroup
	for _, x := range sets {
		wg.Go(func() { x.releaseWorkers(context.Background()) })
	}
	wg.Wait()
}

// addSession registers a session with the client. It returns false if the client is closed.
func (c *Client) addSession(s *Session) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.sessions[s] = struct{}{}
	if !c.detectingSuspend && clock.CanSuspend(c.clock) {
		c.detectingSuspend = true
		since := c.clock.Now() // read the clock now, because the goroutine may start late
		if !c.shareDetector() {
			c.wg.Go(func() { detectSuspend(c.ctx, c.clock, since, c.handleResume) })
		}
	}
	return true
}

func (c *Client) removeSession(s *Session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed { // after Close starts, it works on its own copy of the session list
		delete(c.sessions, s)
	}
}

// spawn runs f in a goroutine whose context is canceled when the client closes; f must then return.
// spawn returns false if the client is already closed.
func (c *Client) spawn(f func(context.Context)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Go(func() { f(c.ctx) })
	return true
}

// background runs f in a goroutine whose context is canceled after d or when the client closes; f
// must then return.
func (c *Client) background(d time.Duration, f func(context.Context)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.wg.Go(func() {
		ctx, cancel := clock.WithTimeout(c.ctx, c.clock, d, context.DeadlineExceeded)
		defer cancel()
		f(ctx)
	})
}

// renewAll renews every session immediately, because events may have been lost during a reconnect.
func (c *Client) renewAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.sessions {
		s.renewNow()
	}
}

func (c *Client) clusterID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cluster
}

func (c *Client) recordClusterID(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cluster == "" {
		c.cluster = id
	}
}

// session returns the default session, opening it if necessary.
func (c *Client) session(ctx context.Context) (*Session, error) {
	for {
		c.mu.Lock()
		s, closed := c.current, c.closed
		c.mu.Unlock()
		if closed {
			return nil, fmt.Errorf("client is %w", ErrClosed)
		}
		if s != nil && s.Err() == nil {
			return s, nil
		}
		s, err := c.awaitOpening(ctx)
		if err != nil {
			return nil, err
		}
		if s.Err() == nil {
			return s, nil
		}
	}
}

// awaitOpening waits for a new default session. If an earlier call's attempt ends at the rate limit,
// this call continues until its own timeout.
func (c *Client) awaitOpening(ctx context.Context) (*Session, error) {
	began := c.clock.Now().Mono
	var rejection error
	expired := make(chan struct{})
	for {
		o := c.startOpening()
		if o == nil {
			return nil, fmt.Errorf("client is %w", ErrClosed)
		}
		select {
		case <-o.done:
		case <-expired:
			return nil, rejection
		case <-ctx.Done():
			return nil, fmt.Errorf("failed to open session: %w", c.conn.explainStall(contextError(ctx), o.began))
		}
		left := c.cfg.timeout - (c.clock.Now().Mono - began)
		if o.err == nil || left <= 0 || retry.ClassOf(o.err) != retry.Throttled {
			return o.s, o.err
		}
		if s := c.liveSession(); s != nil { // another waiting call was faster
			return s, nil
		}
		if rejection == nil {
			timer := c.clock.AfterFunc(left, func() { close(expired) })
			defer timer.Stop()
		}
		rejection = o.err
	}
}

// startOpening returns the pending attempt to open the default session, starting one if necessary.
// It returns nil if the client is closed.
func (c *Client) startOpening() *openAttempt {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.opening == nil && !c.closed {
		o := &openAttempt{done: make(chan struct{}), began: c.clock.Now().Mono}
		c.opening = o
		c.wg.Go(func() { c.openDefault(o) })
	}
	return c.opening
}

// openDefault opens the default session, independently of any caller's context.
func (c *Client) openDefault(o *openAttempt) {
	o.s, o.err = c.open(c.ctx, c.cfg)
	c.mu.Lock()
	if o.err == nil {
		c.current = o.s
	}
	c.opening = nil
	c.mu.Unlock()
	close(o.done)
}

// request sends a request that has no session sequence number and decodes the response into rep. It
// returns the send time of the successful attempt.
func (c *Client) request(
	ctx context.Context, cfg config, v *verb.Spec, name string, req, rep proto.Message,
) (instant, error) {
	if err := c.resolve(ctx, &cfg); err != nil {
		return instant{}, err
	}
	if watched := watchedClusterOf(ctx); watched != nil {
		watched.address(req)
	}
	if v := cfg.atAnyNode(v); v != nil {
		return c.readAnywhere(ctx, &cfg, v, name, req, rep)
	}
	return c.roundTrip(ctx, requestOptions{subject: cfg.subject(v, name), limit: cfg.timeout}, req, rep)
}

// requestOptions configures roundTrip.
type requestOptions struct {
	subject          string
	body             []byte        // if nil, req is encoded
	limit            time.Duration // timeout across all attempts
	firstTimeout     time.Duration // timeout of the first attempt, if longer than the default
	finalCode        string        // normally retryable error code to treat as final
	noLeaderAffinity bool          // see request
	anyNode          bool          // see request
	effect           effect        // see request
	resend           []byte        // see request
	hasFallback      bool          // see request
}

func (c *Client) roundTrip(ctx context.Context, q requestOptions, req, rep proto.Message) (instant, error) {
	if q.body == nil {
		var err error
		if q.body, err = proto.Marshal(req); err != nil {
			return instant{}, fmt.Errorf("failed to encode request on %s: %w", q.subject, err)
		}
	}
	bounded, cancel := clock.WithTimeout(ctx, c.clock, q.limit, errCallTimeout)
	defer cancel()
	r := &request{
		subject:          q.subject,
		body:             func() ([]byte, error) { return q.body, nil },
		firstTimeout:     q.firstTimeout,
		noLeaderAffinity: q.noLeaderAffinity,
		anyNode:          q.anyNode,
		effect:           q.effect,
		resend:           q.resend,
		finalCode:        q.finalCode,
		hasFallback:      q.hasFallback,
	}
	out, err := c.conn.do(bounded, r)
	unknown := q.effect != noEffect && out.pending > 0
	switch {
	case err == nil:
		if admit := callopt.Of(ctx).BeforeDecode; admit != nil {
			if err := admit(len(out.data)); err != nil {
				return instant{}, err
			}
		}
		if err := unmarshal(out.data, rep); err != nil {
			return instant{}, fmt.Errorf("failed to decode response on %s: %w", q.subject, err)
		}
		if watched := watchedClusterOf(ctx); watched != nil {
			return out.sent, watched.confirm(out.header.Get(verb.ClusterHeader), rep)
		}
		return out.sent, nil
	case bounded.Err() != nil && errors.Is(err, context.Cause(bounded)):
		err = c.conn.explain(out, contextError(ctx), false)
	case codeOf(err) == "": // the connection is closed, or waiting for a leader is futile
	case unknown && !q.effect.conclusive(err):
		return instant{}, inconclusive(err)
	default:
		return instant{}, err
	}
	if unknown {
		err = chain(err, ErrOutcomeUnknown)
	}
	return instant{}, err
}
