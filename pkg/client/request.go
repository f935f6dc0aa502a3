package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	firstAttemptTimeout          = session.FirstTimeout
	firstBackoff, longestBackoff = session.FirstBackoff, session.LongestBackoff
	// diagnosisTimeout is how long a call may outlast its context to find the cause of its failure.
	diagnosisTimeout = 20 * time.Millisecond
)

// request is a message that is retried until it gets a final response.
type request struct {
	subject string
	// Called for each attempt, so that ack and events_seen are current.
	body             func() ([]byte, error)
	firstTimeout     time.Duration // timeout of the first attempt, if longer than the default
	noLeaderAffinity bool          // do not count the response toward following the leader
	anyNode          bool          // a node responds even if it cannot reach a leader
	// effect is noEffect for a session's own commands, because Session.settle classifies their
	// outcome.
	effect effect
	// resend, if not nil, replaces the body while an earlier attempt is pending.
	resend    []byte
	finalCode string // normally retryable error code to treat as final
	// hasFallback makes "no responders" final, unless an attempt is pending.
	hasFallback bool
	inSession   bool // the request carries commands of a Session
	priority    bool // the request has paused for the rate limit

	renewal *pendingRenewal // nil unless the request renews sessions

	// begin, if not nil, is called before each attempt. If it returns false, the request fails with
	// errAbandoned.
	begin func() bool
	// failed, if not nil, is called after each failed attempt. notExecuted is true if the attempt
	// was definitely not executed.
	failed func(lastErr error, notExecuted bool)

	// An unbatched session command sets s and call instead of body, begin and failed.
	s    *Session
	call *call
}

func (r *request) beginAttempt() bool {
	if r.call != nil {
		return r.s.beginAttempt(r.call)
	}
	return r.begin == nil || r.begin()
}

// header returns the NATS header of the attempt that was just encoded, or nil.
func (r *request) header(ctx context.Context, relay *retry.Relay) nats.Header {
	if header := r.renewal.header(); header != nil {
		return header
	}
	if callopt.Of(ctx).Upkeep {
		return nats.Header{verb.UrgentHeader: {"true"}}
	}
	var priority string
	if relay != nil {
		priority = relay.NextHeader()
	}
	if priority == "" && !r.priority {
		return nil
	}
	return nats.Header{verb.ThrottledHeader: {cmp.Or(priority, verb.ThrottledRetry)}}
}

// encode returns the encoded message, using buf if it is large enough.
func (r *request) encode(buf []byte) ([]byte, error) {
	if r.call != nil {
		return r.s.encodeSingle(buf, r.call), nil
	}
	return r.body()
}

func (r *request) fail(lastErr error, notExecuted bool) {
	if r.call != nil {
		r.s.failAttempt(lastErr, notExecuted, r.call)
	} else if r.failed != nil {
		r.failed(lastErr, notExecuted)
	}
}

// outcome is the result of a request.
type outcome struct {
	data      []byte
	header    nats.Header
	attempt   int     // index of the attempt that got the response
	sent      instant // send time of that attempt
	delivered int     // attempts that may have been executed, including the successful one
	pending   int     // attempts that were sent, excluding confirmed rejections
	lastErr   error   // last failure: ErrNoLeader, ErrTimeout or a retryable error response
}

// fail records why an attempt failed.
func (a *pendingRequest) fail(lastErr error, notExecuted bool) {
	if notExecuted {
		a.out.delivered--
	}
	if a.out.lastErr == nil {
		a.conn.addFailing(1)
	}
	a.out.lastErr = lastErr
	a.conn.recordAttempt(lastErr)
	a.r.fail(lastErr, notExecuted)
}

var errAbandoned = errors.New("request was abandoned")

// do retries a request until it gets a final response or ctx is done. The error is an *Error from
// the service (or DENIED from NATS), errAbandoned, ErrClosed, or the cause of ctx. The outcome is
// valid even on error.
func (cn *conn) do(ctx context.Context, r *request) (outcome, error) {
	a := cn.newPending(*r)
	err := a.run(ctx, nil)
	out := a.out
	a.end()
	return out, err
}

// pendingRequest is the retry state of a request in flight.
type pendingRequest struct {
	conn        *conn
	r           request
	x           exchange
	out         outcome
	timer       clock.Timer
	reconnectCh <-chan struct{} // closed on reconnect, or when the conn stops
	buf         [256]byte       // encoding buffer; nats.go copies the message

	retry      session.Retry
	probe      session.Probe
	throttled  int  // rejections by the rate limit
	due        bool // an attempt is due
	sleeping   bool // backing off until the next attempt
	timerFired bool // the timer fired during an inline run; the background run handles it
	unhandled  bool // a test clock is waiting for clock.Handled

	// rejection is a final rejection that is held back while other attempts are pending. No further
	// attempt is sent.
	rejection error
}

// newPending registers a new request, reusing a pooled channel and timer if possible.
func (cn *conn) newPending(r request) *pendingRequest {
	a, _ := cn.requestPool.Get().(*pendingRequest)
	if a == nil {
		a = &pendingRequest{conn: cn, x: exchange{responses: make(chan response, 4)}, timer: cn.clock.NewTimer(clock.Never)}
	}
	a.r = r
	a.x.subject = r.subject
	a.x.sent = a.x.first[:0]
	a.out = outcome{}
	a.retry = session.NewRetry(r.firstTimeout)
	a.probe = cn.newProbe(&a.r)
	a.throttled = 0
	a.due = true
	a.sleeping = false
	a.timerFired = false
	a.unhandled = false
	a.rejection = nil
	cn.register(&a.x)
	return a
}

// end frees the pending request after its last run. The caller must not use it afterward.
func (a *pendingRequest) end() {
	a.timer.Stop()
	if a.out.lastErr != nil {
		a.conn.addFailing(-1)
	}
	a.notifyHandled()
	a.conn.unregister(&a.x)
	if clock.IsRealTime(a.conn.clock) { // a virtual clock counts timers, so they must not be reused
		a.r = request{}
		a.out = outcome{}
		a.reconnectCh = nil
		a.conn.requestPool.Put(a)
	}
}

func (a *pendingRequest) notifyHandled() {
	if a.unhandled {
		a.unhandled = false
		clock.Notify(a.conn.clock, clock.Handled)
	}
}

// errDetached means that the request is unfinished and another run must continue it.
var errDetached = errors.New("request continues in the background")

// run retries the request until it gets a final response or ctx is done. A non-nil caller marks an
// inline run, which returns errDetached as soon as caller is done or the first attempt fails.
func (a *pendingRequest) run(ctx, caller context.Context) error {
	var callerDone <-chan struct{}
	if caller != nil {
		callerDone = caller.Done()
	}
	if a.timerFired {
		a.timerFired = false
		if err := a.handleTimeout(ctx); err != nil {
			return err
		}
	}
	for {
		if a.due {
			if caller != nil && a.out.delivered > 0 {
				return errDetached
			}
			if err := a.attempt(ctx); err != nil {
				return err
			}
		}
		if a.sleeping && caller != nil {
			return errDetached
		}
		a.notifyHandled()
		select {
		case <-ctx.Done():
			a.conn.silent.Store(true)
			// Calls whose deadlines precede every timeout would otherwise stay at a frozen server.
			if a.conn.owned && a.out.lastErr == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				a.conn.checkHealth(nil)
			}
			return context.Cause(ctx)
		case <-callerDone:
			return errDetached
		case <-a.reconnectCh:
			a.due = true // the next attempt detects a stopped conn
		case <-a.timer.C():
			if caller != nil {
				a.timerFired = true
				return errDetached
			}
			if err := a.handleTimeout(ctx); err != nil {
				return err
			}
		case got := <-a.x.responses:
			if final, err := a.handleResponse(ctx, got); final || err != nil {
				return err
			}
		}
	}
}

// attempt sends the request once. Any error is final.
func (a *pendingRequest) attempt(ctx context.Context) error {
	cn, r := a.conn, &a.r
	if a.rejection != nil {
		return a.rejection
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-cn.done:
		return fmt.Errorf("client is %w", ErrClosed)
	default:
	}
	relay := callopt.Of(ctx).Relay
	if relay != nil && a.out.lastErr != nil && a.out.pending == 0 && relay.Abandons(retry.ClassOf(a.out.lastErr)) {
		return a.out.lastErr
	}
	if cn.move.delays(&a.x) {
		a.reconnectCh = cn.reconnected()
		a.due = false
		a.backOff(firstBackoff)
		return nil
	}
	if !r.beginAttempt() {
		return errAbandoned
	}
	a.out.delivered++
	body, err := r.encode(a.buf[:0])
	if err != nil {
		return err
	}
	if r.resend != nil && a.out.pending > 0 {
		body = r.resend
	}
	a.reconnectCh = cn.reconnected()
	a.due = false
	a.sleeping = false
	a.x.header = r.header(ctx, relay)
	switch err := a.publish(ctx, body); {
	case err == nil:
		a.out.pending++
		a.timer.Reset(a.probe.Sent(a.x.sent[len(a.x.sent)-1].Mono, a.timeout()))
	case errors.Is(err, nats.ErrConnectionClosed) && !cn.isReplaceable(),
		errors.Is(err, nats.ErrConnectionDraining), errors.Is(err, nats.ErrInvalidConnection):
		return fmt.Errorf("NATS connection is %w", ErrClosed)
	case errors.Is(err, ErrDenied):
		return err
	case errors.Is(err, nats.ErrMaxPayload):
		if cn.owned && len(body) <= verb.MaxRequestBytes {
			cn.repairer.Note(cn.nc(), err)
		}
		return localError(coorddv1.CodeTooLarge, "request of %d bytes exceeds the NATS server's maximum payload", len(body))
	case errors.Is(err, nats.ErrBadSubject):
		return localError(coorddv1.CodeBadName, "invalid subject %q", r.subject)
	case ctx.Err() != nil && cn.connected.Load():
		a.out.delivered--
		return context.Cause(ctx)
	default: // currently disconnected
		a.fail(fmt.Errorf("not connected to NATS (%w): %w", err, ErrNoLeader), true)
		a.backOff(a.retry.NoLeader(0))
	}
	return nil
}

// timeout returns the timeout of the attempt that was just sent.
func (a *pendingRequest) timeout() time.Duration {
	if a.r.renewal == nil || len(a.x.sent) == 1 {
		return a.retry.Wait
	}
	return a.conn.failover.snapshot().Limit(a.retry.Wait, a.conn.situation(a.r.renewal))
}

// backOff schedules the next attempt after a backoff.
func (a *pendingRequest) backOff(backoff time.Duration) {
	a.sleeping = true
	a.timer.Reset(jitter(max(backoff, a.r.renewal.state().Backoff(), a.crowdInterval())))
}

// crowdInterval returns the minimum time between two attempts, given how many clients of this
// process are retrying.
func (a *pendingRequest) crowdInterval() time.Duration {
	interval := session.CrowdInterval(a.conn.limiter.failingClients())
	if interval == 0 || a.r.renewal == nil {
		return min(interval, session.LongestCrowdInterval)
	}
	return a.r.renewal.state().Limit(interval)
}

// handleTimeout handles the expiry of an attempt's timeout or of the backoff. Any error is final.
func (a *pendingRequest) handleTimeout(ctx context.Context) error {
	cn, r := a.conn, &a.r
	if a.sleeping || a.rejection != nil {
		a.due = true
		return a.rejection
	}
	if !a.handleProbeTimer() {
		return nil
	}
	a.due = true
	a.fail(ErrTimeout, false)
	a.retry.TimedOut()
	a.retry.Wait = max(a.retry.Wait, r.renewal.state().Timeout(), a.crowdInterval())
	a.recordFailure(ctx, len(a.x.sent)-1)
	cn.checkHealth(r.renewal)
	if e := cn.denied(ctx, r.subject, a.x.priorErr); e != nil {
		a.out.pending--
		return e
	}
	return nil
}

// handleResponse processes a response and reports whether it is final. Any error is final.
func (a *pendingRequest) handleResponse(ctx context.Context, got response) (final bool, err error) {
	cn, r := a.conn, &a.r
	a.unhandled = true
	if got.denied != nil {
		a.out.pending--
		return a.reject(got.denied)
	}
	relay := callopt.Of(ctx).Relay
	noLeader := noResponders(got.msg)
	if noLeader {
		a.out.pending--
		if r.hasFallback && a.out.pending == 0 && a.rejection == nil {
			return true, errNoResponders
		}
		a.fail(ErrNoLeader, true)
		a.recordFailure(ctx, got.attempt)
		failFast := callopt.Of(ctx).FailFast
		if a.rejection == nil && a.out.pending == 0 && failFast != nil && failFast() {
			return true, ErrNoLeader
		}
	} else if e := replyError(got.msg); e == nil {
		a.recordResponse(got.attempt)
		cn.recordResponseIndex(got.msg.Data)
		a.out.data = got.msg.Data
		a.out.header = got.msg.Header
		a.out.attempt = got.attempt
		a.out.sent = a.x.sent[got.attempt]
		if relay != nil {
			relay.RecordAdmission()
		}
		return true, nil
	} else {
		a.recordResponse(got.attempt)
		if retry.NotExecuted(e.GetCode()) {
			a.out.pending--
		}
		if !e.GetRetryable() || e.GetCode() == r.finalCode {
			return a.reject(rejectionOf(e, ""))
		}
		err := errorOf(e, "")
		throttled := retry.ClassOfResponse(e) == retry.Throttled
		a.fail(err, throttled)
		switch {
		case a.rejection != nil:
		case throttled && a.handleThrottling(err, relay):
			return true, err
		case !throttled && relay != nil && a.out.pending == 0 && !relay.Retries(e):
			return true, err
		}
		noLeader = e.GetCode() == coorddv1.CodeNotLeader
	}
	if a.rejection != nil {
		return a.reject(a.rejection)
	}
	switch latest := got.attempt == len(a.x.sent)-1; {
	case !latest || a.sleeping:
	case noLeader:
		a.backOff(a.retry.NoLeader(cn.clock.Now().Mono - a.x.sent[got.attempt].Mono))
	default:
		a.backOff(a.retry.Rejected())
	}
	return false, nil
}

// reject fails the request with a rejection, unless a pending attempt may have a different outcome.
// In that case the request waits for the remaining responses, which are usually just delayed.
func (a *pendingRequest) reject(rejection error) (final bool, err error) {
	if a.out.pending <= 0 || a.r.effect.conclusive(rejection) {
		return true, rejection
	}
	a.rejection = rejection
	a.sleeping = false
	a.timer.Reset(session.LongestTimeout)
	return false, nil
}

// recordFailure records that an attempt found no leader or timed out.
func (a *pendingRequest) recordFailure(ctx context.Context, attempt int) {
	cn, sent, wait, renewal := a.conn, a.x.sent[attempt], a.retry.Wait, a.r.renewal
	interruptible(ctx, func() any {
		cn.recordFailure(sent, wait, renewal)
		return nil
	})
}

// recordResponse records that a coordd node responded to an attempt.
func (a *pendingRequest) recordResponse(attempt int) {
	// Such a response must not keep a holder on an isolated server.
	if a.r.anyNode && a.conn.overdue.Load() > 0 {
		return
	}
	a.conn.recordResponse(a.x.sent[attempt])
	if a.probe.Responded(a.x.sent[attempt].Mono) {
		a.conn.resendAll()
	}
	if a.conn.owned && !a.r.noLeaderAffinity {
		a.conn.countResponse()
	}
}

// jitter returns d ± 50%, to spread out the retries of clients that failed at the same time.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d) }

// explain builds the error for a call that got no final response. ctxErr is the context's error, or
// nil if the client timeout expired. changes is true if the call modifies state.
func (cn *conn) explain(out outcome, ctxErr error, changes bool) error {
	var parts []error
	switch {
	case out.lastErr == nil && ctxErr == nil:
		parts = append(parts, ErrTimeout)
	case out.lastErr == nil:
	case errors.Is(out.lastErr, ErrNoLeader) && ctxErr != nil:
		parts = append(parts, cn.explainNoLeader(out.lastErr, diagnosisTimeout))
	case errors.Is(out.lastErr, ErrNoLeader):
		parts = append(parts, cn.explainNoLeader(out.lastErr, firstAttemptTimeout))
	case errors.Is(out.lastErr, ErrTimeout):
		parts = append(parts, cn.explainTimeout(out.lastErr))
	default:
		parts = append(parts, out.lastErr)
	}
	if changes && out.delivered > 0 {
		parts = append(parts, ErrOutcomeUnknown)
	}
	if ctxErr != nil {
		parts = append(parts, ctxErr)
	}
	return cn.explainDisconnect(chain(parts...))
}

// explainTimeout annotates lastErr if a JetStream stream captures coordd's subjects. Such a stream
// turns "no responders" into a timeout.
func (cn *conn) explainTimeout(lastErr error) error {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.capturingStream == "" {
		return lastErr
	}
	return fmt.Errorf("only JetStream stream %q responded, because it captures coordd's subjects; "+
		"remove them from the stream: %w", cn.capturingStream, lastErr)
}

// explainNoLeader annotates lastErr if no coordd node is connected to the NATS server, or if the
// cluster is still waiting to bootstrap.
func (cn *conn) explainNoLeader(lastErr error, timeout time.Duration) error {
	if cn.responded.Load() || !cn.connected.Load() {
		return lastErr
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return cmp.Or(interruptible(ctx, func() error { return cn.diagnoseNoLeader(ctx, lastErr) }), lastErr)
}

func (cn *conn) diagnoseNoLeader(ctx context.Context, lastErr error) error {
	msg, err := cn.nc().RequestWithContext(ctx, cn.statusSubject, nil)
	var st coorddv1.NodeStatus
	if err == nil && unmarshal(msg.Data, &st) == nil && st.GetFirstStart() != "" {
		return fmt.Errorf("%s: %w", st.GetFirstStart(), lastErr)
	}
	if !errors.Is(err, nats.ErrNoResponders) {
		return lastErr
	}
	return fmt.Errorf("NATS server %q at %s is reachable, "+
		"but no coordd node is connected to it or the subject prefix is wrong: %w",
		cn.nc().ConnectedServerName(), cn.nc().ConnectedUrlRedacted(), lastErr)
}

// chainedError joins several errors with colons. errors.Is and errors.As match each of them.
type chainedError struct{ parts []error }

func (e *chainedError) Error() string {
	s := e.parts[0].Error()
	for _, err := range e.parts[1:] {
		s += ": " + err.Error()
	}
	return s
}

func (e *chainedError) Unwrap() []error { return e.parts }

// chain joins one or more errors.
func chain(parts ...error) error {
	if len(parts) == 1 {
		return parts[0]
	}
	return &chainedError{parts}
}
