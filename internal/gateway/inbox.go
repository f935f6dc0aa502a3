package gateway

import (
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// pongTimeout is how long the NATS server has to respond to a ping.
const pongTimeout = 2 * time.Second

// inbox receives the responses to a caller's individual attempts. Unlike a NATS request, an attempt
// can still receive its response after the request has been resent.
type inbox struct {
	mu       sync.Mutex
	prefix   string // reply subject prefix, including the dot; constant after the first open
	sub      *nats.Subscription
	last     uint64
	requests map[uint64]chan<- input
	checking atomic.Bool
}

// input is a response to an attempt, or a session event.
type input struct {
	attempt, session uint64
	msg              *nats.Msg
	err              *coorddv1.Error // set instead of msg
}

var errNoLeader = reject(coorddv1.CodeNotLeader, "no leader is available")

// noResponders reports whether NATS itself responded, because nothing subscribes to the subject.
func noResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// deliver never blocks. If it drops an input, the request recovers as it does from a lost NATS
// message.
func deliver(to chan<- input, in input) {
	select {
	case to <- in:
	default:
	}
}

// open registers a request, and returns its ID.
func (b *inbox) open(nc *nats.Conn, to chan<- input) (id uint64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sub == nil {
		if err := b.subscribe(nc); err != nil {
			return 0, err
		}
	}
	b.last++
	b.requests[b.last] = to
	return b.last, nil
}

// subject returns the reply subject for one attempt of an open request.
func (b *inbox) subject(id, attempt uint64) string {
	text := append(make([]byte, 0, 128), b.prefix...)
	text = append(strconv.AppendUint(text, id, 36), '-')
	return string(strconv.AppendUint(text, attempt, 36))
}

func (b *inbox) subscribe(nc *nats.Conn) error {
	if b.requests == nil {
		b.prefix = nc.NewInbox() + "."
		b.requests = make(map[uint64]chan<- input)
	}
	before := nc.LastError()
	sub, err := nc.Subscribe(b.prefix+"*", b.receive)
	if err != nil {
		return errConnClosed
	}
	_ = sub.SetPendingLimits(-1, -1) // bounded by the attempts in flight
	// Fail early on a denied subscription, so that lock.take is not sent when its response cannot
	// be received. Other errors are reported by the individual attempts.
	if nc.IsConnected() && nc.FlushTimeout(pongTimeout) == nil && nc.LastError() != before &&
		natsconn.Denies(nc.LastError(), b.prefix) {
		_ = sub.Unsubscribe()
		return reject(coorddv1.CodeDenied,
			"permission denied: this NATS user cannot subscribe to the reply subjects %s*", b.prefix)
	}
	b.sub = sub
	return nil
}

func (b *inbox) receive(m *nats.Msg) {
	request, attempt, _ := strings.Cut(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:], "-")
	id, _ := strconv.ParseUint(request, 36, 64)
	n, _ := strconv.ParseUint(attempt, 36, 64)
	// Ignore JetStream acknowledgements; the leader responds separately.
	if coorddv1.CapturedBy(m.Data) != "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	deliver(b.requests[id], input{attempt: n, msg: m})
}

func (b *inbox) forget(id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.requests, id)
}

func (b *inbox) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sub != nil {
		_ = b.sub.Unsubscribe() // fails only on a closed connection
		b.sub = nil
	}
}

// check handles two causes of a timeout: a revoked subscription, and a frozen NATS server, which
// keeps its connections open.
func (b *inbox) check(nc *nats.Conn) {
	if b.checking.Swap(true) {
		return
	}
	go func() {
		defer b.checking.Store(false)
		if natsconn.Denies(nc.LastError(), b.prefix) {
			b.close()
		}
		received := nc.Stats().InMsgs
		if natsconn.IsDeaf(nc, pongTimeout) && nc.Stats().InMsgs == received {
			_ = nc.ForceReconnect() // fails only on a closed connection
		}
	}()
}
