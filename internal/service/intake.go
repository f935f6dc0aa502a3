package service

import (
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
)

const (
	// undecodedBytes limits the messages that wait for all intakes. Keepalives have a separate limit
	// of the same size.
	undecodedBytes = 16 << 20
	// messageBytes is the memory of a message apart from its subjects and its body.
	messageBytes = 192
	// An intake handles a small message at once while fewer than shortBacklog others wait.
	shortBacklog = 32
	// shedAllowance is the time that an intake may spend on rejections beyond that on other messages.
	shedAllowance = 100 * time.Millisecond
)

// receiver handles one message; behind is the number of messages that its tenant has queued after
// it.
type receiver func(msg *nats.Msg, behind int)

// intake passes the messages of one verb to their receiver. During a backlog, namespaces take turns
// by the time that their messages take to decode.
type intake struct {
	s      *Service
	verb   *verb.Spec
	queue  chan *nats.Msg
	handle receiver
	shed   func(*nats.Msg) // rejects a message without decoding it; if nil, the order is that of queue

	backlog fair.Queue[intakeKey, undecoded]
	waiting int // messages in backlog
	// shedExcess is the time spent on rejections minus that on other messages. Rejecting a small
	// request costs as much as handling it, so a flood could otherwise leave time for nothing else.
	shedExcess time.Duration
	yield      yielder
}

// intakeKey separates the batches that renew sessions from a namespace's other batches.
type intakeKey struct {
	namespace string
	renews    bool
}

type undecoded struct {
	msg   *nats.Msg
	since time.Time
}

// run handles messages until done is closed. It then handles the remaining ones while wanted returns
// true.
func (in *intake) run(done <-chan struct{}, wanted func() bool) {
	for open := true; open; {
		select {
		case msg := <-in.queue:
			in.receive(msg)
		case <-done:
			open = false
		}
		for open && in.waiting > 0 {
			in.collect()
			in.yield.add(in.takeTurn(true), intakeSlice)
			open = !isClosed(done)
		}
	}
	for n := len(in.queue); n > 0 && wanted(); n-- {
		in.receive(<-in.queue)
	}
	for in.waiting > 0 {
		in.takeTurn(wanted())
	}
	discardQueued(in.queue)
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

func (in *intake) receive(msg *nats.Msg) {
	behind := len(in.queue)
	cheap := behind == 0 || behind < shortBacklog && len(msg.Data) <= smallRequestBytes
	if in.shed == nil || cheap && in.waiting == 0 {
		in.handle(msg, behind)
		return
	}
	in.add(msg, time.Now())
}

// collect empties the queue, which drops the messages of all namespaces when it is full.
func (in *intake) collect() {
	if n := len(in.queue); n > 0 {
		for now := time.Now(); n > 0; n-- {
			in.add(<-in.queue, now)
		}
	}
}

func (in *intake) add(msg *nats.Msg, now time.Time) {
	key := intakeKey{in.s.namespaceOf(msg), handler.MayRenew(in.verb, msg.Data)}
	if !in.pool(key).acquire(key.namespace, memoryOf(msg)) {
		in.tryShed(msg) // or drop it, like a full queue
		return
	}
	in.backlog.Flow(key).Push(undecoded{msg, now})
	in.waiting++
}

// takeTurn dequeues the next message, and discards it unless it is wanted. It returns its duration.
func (in *intake) takeTurn(wanted bool) time.Duration {
	f := in.backlog.Next()
	length := f.Len()
	next := f.Pop()
	in.waiting--
	in.pool(f.Key).add(f.Key.namespace, -memoryOf(next.msg))
	began := time.Now()
	waited := began.Sub(next.since)
	overdue := policy.Overdue(waited, length, false) &&
		policy.Overdue(waited, length, handler.MayHaveUpkeep(in.verb, next.msg.Data))
	handled := wanted && (!overdue || !in.tryShed(next.msg))
	if handled {
		in.handle(next.msg, f.Len())
	}
	took := time.Since(began)
	if handled {
		in.shedExcess = max(0, in.shedExcess-took)
	}
	in.backlog.Charge(f, int64(took))
	return took
}

// tryShed rejects a message, unless rejections have used up their time.
func (in *intake) tryShed(msg *nats.Msg) bool {
	if in.shedExcess > shedAllowance {
		return false
	}
	began := time.Now()
	in.shed(msg)
	in.shedExcess += time.Since(began)
	return true
}

func (in *intake) pool(key intakeKey) *sharedPool {
	if key.renews {
		return &in.s.undecodedRenewals
	}
	return &in.s.undecoded
}

func memoryOf(msg *nats.Msg) int {
	size := messageBytes + len(msg.Subject) + len(msg.Reply) + len(msg.Data)
	for key, values := range msg.Header {
		for _, value := range values {
			size += messageBytes + len(key) + len(value)
		}
	}
	return size
}

// namespaceOf returns the namespace in the subject of a client request, or "" if it is invalid.
func (s *Service) namespaceOf(msg *nats.Msg) string {
	ns, _, _ := strings.Cut(strings.TrimPrefix(s.trimPrefix(msg.Subject), subjects.ClientPrefix), ".")
	if subjects.CheckNamespace(ns) != nil {
		return ""
	}
	return ns
}

func discardQueued(queue chan *nats.Msg) {
	for {
		select {
		case <-queue:
		default:
			return
		}
	}
}
