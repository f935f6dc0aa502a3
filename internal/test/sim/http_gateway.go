package sim

import (
	"encoding/binary"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	httphold "github.com/coordd/coordd/internal/gateway/hold"
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
)

// Timeouts of a simulated gateway, as in the product.
const (
	commandTimeout = 5 * time.Second
	closeLimit     = 2 * time.Second
)

// gateway is the HTTP API of one node. It stops with the node's process and can also be restarted
// separately.
type gateway struct {
	stopped  bool
	ledAt    time.Duration // when the node last knew a leader
	requests []*httpRequest
}

// httpRequest is one HTTP request at one gateway. It is the hold.Env of the product's state
// machine.
type httpRequest struct {
	h       *httpWorld
	id      int
	n       *node
	life    int // n.life when the request arrived
	g       *gateway
	rnd     stream
	core    *httphold.Request
	spec    httphold.Spec
	reply   func(*httphold.Result) // called with nil if the connection breaks
	timer   int
	watched uint64
	gone    bool // the caller has disconnected
	over    bool

	arrivedAt       time.Duration // in true time
	suspendedBefore time.Duration // n.suspendedFor when the request arrived

	requestRecord
}

// waits reports whether the request is a wait, which a disconnect cancels.
func (r *httpRequest) waits() bool {
	return r.spec.Op == httphold.Acquire && r.spec.Take.GetWait().AsDuration() > 0
}

// accept hands a request to a node's gateway. It returns nil if the gateway is not listening.
func (h *httpWorld) accept(n *node, spec httphold.Spec, rnd stream, reply func(*httphold.Result)) *httpRequest {
	g := h.gatewayOf(n)
	if n.core == nil || g.stopped {
		return nil
	}
	h.requests++
	spec.Timeout = commandTimeout
	r := &httpRequest{h: h, id: h.requests, n: n, life: n.life, g: g, rnd: rnd, spec: spec, reply: reply}
	r.arrivedAt = n.w.now
	r.suspendedBefore = n.suspendedFor
	r.core = httphold.New(r, spec)
	g.requests = append(g.requests, r)
	h.observer.began(r)
	r.step(r.core.Start)
	return r
}

func (h *httpWorld) gatewayOf(n *node) *gateway {
	key := nodeLife{n, n.life}
	if h.gateways[key] == nil {
		h.gateways[key] = &gateway{ledAt: h.w.now}
	}
	return h.gateways[key]
}

// restartGateway stops a gateway like SIGTERM: waits are aborted immediately, and other requests
// after closeLimit.
func (h *httpWorld) restartGateway(n *node, pause time.Duration) {
	g, key := h.gatewayOf(n), nodeLife{n, n.life}
	if g.stopped || !n.awake() {
		return
	}
	g.stopped = true
	h.w.operated("HTTP: gateway restarted")
	for _, r := range slices.Clone(g.requests) {
		if r.waits() {
			r.step(func() { r.core.Abort(coorddv1.NewError(coorddv1.CodeNotLeader, "this node is stopping"), false) })
		}
	}
	h.w.after(pause, func() { delete(h.gateways, key) })
	n.later(closeLimit, func() {
		for _, r := range slices.Clone(g.requests) {
			r.step(func() { r.core.Abort(coorddv1.NewError(coorddv1.CodeTimeout, "this node has stopped"), false) })
			r.over = true
		}
	})
}

// disconnect closes the caller's connection.
func (r *httpRequest) disconnect() {
	if r.result != nil || r.gone {
		return
	}
	r.gone = true
	r.h.w.operated("HTTP: caller disconnected")
	if r.waits() {
		r.step(func() {
			r.left = r.result == nil
			r.core.Abort(coorddv1.NewError(coorddv1.CodeTimeout, "the caller disconnected"), true)
		})
	}
}

// step runs f on the gateway's goroutine and rearms the timer.
func (r *httpRequest) step(f func()) {
	if r.n.life != r.life {
		return
	}
	r.n.whenAwake(func() {
		if r.over || r.n.life != r.life {
			return
		}
		responded := r.result != nil
		if f(); !responded && r.result != nil && r.result.Err == nil && r.gone {
			r.undelivered = true
			r.core.Undelivered()
		}
		r.timer++
		if r.over = r.core.Done(); r.over {
			r.g.requests = slices.DeleteFunc(r.g.requests, func(o *httpRequest) bool { return o == r })
			r.h.observer.finished(r)
			return
		}
		timer, wait := r.timer, r.core.Deadline()-r.Now()
		if wait > 2*time.Hour {
			r.h.w.fail("HTTP request %d is not done but has no deadline", r.id)
		}
		r.n.later(r.n.virtual(max(wait, 0)), func() {
			if timer == r.timer {
				r.step(r.core.Tick)
			}
		})
	})
}

// travel delivers a message between the gateway and NATS, at most once.
func (r *httpRequest) travel(what string, arrive func()) {
	h, w := r.h, r.h.w
	switch {
	case !w.bus.reaches(r.n):
	case w.faulty && r.rnd.chance(h.lossRate):
		w.operated("HTTP: lost " + what)
	case w.faulty && r.rnd.chance(h.lateRate):
		w.operated("HTTP: late " + what)
		w.after(r.rnd.between(100*time.Millisecond, 3*time.Second), arrive)
	default:
		w.after(r.rnd.between(50*time.Microsecond, w.bus.slow), arrive)
	}
}

// Send implements hold.Env, like the methods below.
func (r *httpRequest) Send(attempt uint64, verb, name string, urgent bool, request, reply proto.Message) *coorddv1.Error {
	w := r.h.w
	m := &message{http: r, cmd: httpCommand(name, request), urgent: urgent}
	var readErr *coorddv1.Error
	responded := false // two nodes may both act as leader; the driver uses the first response
	if m.cmd.Kind == 0 {
		m.read = &query{floor: w.oracle.highestAck, view: func(v replicated.Reader) {
			if !responded {
				proto.Reset(reply)
				readErr = w.httpRead(v, name, request, reply)
			}
		}}
	}
	if t := replicated.As[*replicated.Take](m.cmd.Body); t != nil && t.AfterIndex == 0 {
		r.legacy = true
	}
	r.h.observer.sending(r, &m.cmd)
	m.respond = func(a *response) {
		if responded {
			return
		}
		responded = true
		err := readErr
		if m.read == nil || a.status != replied {
			err = httpReply(a, reply)
		}
		r.travel("response", func() {
			r.step(func() { r.core.Receive(attempt, err) })
		})
	}
	w.show("HTTP request %d sends attempt %d: %s %s", r.id, attempt, verb, name)
	r.travel("command", func() {
		if !w.bus.toLeaders(w, m) {
			m.respond(&response{status: noResponders})
		}
	})
	return nil
}

// publish delivers an event to the requests that watch its session.
func (h *httpWorld) publish(e *replicated.Event) {
	session, event := e.Session, eventMessage(e)
	for _, n := range h.w.nodes {
		for _, r := range h.gatewayOf(n).requests {
			if r.watched == session {
				r.travel("event", func() { r.step(func() { r.core.Event(session, event) }) })
			}
		}
	}
}

func (r *httpRequest) Respond(result httphold.Result) {
	r.h.w.note("HTTP request %d: %s, session %d, fence %d", r.id, result.Err.GetCode(), result.Token.Session, result.Fence)
	r.h.observer.responded(r, &result)
	if !r.gone {
		r.reply(&result)
	}
}

func (r *httpRequest) Secret() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.rnd.next()|1), r.rnd.next())
}

// VersionLimit is unknown in most seeds, whose gateways therefore probe the leader.
func (r *httpRequest) VersionLimit() uint32 {
	if r.h.w.opt.Seed%100 < 70 {
		return 0
	}
	return r.n.commandVersion()
}

func (r *httpRequest) Cluster() string {
	if r.n.commandVersion() < version.V030 {
		return ""
	}
	return "sim"
}

func (r *httpRequest) NoQuorum() bool {
	if r.n.soft.Leader != 0 {
		r.g.ledAt = r.h.w.now
	}
	return r.h.w.now-r.g.ledAt > 4*electionMax
}

func (r *httpRequest) Now() time.Duration                   { return r.n.clock() }
func (r *httpRequest) Unanswered()                          { r.h.w.operated("HTTP: command resent") }
func (r *httpRequest) Watch(session uint64)                 { r.watched = session }
func (r *httpRequest) Jitter(d time.Duration) time.Duration { return d/2 + r.rnd.between(0, d) }
func (r *httpRequest) Retries(*coorddv1.Error) bool         { return !r.gone }
func (r *httpRequest) Disconnected() bool                   { return r.gone }
func (r *httpRequest) Index() uint64                        { return r.n.machine.applied }

// httpKey is an Idempotency-Key. The simulator has no attacker, so Seal does not encrypt.
type httpKey string

func (k httpKey) Nonce() []byte                   { return []byte(k) }
func (httpKey) Seal(plain []byte) []byte          { return plain }
func (httpKey) Open(sealed []byte) ([]byte, bool) { return sealed, true }
