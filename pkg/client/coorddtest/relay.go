package coorddtest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Subject prefixes used by the relay.
const (
	replyPrefix   = "relay.reply."
	barrierPrefix = "relay.barrier."
	inboxPrefix   = "_INBOX." // followed by the client's name
)

// relay forwards requests, responses and events between the clients' NATS account and the
// service's. It injects faults and tracks the messages in flight.
type relay struct {
	out, in *nats.Conn // client side and service side
	onLost  func()     // called when a rule drops a response

	mu        sync.Mutex
	passed    uint64 // number of messages seen
	last      uint64
	forwards  map[uint64]*forward // in-flight requests, keyed by the number in the reply subject
	arrived   map[string]uint64   // request count by client
	responses map[string]uint64   // response count by client
	// Verbs of outstanding requests, keyed by client and request.
	pending     map[string]map[string]string
	lost        map[string]bool   // pending requests whose response was dropped
	owners      map[uint64]string // client name by session
	rules       []*rule
	partitioned map[uint64]bool // sessions partitioned from the service
	barriers    map[uint64]chan struct{}
}

// forward is a request that was forwarded to the service.
type forward struct {
	reply           string // the client's reply subject
	client, request string
	verb            *verb.Spec // nil if unknown
	session         uint64
	drop            bool // drop the response
}

func newRelay(out, in *nats.Conn) *relay {
	return &relay{
		out:         out,
		in:          in,
		forwards:    make(map[uint64]*forward),
		arrived:     make(map[string]uint64),
		responses:   make(map[string]uint64),
		pending:     make(map[string]map[string]string),
		lost:        make(map[string]bool),
		owners:      make(map[uint64]string),
		partitioned: make(map[uint64]bool),
		barriers:    make(map[uint64]chan struct{}),
	}
}

// start starts forwarding. Each side has a single subscription, which preserves message order.
func (r *relay) start() error {
	if _, err := r.in.Subscribe(">", r.fromService); err != nil {
		return err
	}
	if err := r.in.Flush(); err != nil {
		return err
	}
	if _, err := r.out.Subscribe("coord.>", r.fromClient); err != nil {
		return err
	}
	return r.out.Flush()
}

// parseReplySubject extracts the client name and request ID from a reply subject. Reply subjects
// for attempts of the same request differ only after the last hyphen.
func parseReplySubject(reply string) (client, request string) {
	rest, ok := strings.CutPrefix(reply, inboxPrefix)
	if !ok {
		return "", reply
	}
	client, _, _ = strings.Cut(rest, ".")
	if i := strings.LastIndexByte(reply, '-'); i >= 0 {
		return client, reply[:i]
	}
	return client, reply
}

// fromClient forwards one request.
func (r *relay) fromClient(m *nats.Msg) {
	q, ok := requestOf(m)
	client, request := parseReplySubject(m.Reply)
	// Count only after forwarding, or a barrier could overtake the request and advance time too
	// early.
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.passed++
		r.arrived[client]++
	}()
	r.mu.Lock()
	f := forward{reply: m.Reply, client: client, request: request, verb: verb.Lookup(q.Verb), session: q.session}
	if r.pending[client] == nil {
		r.pending[client] = make(map[string]string)
	}
	r.pending[client][request] = q.Verb
	data, pass := m.Data, true
	if ok && len(r.partitioned) > 0 {
		data, pass = r.filterPartitionedLocked(q, data)
	}
	copies := 1
	if pass {
		drop, duplicate := r.applyRulesLocked(q)
		f.drop = drop
		if duplicate {
			copies = 2
		}
	}
	var numbers []uint64
	for range copies {
		if pass {
			r.last++
			own := f
			r.forwards[r.last] = &own
			numbers = append(numbers, r.last)
		}
	}
	r.mu.Unlock()
	for _, n := range numbers {
		// Publishing fails only after the server is closed.
		_ = r.in.PublishMsg(&nats.Msg{
			Subject: m.Subject,
			Reply:   replyPrefix + strconv.FormatUint(n, 10),
			Data:    data,
			Header:  m.Header,
		})
	}
}

// fromService forwards a response or an event. It drops all other messages, including the service's
// internal traffic.
func (r *relay) fromService(m *nats.Msg) {
	if n, ok := strings.CutPrefix(m.Subject, replyPrefix); ok {
		if number, err := strconv.ParseUint(n, 10, 64); err == nil {
			r.respond(number, m)
		}
		return
	}
	if n, ok := strings.CutPrefix(m.Subject, barrierPrefix); ok {
		number, _ := strconv.ParseUint(n, 10, 64)
		r.mu.Lock()
		defer r.mu.Unlock()
		if done := r.barriers[number]; done != nil {
			close(done)
			delete(r.barriers, number)
		}
		return
	}
	parts := strings.SplitN(m.Subject, ".", 5)
	if len(parts) != 5 || parts[0] != "coord" || parts[3] != "evt" && parts[3] != "watch" {
		return
	}
	r.mu.Lock()
	r.passed++
	session, _ := strconv.ParseUint(parts[4], 10, 64)
	pass := parts[3] == "watch" || !r.partitioned[session]
	r.mu.Unlock()
	if pass {
		_ = r.out.PublishMsg(&nats.Msg{Subject: m.Subject, Data: m.Data, Header: m.Header})
	}
}

func (r *relay) respond(number uint64, m *nats.Msg) {
	r.mu.Lock()
	r.passed++
	f := r.forwards[number]
	delete(r.forwards, number)
	if f == nil || r.partitioned[f.session] {
		r.mu.Unlock()
		return
	}
	r.recordOwnerLocked(f, m)
	if f.drop {
		r.lost[f.request] = true
		r.mu.Unlock()
		r.onLost()
		return
	}
	if final(m) {
		delete(r.pending[f.client], f.request)
		delete(r.lost, f.request)
	}
	r.responses[f.client]++
	r.mu.Unlock()
	_ = r.out.PublishMsg(&nats.Msg{Subject: f.reply, Data: m.Data, Header: m.Header})
}

// final reports whether a response completes its request. Clients retry after "no responders" and
// after retryable errors.
func final(m *nats.Msg) bool {
	if len(m.Data) == 0 && m.Header.Get("Status") == "503" {
		return false
	}
	if m.Header.Get(coorddv1.ErrorCodeHeader) == "" {
		return true
	}
	var e coorddv1.ErrorReply
	return proto.Unmarshal(m.Data, &e) != nil || !e.GetError().GetRetryable()
}

// recordOwnerLocked records which client owns a session.
func (r *relay) recordOwnerLocked(f *forward, m *nats.Msg) {
	if m.Header.Get(coorddv1.ErrorCodeHeader) != "" || f.client == "" {
		return
	}
	switch f.verb {
	case verb.SessionOpen:
		var rep coorddv1.SessionOpenReply
		if proto.Unmarshal(m.Data, &rep) == nil {
			r.owners[rep.GetSession()] = f.client
		}
	case verb.LockTake:
		var rep coorddv1.LockTakeReply
		if proto.Unmarshal(m.Data, &rep) == nil && !rep.GetEnded() {
			r.owners[rep.GetSession()] = f.client
		}
	case verb.SessionResume:
		r.owners[f.session] = f.client
	}
}

// sessionsOf returns the sessions that a client opened or resumed.
func (r *relay) sessionsOf(client string) (ids []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, owner := range r.owners {
		if owner == client {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// messages returns a client's message counts.
func (r *relay) messages(client string) messages {
	r.mu.Lock()
	defer r.mu.Unlock()
	return messages{arrived: r.arrived[client], responses: r.responses[client], open: len(r.pending[client])}
}

// open returns the number of a client's requests that have no final response.
func (r *relay) open(client string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending[client])
}

// inFlight returns the number of requests that the service has not responded to.
func (r *relay) inFlight() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.forwards)
}

// discardInFlight discards the in-flight requests, which were lost with the leader.
func (r *relay) discardInFlight() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.forwards)
}

// traffic returns the number of messages seen.
func (r *relay) traffic() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.passed
}

// unrecovered returns the number of requests whose response was dropped and that have not been
// retried successfully.
func (r *relay) unrecovered() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.lost)
}

// forgetDropped stops tracking dropped responses that no client will retry.
func (r *relay) forgetDropped() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.lost)
}

// barrierTimeout bounds the wait for a barrier's response, which never arrives during a leader
// change.
const barrierTimeout = 100 * time.Millisecond

// barrier blocks until all messages published earlier on either side have arrived. The service
// publishes in order, so the response to the barrier's read follows all earlier events.
func (r *relay) barrier(namespace string) error {
	if err := r.out.FlushTimeout(time.Minute); err != nil {
		return fmt.Errorf("failed to flush the client side: %w", err)
	}
	done := make(chan struct{})
	r.mu.Lock()
	r.last++
	number := r.last
	r.barriers[number] = done
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.barriers, number)
	}()
	reply := barrierPrefix + strconv.FormatUint(number, 10)
	if err := r.in.PublishRequest(verb.LockGet.Subject(namespace, "barrier"), reply, []byte("{}")); err != nil {
		return fmt.Errorf("failed to publish on the service side: %w", err)
	}
	limit := time.NewTimer(barrierTimeout)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
	}
	if err := r.out.FlushTimeout(time.Minute); err != nil {
		return fmt.Errorf("failed to flush the client side: %w", err)
	}
	return nil
}
