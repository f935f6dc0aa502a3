package client

import (
	"context"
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
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// conn sends requests over the NATS connection and dispatches the responses. All responses arrive
// in one private inbox. The last token of the reply subject identifies the exchange and the
// attempt, so a late response to an earlier attempt is accepted and attributed correctly.
type conn struct {
	current atomic.Pointer[nats.Conn] // see replace
	owned   bool                      // created by Connect, so the client may switch servers
	log     hclog.Logger
	clock   clock.Clock

	statusSubject string // served by every node

	// denialSem serializes checks for a denial, because nc keeps only its last error.
	denialSem chan struct{}

	inbox string // includes the trailing dot
	wg    sync.WaitGroup

	listenersMu sync.Mutex // held during calls to nats.go
	listeners   map[*listener]struct{}
	sub         *nats.Subscription
	status      chan nats.Status

	mu              sync.Mutex
	lastExchangeID  uint64
	exchanges       map[uint64]*exchange
	reconnectCh     chan struct{} // closed and replaced by resendAll; stays closed after stop
	onReconnect     func()
	checking        bool   // a health check is in flight
	capturingStream string // JetStream stream that captures coordd's subjects, if any
	stopped         bool
	done            chan struct{}    // closed by stop
	inboxDenied     *Error           // set if NATS denied the inbox subscription
	listenDenials   []string         // subjects whose denial listen returns, so that asyncError need not log it
	reconnectCauses []reconnectCause // since the last connection; replaced, never modified

	requestPool      sync.Pool     // of *pendingRequest
	connected        atomic.Bool   // follows the status of the NATS connection
	silent           atomic.Bool   // a request has stopped waiting for a response, and none has arrived since
	closedForGood    atomic.Bool   // no connection will replace the closed one
	responded        atomic.Bool   // a coordd node has responded on this connection
	index            atomic.Uint64 // highest log index seen
	versionLimit     atomic.Uint32 // from verb.VersionHeader; 0 while unknown
	leaderReadsUntil atomic.Int64  // follower reads go to the leader until this time on the client's clock
	failover         failover
	move             plannedMove
	repairer         natsconn.Repairer
	affinity         *leaderAffinity // nil unless the client owns the connection
	limiter          *connectLimiter // nil unless the client owns the connection

	failing atomic.Int64 // requests that are being retried
	overdue atomic.Int64 // renewals that are being retried
	// serverResponded is the limiter's record of the current server; nil without a limiter.
	serverResponded atomic.Pointer[atomic.Int64]
	leaveQueue      atomic.Pointer[func()] // frees the reconnect queue's slot

	// namespaces is set at most once, and is nil while the user's namespace is unknown.
	namespaces atomic.Pointer[natsconn.Namespaces]

	login      loginState
	leaderless atomic.Bool // the last attempt reached no leader
	lastBusy   atomic.Pointer[busyResponse]
}

// exchange is one request and all its attempts.
type exchange struct {
	id        uint64
	subject   string
	header    nats.Header   // of the next attempt; may be nil
	priorErr  error         // the connection's last error before the latest attempt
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

func newConn(nc *nats.Conn, a *leaderAffinity, log hclog.Logger, clk clock.Clock, status string) *conn {
	cn := &conn{
		listeners:     make(map[*listener]struct{}),
		statusSubject: status,
		denialSem:     make(chan struct{}, 1),
		owned:         a != nil,
		affinity:      a,
		log:           log,
		clock:         clk,
		exchanges:     make(map[uint64]*exchange),
		reconnectCh:   make(chan struct{}),
		done:          make(chan struct{}),
	}
	cn.current.Store(nc)
	return cn
}

// start subscribes to the inbox and starts monitoring the connection.
func (cn *conn) start() error {
	cn.inbox = cn.nc().NewInbox() + "."
	return cn.attach(cn.nc())
}

func (cn *conn) attach(nc *nats.Conn) error {
	sub, err := nc.Subscribe(cn.inbox+"*", cn.receive)
	if err != nil {
		return fmt.Errorf("failed to subscribe to the inbox: %w", err)
	}
	// The inbox must not drop responses. Its size is bounded by the number of requests sent.
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		return fmt.Errorf("failed to subscribe to the inbox: %w", err)
	}
	cn.sub = sub
	status := nc.StatusChanged()
	cn.status = status
	cn.current.Store(nc)
	cn.connected.Store(cn.nc().IsConnected())
	if cn.connected.Load() {
		cn.login.recordAccepted()
	}
	cn.wg.Go(func() { cn.watchStatus(status) })
	return nil
}

// stop stops the goroutines, and closes the connection if the client owns it.
func (cn *conn) stop() {
	clock.Notify(cn.clock, clock.Closed)
	close(cn.done)
	cn.closedForGood.Store(true)
	cn.mu.Lock()
	cn.stopped = true
	close(cn.reconnectCh)
	cn.mu.Unlock()
	cn.listenersMu.Lock()
	_ = cn.sub.Unsubscribe() // the connection may already be closed
	cn.nc().RemoveStatusListener(cn.status)
	cn.listenersMu.Unlock()
	if cn.owned {
		cn.nc().Close()
	}
	cn.wg.Wait()
	cn.endReconnect()
	cn.limiter.release()
}

// watchStatus wakes all pending requests after a reconnect, because requests sent over the old
// connection are lost.
func (cn *conn) watchStatus(changes <-chan nats.Status) {
	for status := range changes {
		cn.connected.Store(status == nats.CONNECTED)
		if status == nats.CLOSED && cn.owned {
			cn.handleClosed()
			return
		}
		if status != nats.CONNECTED {
			cn.move.due.Store(0)
			continue
		}
		cn.login.recordAccepted()
		cn.log.Debug("reconnected to NATS", "server", cn.nc().ConnectedUrlRedacted())
		if cn.owned {
			cn.affinity.reconnect.connected(cn.nc().ConnectedUrl())
			cn.endReconnect()
			cn.affinity.pool.record(cn.nc())
			if cn.affinity.client.Load() != nil { // Connect has set the limiter
				cn.recordServer()
			}
		}
		cn.recordReconnects()
		cn.mu.Lock()
		cn.inboxDenied = nil
		cn.reconnectCauses = nil
		f := cn.onReconnect
		cn.mu.Unlock()
		cn.resendAll()
		if f != nil {
			f()
		}
	}
}

// resendAll wakes all pending requests, whose attempts are lost.
func (cn *conn) resendAll() {
	cn.versionLimit.Store(0) // the node may have restarted with another release
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if !cn.stopped {
		close(cn.reconnectCh)
		cn.reconnectCh = make(chan struct{})
	}
}

// reconnected returns a channel that is closed on the next reconnect, or when a probe finds a new
// leader.
func (cn *conn) reconnected() <-chan struct{} {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.reconnectCh
}

func (cn *conn) register(x *exchange) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if due := cn.move.due.Load(); due != 0 && int64(cn.clock.Now().Mono) >= due {
		cn.startMoveLocked()
	}
	cn.lastExchangeID++
	x.id = cn.lastExchangeID
	cn.exchanges[x.id] = x
	if cn.inboxDenied != nil {
		cn.deliverLocked(x, response{denied: cn.inboxDenied})
	}
}

func (cn *conn) unregister(x *exchange) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	delete(cn.exchanges, x.id)
	cn.move.finishedLocked(x)
	for len(x.responses) > 0 { // no more can arrive, because deliverLocked requires the mutex
		<-x.responses
		clock.Notify(cn.clock, clock.Handled)
	}
}

// receive dispatches a response. It runs on the inbox subscription's goroutine.
func (cn *conn) receive(m *nats.Msg) {
	defer clock.Notify(cn.clock, clock.Received)
	idText, attemptText, ok := strings.Cut(strings.TrimPrefix(m.Subject, cn.inbox), "-")
	id, err1 := strconv.ParseUint(idText, 36, 64)
	attempt, err2 := strconv.ParseInt(attemptText, 36, 32)
	if !ok || err1 != nil || err2 != nil {
		cn.log.Debug("dropped message with malformed reply subject", "subject", m.Subject)
		return
	}
	if cn.owned {
		cn.affinity.recordLeader(m.Header.Get(verb.LeaderServerHeader))
	}
	if cn.silent.Load() {
		cn.silent.Store(false)
	}
	cn.recordVersion(m)
	stream := coorddv1.CapturedBy(m.Data)
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if stream != "" { // coordd's own response arrives separately
		if cn.capturingStream != stream {
			cn.log.Warn("a JetStream stream captures coordd's subjects; remove them from the stream", "stream", stream)
		}
		cn.capturingStream = stream
		return
	}
	if x := cn.exchanges[id]; x != nil {
		cn.deliverLocked(x, response{msg: m, attempt: int(attempt)})
	}
}

func (cn *conn) deliverLocked(x *exchange, a response) {
	select {
	case x.responses <- a:
		clock.Notify(cn.clock, clock.Queued)
	default: // drop the response; the buffer is full of earlier responses
	}
}

// asyncError handles the asynchronous errors of the NATS connection.
func (cn *conn) asyncError(nc *nats.Conn, sub *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrPermissionViolation) {
		cn.mu.Lock()
		defer cn.mu.Unlock()
		if natsconn.DeniesSubscribe(err, cn.inbox+"*") {
			cn.inboxDenied = cn.inboxDeniedError()
		}
		for _, x := range cn.exchanges {
			if e := cn.permissionError(err, x.subject); e != nil {
				cn.deliverLocked(x, response{denied: e})
			}
		}
		if cn.removeListenDenialLocked(func(s string) bool { return natsconn.DeniesSubscribe(err, s) }) {
			return
		} else if cn.owned {
			cn.repairer.Note(nc, err)
		}
	}
	if natsconn.Denies(err, verb.UserPrefix) {
		return // the request falls back to another subject
	}
	// NATS denied the client's internal leader probe. There is no caller to notify.
	if cn.owned && natsconn.DeniesPublish(err, cn.statusSubject) {
		cn.affinity.statusDenied.Store(true)
		return
	}
	if errors.Is(err, nats.ErrAuthorization) {
		if cn.owned && cn.affinity.moving.Load() {
			cn.affinity.disabled.Store(true)
		}
		if !cn.connected.Load() {
			cn.recordReconnectError(err)
			return
		}
	}
	// Short-lived certificates expire routinely. A rejected reconnect logs its own warning.
	if errors.Is(err, nats.ErrAuthExpired) {
		cn.log.Debug("credentials of the NATS connection expired; reconnecting")
		return
	}
	subject := ""
	if sub != nil {
		subject = sub.Subject
	}
	cn.log.Warn("NATS reported an error", "error", err, "subject", subject)
}

// permissionError converts a NATS permission violation to the error for a request on subject. It
// returns nil if err does not affect that request.
func (cn *conn) permissionError(err error, subject string) *Error {
	switch {
	case !errors.Is(err, nats.ErrPermissionViolation):
		return nil
	case natsconn.DeniesSubscribe(err, cn.inbox+"*"):
		return cn.inboxDeniedError()
	case natsconn.DeniesPublish(err, subject):
		return cn.deniedError(verb.Publish, subject)
	}
	return nil
}

// errorSince returns the connection's last error, or nil if that error equals before or ctx ends
// first. nats.go keeps old errors, and the permissions may have changed since.
func (cn *conn) errorSince(ctx context.Context, before error) error {
	if last := interruptible(ctx, cn.nc().LastError); last != before {
		return last
	}
	return nil
}

// denied returns an error if NATS has denied requests on subject, or their responses, since the
// error before was recorded. The client calls denied after a timeout, because a caller's connection
// may have its own error handler.
func (cn *conn) denied(ctx context.Context, subject string, before error) *Error {
	// Report an inbox denial even if it predates the request, because only a reconnect clears it.
	if natsconn.DeniesSubscribe(cn.errorSince(ctx, nil), cn.inbox+"*") {
		return cn.inboxDeniedError()
	}
	return cn.permissionError(cn.errorSince(ctx, before), subject)
}

func (cn *conn) isInboxDenied() bool {
	last := cn.nc().LastError()
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.inboxDenied != nil || natsconn.DeniesSubscribe(last, cn.inbox+"*")
}

func (cn *conn) inboxDeniedError() *Error {
	return localError(coorddv1.CodeDenied,
		"NATS user is not permitted to subscribe to its reply inbox %s*; with a users file, connect with "+
			"client.PrivateInbox and no other inbox prefix; on an external NATS server, grant that permission "+
			"or set a permitted prefix with nats.CustomInboxPrefix", cn.inbox)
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
		return coorddv1.NewError(coorddv1.CodeInternal,
			"failed to decode error response: "+m.Header.Get(coorddv1.ErrorHeader))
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

// checkHealth pings the NATS server after an attempt times out, and switches to another server
// if the check fails. A stopped process keeps its connections open, so the connection state does
// not reveal it. renewal is nil unless the attempt was a renewal.
func (cn *conn) checkHealth(renewal *pendingRenewal) {
	cn.startHealthCheck(func() time.Duration { return cn.failover.snapshot().HealthTimeout(cn.situation(renewal)) })
}

// startHealthCheck calls timeout on the check's goroutine, because timeout may block.
func (cn *conn) startHealthCheck(timeout func() time.Duration) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	canReconnect := cn.owned || cn.nc().Opts.AllowReconnect
	if !canReconnect || cn.checking || cn.stopped {
		return
	}
	// Skip the check with a virtual clock, because the ping timeout uses the system clock.
	if !clock.IsRealTime(cn.clock) || cn.serverIsOnlySlow(session.HealthTimeout) {
		return
	}
	cn.checking = true
	cn.silent.Store(true) // the check may start a reconnect
	cn.wg.Go(func() {
		cn.pingServer(timeout)
		cn.mu.Lock()
		defer cn.mu.Unlock()
		cn.checking = false
	})
}

func (cn *conn) pingServer(timeout func() time.Duration) {
	if !cn.nc().IsConnected() {
		return // nats.go is already reconnecting
	}
	before := cn.nc().Stats()
	limit := timeout()
	if !cn.owned {
		limit = session.LongestHealthTimeout // the connection is shared with the caller
	}
	if !natsconn.IsDeaf(cn.nc(), limit) || cn.starved(limit) {
		return
	}
	after := cn.nc().Stats()
	if after.InMsgs != before.InMsgs || after.Reconnects != before.Reconnects || cn.serverIsOnlySlow(limit) {
		return // the server is only slow, or the client has already left the server
	}
	cn.leaveHungServer()
}
