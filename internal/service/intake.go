package service

import (
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// messageBytes is the memory of a message apart from its subjects and its body.
	messageBytes = 192
	// An intake handles a small message at once while fewer than shortBacklog others wait.
	shortBacklog = 32
	// shedAllowance is the time that an intake may spend on rejections beyond that on other messages.
	shedAllowance = 100 * time.Millisecond
)

// message is a request that is not decoded yet.
type message struct {
	msg      *nats.Msg
	verb     *verb.Spec
	tenant   string // the namespace; "" if it is invalid, and for operators
	priority admit.Priority
	urgent   bool // the message has verb.UrgentHeader
	behind   int  // the number of messages that wait after this one in its flow
	shed     bool // reject the message without decoding it
}

func (s *Service) newMessage(v *verb.Spec, msg *nats.Msg) message {
	m := message{msg: msg, verb: v, urgent: msg.Header.Get(verb.UrgentHeader) != ""}
	m.priority = admit.PriorityOf(admit.Traits{Verb: v, Urgent: m.urgent, Body: msg.Data})
	rest, isClient := strings.CutPrefix(s.trimPrefix(msg.Subject), subjects.ClientPrefix)
	if ns, _, _ := strings.Cut(rest, "."); isClient && subjects.CheckNamespace(ns) == nil {
		m.tenant = ns
	}
	return m
}

// intake handles the messages of one queue. During a backlog, flows take turns by the time that their
// messages take to decode.
type intake struct {
	s     *Service
	role  role
	queue chan *nats.Msg

	flows   fair.Queue[intakeFlow, waitingMessage]
	waiting int // messages in flows
	// shedExcess is the time spent on rejections minus that on other messages. Rejecting a small
	// request costs as much as handling it, so a flood could otherwise leave time for nothing else.
	shedExcess time.Duration
}

// intakeFlow identifies the messages that stay in order. A flood of many verbs gets no more turns than
// a flood of one.
type intakeFlow struct {
	tenant   string
	priority admit.Priority
}

type waitingMessage struct {
	message
	since  time.Time
	memory admit.Lease
}

// run handles messages until done is closed, and then the remaining ones.
func (in *intake) run(done <-chan struct{}) {
	for {
		select {
		case msg := <-in.queue:
			in.receive(msg)
		case <-done:
			for in.collect(); in.waiting > 0; {
				in.takeTurn()
			}
			return
		}
		for in.waiting > 0 {
			in.collect()
			in.takeTurn()
		}
	}
}

// receive handles a message at once unless there is a backlog.
func (in *intake) receive(msg *nats.Msg) {
	m := in.s.newMessage(in.s.verbs[msg.Sub.Subject], msg)
	behind := len(in.queue)
	cheap := behind == 0 || behind < shortBacklog && len(msg.Data) <= admit.SmallRequestBytes
	if m.verb.ForOperators() || cheap && in.waiting == 0 {
		in.s.handle(in.role, &m)
		return
	}
	memory, ok := in.s.admission.Queue(m.tenant, m.priority, memoryOf(msg))
	if !ok {
		in.tryShed(m) // or drop it, like a full queue
		return
	}
	in.flows.Flow(intakeFlow{m.tenant, m.priority}).Push(waitingMessage{m, time.Now(), memory})
	in.waiting++
}

// collect empties the queue, which drops the messages of all namespaces when it is full.
func (in *intake) collect() {
	for n := len(in.queue); n > 0; n-- {
		in.receive(<-in.queue)
	}
}

// takeTurn handles the next message of the backlog.
func (in *intake) takeTurn() {
	f := in.flows.Next()
	next := f.Pop()
	in.waiting--
	next.memory.Release()
	began := time.Now()
	overdue := backlog.Overdue(began.Sub(next.since), f.Len()+1, next.priority != admit.Normal)
	handled := !overdue || !in.tryShed(next.message)
	if handled {
		next.behind = f.Len()
		in.s.handle(in.role, &next.message)
	}
	took := time.Since(began)
	if handled {
		in.shedExcess = max(0, in.shedExcess-took)
	}
	in.flows.Charge(f, int64(took))
}

// tryShed rejects a message, unless rejections have used up their time.
func (in *intake) tryShed(m message) bool {
	if in.shedExcess > shedAllowance {
		return false
	}
	began := time.Now()
	m.shed = true
	m.priority = admit.Normal // the client's limit also ends a flood of keepalives
	in.s.handle(in.role, &m)
	in.shedExcess += time.Since(began)
	return true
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
