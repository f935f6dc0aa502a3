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
	// pendingMessages is the capacity of an intake's queue. A full queue drops the messages of all
	// namespaces, so it must hold what a flood delivers while the intake waits for a CPU.
	pendingMessages = 128 << 10
	// pendingAdmin is the capacity for operators, whose messages stay in order.
	pendingAdmin = 1024
	// unsubscribeTimeout is how long a deposed leader waits for the server to end its subscriptions.
	unsubscribeTimeout = 100 * time.Millisecond
)

// queueKey identifies the verbs that share an intake: those of one connection. Any user may read the
// members, so an operator's changes have their own.
type queueKey struct {
	conn     int
	separate bool
}

func queueOf(v *verb.Spec) queueKey {
	return queueKey{connOf(v), v.Base != nil || v.ForOperators() && v.Audit}
}

// newRequestQueues creates the queues of all intakes. Allocating them after an election would start
// a garbage collection while all clients wait.
//
// The queues are channels: during a flood, the reader holds the lock of nats.go's internal queue
// almost constantly and starves the handler.
func (s *Service) newRequestQueues() {
	s.verbs = make(map[string]*verb.Spec)
	s.queues = make(map[queueKey]chan *nats.Msg)
	for _, v := range verb.All() {
		key := queueOf(v)
		if s.queues[key] == nil {
			capacity := pendingMessages
			if key.conn == connInternal {
				capacity = pendingAdmin
			}
			s.queues[key] = make(chan *nats.Msg, capacity)
		}
		for _, sub := range s.subscriptionsOf(v, "") {
			s.verbs[sub.Subject] = v
		}
	}
}

// subscriptionsOf returns the subscriptions that feed a verb's queue. group is their queue group.
func (s *Service) subscriptionsOf(v *verb.Spec, group string) (subs []*peers.Subscription) {
	on := []string{subjects.Client("*", v.Name, "")}
	if v.ForOperators() {
		subject := subjects.Operator(v.Name, "", "")
		if v.Named {
			subject += ".>"
		}
		on = []string{verb.UserSubject("*", subject), subject}
	} else if v.Named {
		// Also match missing names and names with dots, so that they get a proper error instead of "no
		// responders".
		on = append(on, on[0]+".>")
	}
	key := queueOf(v)
	for _, subject := range on {
		subs = append(subs,
			&peers.Subscription{Conn: s.conns[key.conn], Subject: s.addPrefix(subject), Group: group, Queue: s.queues[key]})
	}
	return subs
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
	// Subscribe to operator verbs first, so that an operator can act on a lock as soon as it is
	// granted.
	verbs := verb.In(verb.Operator)
	// After a response to member.list, a client expects that the audited verbs have a responder.
	for _, audited := range []bool{true, false} {
		for _, v := range verb.In(verb.Admin) {
			if v.Audit == audited && adminHandlers[v].enabled(&r.s.cfg) {
				verbs = append(verbs, v)
			}
		}
	}
	// Callers conclude that the leader lacks a read if it serves only id.list, so that verb is last.
	others := slices.DeleteFunc(verb.In(verb.Client), func(v *verb.Spec) bool { return v == verb.IDList })
	unsubscribed := make(chan struct{})
	r.unsubscribed = unsubscribed
	started := make(map[queueKey]bool)
	for _, v := range append(append(verbs, others...), verb.IDList) {
		r.subs = append(r.subs, r.s.subscriptionsOf(v, "")...)
		if key := queueOf(v); !started[key] {
			started[key] = true
			in := &intake{s: r.s, role: r, queue: r.s.queues[key]}
			for len(in.queue) > 0 { // late deliveries to an earlier leadership
				<-in.queue
			}
			r.receivers.Go(func() { in.run(unsubscribed) })
		}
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

// unsubscribe ends the subscriptions at once, so that clients get "no responders" instead of a
// timeout. It drops requests that are in transit; see stopListening.
func (r *leadership) unsubscribe() {
	r.endSubscriptions((*nats.Subscription).Unsubscribe, unsubscribeTimeout)
}

// endSubscriptions calls end for each subscription, waits for the server, and stops the intakes.
func (r *leadership) endSubscriptions(end func(*nats.Subscription) error, timeout time.Duration) (ended []*peers.Subscription) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ended = r.subs
	r.endSubscriptionsLocked(end, timeout)
	return ended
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
