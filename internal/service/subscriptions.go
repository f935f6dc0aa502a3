package service

import (
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/peers"
)

const (
	// pendingMessages is the queue capacity for each of the roughly 30 client verbs.
	// Handlers never block, so only a flood can fill a queue. Rejecting a message is faster than
	// reading it, which leaves room for other clients' requests during a flood.
	pendingMessages = 8192
	// pendingAdmin is the queue capacity per operator or admin verb.
	pendingAdmin = 256
	// unsubscribeTimeout is how long a deposed leader waits for the server to end its subscriptions.
	unsubscribeTimeout = 100 * time.Millisecond
)

// subjectHandler is the receiver for a subject, which may contain wildcards.
type subjectHandler struct {
	subject string
	handle  receiver
}

// newRequestQueues returns the leader's queue for each verb. Allocating these megabytes after an
// election would start a garbage collection while all clients wait.
//
// The queues are channels: during a flood, the reader holds the lock of nats.go's internal queue
// almost constantly and starves the handler.
func newRequestQueues() map[*verb.Spec]chan *nats.Msg {
	queues := make(map[*verb.Spec]chan *nats.Msg)
	for _, v := range verb.In(verb.Operator, verb.Admin) {
		queues[v] = make(chan *nats.Msg, pendingAdmin)
	}
	for _, v := range verb.In(verb.Client) {
		queues[v] = make(chan *nats.Msg, queueCapacity(v))
	}
	return queues
}

// subscribeNode subscribes to the subjects that every node serves, including followers.
func (s *Service) subscribeNode() error {
	s.subs = s.NodeSubscriptions(slices.Concat(s.followerReads.subscriptions(), newDiscovery(s).subscriptions()))
	return s.Link.Add(s.subs...)
}

// unsubscribeNode ends the node's subscriptions. On return, the queues of the follower reads hold
// every read that the server has accepted.
func (s *Service) unsubscribeNode() {
	s.Link.End(s.subs, func(sub *nats.Subscription) error {
		if sub.Type() == nats.ChanSubscription {
			return sub.Drain()
		}
		return sub.Unsubscribe()
	})
	s.subs = nil
	s.Link.Flush(s.cfg.Timing.Drain / 4)
}

// subscribe subscribes this leader to commands. It does not use a queue group, because a stalled
// former leader in the group would swallow half of all requests.
func (r *leadership) subscribe() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.subs != nil {
		return nil
	}
	unsubscribed := make(chan struct{})
	r.unsubscribed = unsubscribed
	r.handlers = nil
	add := func(c *peers.Conn, v *verb.Spec, h receiver, shed func(*nats.Msg), subjects ...string) {
		queue := r.s.queues[v]
		discardQueued(queue) // late deliveries to an earlier leadership
		for _, subject := range subjects {
			sub := &peers.Subscription{Conn: c, Subject: r.s.addPrefix(subject), Queue: queue}
			r.subs = append(r.subs, sub)
			r.handlers = append(r.handlers, subjectHandler{sub.Subject, h})
		}
		r.receivers.Go(func() { r.receive(v, unsubscribed, h, shed) })
	}
	addOperator := func(v *verb.Spec, h receiver) {
		subject := subjects.Operator(v.Name, "", "")
		if v.Named {
			subject += ".>"
		}
		h = r.s.checkUserSubject(v, h)
		add(r.s.internalConn, v, h, nil, verb.UserSubject("*", subject), subject)
	}
	// Subscribe to operator verbs first, so that an operator can act on a lock as soon as it is
	// granted.
	for _, v := range verb.In(verb.Operator) {
		addOperator(v, r.handleOperators(v))
	}
	// After a response to member.list, a client expects that the audited verbs have a responder.
	for _, audited := range []bool{true, false} {
		for _, v := range verb.In(verb.Admin) {
			if admin := adminHandlers[v]; v.Audit == audited && admin.enabled(&r.s.cfg) {
				addOperator(v, r.handleAdmin(v, admin))
			}
		}
	}
	// Callers conclude that the leader lacks a read if it serves only id.list, so that verb is last.
	others := slices.DeleteFunc(slices.Clone(verb.In(verb.Client)), func(v *verb.Spec) bool { return v == verb.IDList })
	for _, v := range append(others, verb.IDList) {
		on := []string{subjects.Client("*", v.Name, "")}
		if v.Named {
			// Also match missing names and names with dots, so that they get a proper error instead
			// of "no responders".
			on = append(on, on[0]+".>")
		}
		add(r.s.conns.forVerb(v), v, r.handle(v), r.shedUndecoded(v), on...)
	}
	if err := r.s.Link.Add(r.subs...); err != nil {
		r.endSubscriptionsLocked((*nats.Subscription).Unsubscribe, unsubscribeTimeout)
		return err
	}
	// A connection that is down restores its subscriptions when it reconnects, which the probe
	// detects.
	r.s.Link.Flush(r.s.cfg.Timing.NATSLost)
	r.s.NoteSubscribed()
	return nil
}

// receive passes messages to h until the subscriptions end. A node that is still the leader then
// handles the messages that remain in the queue.
func (r *leadership) receive(v *verb.Spec, unsubscribed <-chan struct{}, h receiver, shed func(*nats.Msg)) {
	record := func(msg *nats.Msg) {
		if t := r.tap.Load(); t != nil {
			t.record(msg)
		}
	}
	in := intake{s: r.s, verb: v, queue: r.s.queues[v]}
	in.handle = func(msg *nats.Msg, behind int) {
		if string(msg.Data) == verb.AccessProbe && r.s.validReplySubject(msg.Reply) {
			_ = msg.Respond(nil) // the sender reports a missing response
			return
		}
		record(msg)
		h(msg, behind)
	}
	if shed != nil {
		in.shed = func(msg *nats.Msg) {
			record(msg)
			shed(msg)
		}
	}
	in.run(unsubscribed, func() bool { return r.ctx.Err() == nil })
}

// unsubscribe ends the subscriptions at once, so that clients get "no responders" instead of a
// timeout. It drops requests that are in transit; see stopListening.
func (r *leadership) unsubscribe() {
	r.endSubscriptions((*nats.Subscription).Unsubscribe, unsubscribeTimeout)
}

// endSubscriptions calls end for each subscription, waits for the server, and stops the receivers.
func (r *leadership) endSubscriptions(end func(*nats.Subscription) error, timeout time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endSubscriptionsLocked(end, timeout)
}

func (r *leadership) endSubscriptionsLocked(end func(*nats.Subscription) error, timeout time.Duration) {
	if r.subs == nil {
		return
	}
	r.s.Link.End(r.subs, end)
	r.subs = nil
	r.s.Link.Flush(timeout)
	close(r.unsubscribed)
}
