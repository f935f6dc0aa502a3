package client

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// wire sends requests over the NATS connection and dispatches the responses. All responses arrive
// in one private inbox. The last token of the reply subject identifies the exchange and the
// attempt, so a late response to an earlier attempt is accepted and attributed correctly.
type wire struct {
	nc    *nats.Conn
	own   bool // created by Connect, so the client may switch servers
	log   hclog.Logger
	clock clock.Clock

	statusSubject string // served by every node

	inbox  string // includes the trailing dot
	sub    *nats.Subscription
	status chan nats.Status
	wg     sync.WaitGroup

	mu               sync.Mutex
	last             uint64
	exchanges        map[uint64]*exchange
	again            chan struct{} // closed and replaced by resendAll; stays closed after stop
	onAgain          func()
	checking         bool   // a health check is in flight
	stream           string // JetStream stream that captures coordd's subjects, if any
	stopped          bool
	done             chan struct{} // closed by stop
	inboxDenied      *Error        // set if NATS denied the inbox subscription
	inboxDeniedSince time.Duration // on the client's clock

	idle      sync.Pool     // pool of *pendingRequest
	up        atomic.Bool   // true while connected, when publishing cannot block on a dial
	responded atomic.Bool   // a coordd node has responded on this connection
	index     atomic.Uint64 // highest log index seen
	detour    atomic.Int64  // follower reads go to the leader until this time on the client's clock
	failover  failover
	move      plannedMove
	follower  *follower    // nil unless the client owns the connection
	gate      *connectGate // nil unless the client owns the connection

	failing atomic.Int64 // requests that are being retried
	overdue atomic.Int64 // renewals that are being retried
	// serverResponded is the gate's record of the current server; nil without a gate.
	serverResponded atomic.Pointer[atomic.Int64]
	leaveQueue      atomic.Pointer[func()] // frees the reconnect queue's slot

	leaderless atomic.Bool  // the last attempt reached no leader
	rejectedAt atomic.Int64 // time of the last authentication failure on the client's clock, or 0
}

// exchange is one request and all its attempts.
type exchange struct {
	id        uint64
	subject   string
	header    nats.Header   // of the next attempt; may be nil
	responses chan response // bounded, because the first few responses are enough
	sent      []instant     // send time of each attempt; used only by the requesting goroutine
	first     [1]instant    // backing array for sent; avoids an allocation for a single attempt
}

// response is the result of one attempt.
type response struct {
	msg     *nats.Msg
	attempt int
	denied  *Error // NATS denied the request or its response; msg is nil
}

func newWire(nc *nats.Conn, f *follower, log hclog.Logger, clk clock.Clock, status string) *wire {
	return &wire{nc: nc, statusSubject: status, own: f != nil, follower: f, log: log, clock: clk, exchanges: make(map[uint64]*exchange), again: make(chan struct{}), done: make(chan struct{})}
}

// start subscribes to the inbox and starts monitoring the connection.
func (w *wire) start() error {
	w.inbox = w.nc.NewInbox() + "."
	sub, err := w.nc.Subscribe(w.inbox+"*", w.receive)
	if err != nil {
		return fmt.Errorf("failed to subscribe to the inbox: %w", err)
	}
	// The inbox must not drop responses. Its size is bounded by the number of requests sent.
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		return fmt.Errorf("failed to subscribe to the inbox: %w", err)
	}
	w.sub = sub
	w.status = w.nc.StatusChanged()
	w.up.Store(w.nc.IsConnected())
	w.wg.Go(w.watch)
	return nil
}

// stop stops the wire's goroutines, and closes the connection if the client owns it.
func (w *wire) stop() {
	clock.Notify(w.clock, clock.Closed)
	close(w.done)
	w.mu.Lock()
	w.stopped = true
	close(w.again)
	w.mu.Unlock()
	_ = w.sub.Unsubscribe() // the connection may already be closed
	w.nc.RemoveStatusListener(w.status)
	if w.own {
		w.nc.Close()
	}
	w.wg.Wait()
	w.endReconnect()
	w.gate.release()
}

// watch wakes all pending requests after a reconnect, because requests sent over the old connection
// are lost.
func (w *wire) watch() {
	for status := range w.status {
		if w.up.Store(status == nats.CONNECTED); status != nats.CONNECTED {
			w.move.due.Store(0)
			continue
		}
		w.log.Debug("reconnected to NATS", "server", w.nc.ConnectedUrlRedacted())
		if w.own {
			w.follower.reconnect.connected(w.nc.ConnectedUrl())
			w.endReconnect()
			if w.follower.client.Load() != nil { // Connect has set the gate
				w.recordServer()
			}
		}
		w.recordReconnects()
		w.mu.Lock()
		w.inboxDenied = nil
		f := w.onAgain
		w.mu.Unlock()
		w.resendAll()
		if f != nil {
			f()
		}
	}
}

// resendAll wakes all pending requests, whose attempts are lost.
func (w *wire) resendAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped {
		close(w.again)
		w.again = make(chan struct{})
	}
}

// reconnected returns a channel that is closed on the next reconnect, or when a probe finds a new
// leader.
func (w *wire) reconnected() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.again
}

func (w *wire) open(x *exchange) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if due := w.move.due.Load(); due != 0 && int64(w.clock.Now().Mono) >= due {
		w.startMoveLocked()
	}
	w.last++
	x.id = w.last
	w.exchanges[x.id] = x
	if w.inboxDenied != nil {
		w.deliverLocked(x, response{denied: w.inboxDenied})
		w.resubscribeLocked()
	}
}

// inboxRetryAfter is how long a denied inbox subscription is cached. The client then reconnects,
// because NATS never reevaluates a denied subscription, even if the permissions change.
const inboxRetryAfter = 5 * time.Second

func (w *wire) resubscribeLocked() {
	if !w.own || w.stopped || w.clock.Now().Mono-w.inboxDeniedSince < inboxRetryAfter {
		return
	}
	w.inboxDeniedSince = w.clock.Now().Mono
	w.wg.Go(func() { _ = w.nc.ForceReconnect() }) // fails only on a closed connection
}

func (w *wire) forget(x *exchange) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.exchanges, x.id)
	w.move.finishedLocked(x)
	for len(x.responses) > 0 { // no more can arrive, because deliverLocked requires the mutex
		<-x.responses
		clock.Notify(w.clock, clock.Handled)
	}
}

// publish sends another attempt of x.
func (w *wire) publish(x *exchange, body []byte) error {
	var buf [64]byte
	reply := append(strconv.AppendUint(append(buf[:0], w.inbox...), x.id, 36), '-')
	reply = strconv.AppendInt(reply, int64(len(x.sent)), 36)
	// Record the time before sending, because leases are measured from it.
	x.sent = append(x.sent, w.clock.Now())
	header := x.header
	if w.own && w.follower.located.Load() != nil {
		if header == nil {
			header = nats.Header{}
		}
		header.Set(verb.LocateHeader, "leader")
	}
	var err error
	if header != nil {
		err = w.nc.PublishMsg(&nats.Msg{Subject: x.subject, Reply: string(reply), Header: header, Data: body})
	} else {
		err = w.nc.PublishRequest(x.subject, string(reply), body)
	}
	if err == nil {
		clock.Notify(w.clock, clock.Sent)
	}
	return err
}

// receive dispatches a response. It runs on the inbox subscription's goroutine.
func (w *wire) receive(m *nats.Msg) {
	defer clock.Notify(w.clock, clock.Received)
	ids, tries, ok := strings.Cut(strings.TrimPrefix(m.Subject, w.inbox), "-")
	id, err1 := strconv.ParseUint(ids, 36, 64)
	try, err2 := strconv.ParseInt(tries, 36, 32)
	if !ok || err1 != nil || err2 != nil {
		w.log.Debug("dropped message with malformed reply subject", "subject", m.Subject)
		return
	}
	if w.own {
		w.follower.recordLeader(m.Header.Get(verb.LeaderServerHeader))
	}
	stream := coorddv1.CapturedBy(m.Data)
	w.mu.Lock()
	defer w.mu.Unlock()
	if stream != "" { // coordd's own response arrives separately
		if w.stream != stream {
			w.log.Warn("a JetStream stream captures coordd's subjects; remove them from the stream", "stream", stream)
		}
		w.stream = stream
		return
	}
	if x := w.exchanges[id]; x != nil {
		w.deliverLocked(x, response{msg: m, attempt: int(try)})
	}
}

func (w *wire) deliverLocked(x *exchange, a response) {
	select {
	case x.responses <- a:
		clock.Notify(w.clock, clock.Waits)
	default: // drop the response; the buffer is full of earlier responses
	}
}

// asyncError handles the asynchronous errors of the NATS connection.
func (w *wire) asyncError(nc *nats.Conn, sub *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrPermissionViolation) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if deniesSubscribe(err, w.inbox+"*") {
			w.inboxDenied, w.inboxDeniedSince = w.inboxDeniedError(), w.clock.Now().Mono
		}
		for _, x := range w.exchanges {
			if e := w.permissionError(err, x.subject); e != nil {
				w.deliverLocked(x, response{denied: e})
			}
		}
	}
	// NATS denied the client's internal leader probe. There is no caller to notify.
	if w.own && deniesPublish(err, w.statusSubject) {
		w.follower.statusDenied.Store(true)
		return
	}
	if errors.Is(err, nats.ErrAuthorization) {
		w.rejectedAt.Store(int64(w.clock.Now().Mono))
	}
	if w.own && errors.Is(err, nats.ErrAuthorization) && w.follower.moving.Load() {
		w.follower.disabled.Store(true)
	}
	subject := ""
	if sub != nil {
		subject = sub.Subject
	}
	w.log.Warn("NATS reported an error", "error", err, "subject", subject)
}

// permissionError converts a NATS permission violation to the error for a request on subject. It
// returns nil if err does not affect that request.
func (w *wire) permissionError(err error, subject string) *Error {
	switch {
	case !errors.Is(err, nats.ErrPermissionViolation):
		return nil
	case deniesSubscribe(err, w.inbox+"*"):
		return w.inboxDeniedError()
	case deniesPublish(err, subject):
		return deniedError("publish to", subject)
	}
	return nil
}

func deniesPublish(err error, subject string) bool {
	return errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(strings.ToLower(err.Error()), strings.ToLower(`publish to "`+subject+`"`))
}

// errorSince returns the connection's last error, or nil if that error equals before. nats.go keeps
// old errors, and the permissions may have changed since.
func (w *wire) errorSince(before error) error {
	if last := w.nc.LastError(); last != before {
		return last
	}
	return nil
}

// denied returns an error if NATS has denied requests on subject, or their responses, since the
// error before was recorded. The client calls denied after a timeout, because a caller's connection
// may have its own error handler.
func (w *wire) denied(subject string, before error) *Error {
	// Report an inbox denial even if it predates the request, because only a reconnect clears it.
	if deniesSubscribe(w.nc.LastError(), w.inbox+"*") {
		return w.inboxDeniedError()
	}
	return w.permissionError(w.errorSince(before), subject)
}

// deniedError reports a denied action on subject. The usual cause is a namespace that the caller
// did not set.
func deniedError(action, subject string) *Error {
	remedy := "grant that permission or use different credentials"
	if _, rest, ok := strings.Cut(subject, subjects.ClientPrefix); ok {
		namespace, _, _ := strings.Cut(rest, ".")
		remedy = fmt.Sprintf("check that %q is the intended namespace, %s", namespace, remedy)
	}
	return localError(coorddv1.CodeDenied, "NATS user is not permitted to %s %s; %s", action, subject, remedy)
}

func (w *wire) inboxDeniedError() *Error {
	return localError(coorddv1.CodeDenied, "NATS user is not permitted to subscribe to its reply inbox %s*; grant that permission "+
		"or set a permitted prefix with nats.CustomInboxPrefix", w.inbox)
}

// noResponders reports whether m is the NATS "no responders" status, which means that no leader is
// subscribed.
func noResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// replyError returns the error in a response, or nil if the request succeeded.
func replyError(m *nats.Msg) *coorddv1.Error {
	if m.Header == nil || m.Header.Get(coorddv1.ErrorCodeHeader) == "" {
		return nil
	}
	var r coorddv1.ErrorReply
	if err := unmarshal(m.Data, &r); err != nil || r.GetError().GetCode() == "" {
		return coorddv1.NewError(coorddv1.CodeInternal, "failed to decode error response: "+m.Header.Get(coorddv1.ErrorHeader))
	}
	return r.GetError()
}

// unmarshal decodes JSON or protobuf, depending on the first byte.
func unmarshal(data []byte, m proto.Message) error {
	if len(data) > 0 && data[0] == '{' {
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
	}
	return proto.Unmarshal(data, m)
}

// suspect health-checks the NATS server after an attempt times out, and switches to another server
// if the check fails. A stopped process keeps its connections open, so the connection state does
// not reveal it. renewal is nil unless the attempt was a renewal.
func (w *wire) suspect(renewal *pendingRenewal) {
	w.startHealthCheck(func() time.Duration { return w.failover.snapshot().HealthTimeout(w.situation(renewal)) })
}

// startHealthCheck calls timeout on the check's goroutine, because timeout may block.
func (w *wire) startHealthCheck(timeout func() time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// Skip the check with a virtual clock, because the ping timeout uses the system clock.
	if !w.own && !w.nc.Opts.AllowReconnect || w.checking || w.stopped || !clock.Flows(w.clock) || w.serverIsOnlySlow(session.HealthTimeout) {
		return
	}
	w.checking = true
	w.wg.Go(func() {
		w.checkHealth(timeout)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.checking = false
	})
}

func (w *wire) checkHealth(timeout func() time.Duration) {
	if !w.nc.IsConnected() {
		return // nats.go is already reconnecting
	}
	before := w.nc.Stats()
	limit := timeout()
	if !w.own {
		limit = session.LongestHealthTimeout // the connection is shared with the caller
	}
	if err := w.nc.FlushTimeout(limit); !errors.Is(err, nats.ErrTimeout) || w.starved(limit) {
		return
	}
	after := w.nc.Stats()
	if after.InMsgs != before.InMsgs || after.Reconnects != before.Reconnects || w.serverIsOnlySlow(limit) {
		return // the server is only slow, or the client has already left the server
	}
	w.leaveHungServer()
}
