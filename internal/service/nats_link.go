package service

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// subscriptionLimit is the key in natsLink.denied for a rejection by the server's limit, which names
// no subject.
const subscriptionLimit = "any further subject (max_subscriptions)"

// subscription is a subscription that the node wants, whether or not the server has it.
type subscription struct {
	conn           *conn
	subject, group string
	queue          chan *nats.Msg
	handle         nats.MsgHandler // used if queue is nil
	whileMuted     bool
	active         *nats.Subscription // nil while the node is not subscribed
}

// natsLink holds the node's subscriptions, so that it can renew them. NATS drops a subscription that
// a permission or a limit forbids, and does not restore it after a correction.
type natsLink struct {
	// muted is set while the subjects may belong to another cluster.
	muted atomic.Bool

	mu   sync.Mutex // held during calls to nats.go, which block while it connects
	subs []*subscription
	peak int // highest length of subs, which a former leader will need again

	deniedMu    sync.Mutex
	denied      map[string]time.Time // time of the last rejection, by subject
	deniedSince time.Time            // when denied last gained a subject
}

// add subscribes. The caller must call end even after an error.
func (l *natsLink) add(subs ...*subscription) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subs = append(l.subs, subs...)
	l.peak = max(l.peak, len(l.subs))
	return l.activateLocked(subs)
}

// end calls stop for each of subs that is active. The reverse order preserves what a caller concludes
// from one verb about another.
func (l *natsLink) end(subs []*subscription, stop func(*nats.Subscription) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subs = slices.DeleteFunc(l.subs, func(sub *subscription) bool { return slices.Contains(subs, sub) })
	for _, sub := range slices.Backward(subs) {
		if sub.active != nil {
			_ = stop(sub.active) // fails only on a closed connection, which has no subscriptions
		}
	}
}

// renew ends the subscriptions that match, and starts those that the node needs now.
func (l *natsLink) renew(match func(*subscription) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, sub := range l.subs {
		if sub.active != nil && match(sub) {
			_ = sub.active.Unsubscribe() // fails only on a closed connection
			sub.active = nil
		}
	}
	return l.activateLocked(l.subs)
}

func (l *natsLink) activateLocked(subs []*subscription) error {
	for _, sub := range subs {
		var err error
		switch nc := sub.conn.Load(); {
		case sub.active != nil, l.muted.Load() && !sub.whileMuted:
		case sub.queue != nil:
			sub.active, err = nc.ChanQueueSubscribe(sub.subject, sub.group, sub.queue)
		default:
			sub.active, err = nc.Subscribe(sub.subject, sub.handle)
		}
		if err != nil && !errors.Is(err, nats.ErrConnectionClosed) { // the next connection subscribes
			return fmt.Errorf("failed to subscribe to %s: %w", sub.subject, err)
		}
	}
	return nil
}

// noteError records an error of the server if it rejects a subscription.
func (l *natsLink) noteError(err error) {
	subject := natsconn.DeniedSubscription(err)
	if errors.Is(err, nats.ErrMaxSubscriptionsExceeded) {
		subject = subscriptionLimit
	}
	if subject == "" {
		return
	}
	l.deniedMu.Lock()
	defer l.deniedMu.Unlock()
	if _, known := l.denied[subject]; !known {
		l.deniedSince = time.Now()
	}
	l.denied[subject] = time.Now()
}

// denials returns the sorted subjects that the server rejects, and when the last one was added.
func (l *natsLink) denials() (subjects []string, since time.Time) {
	l.deniedMu.Lock()
	defer l.deniedMu.Unlock()
	return slices.Sorted(maps.Keys(l.denied)), l.deniedSince
}

// retry subscribes to the denied subjects again. After a rejection by the limit, it also tests on c
// that the server has room for the subscriptions of a leader.
func (l *natsLink) retry(denied []string, c *conn) error {
	limited := slices.Contains(denied, subscriptionLimit)
	err := l.renew(func(sub *subscription) bool { return limited || slices.Contains(denied, sub.subject) })
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := len(l.subs); limited && err == nil && i < l.peak; i++ {
		var spare *nats.Subscription
		spare, err = c.Load().Subscribe(c.Load().NewInbox(), func(*nats.Msg) {})
		defer spare.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	}
	return err
}

// forget drops the rejections that the server has not repeated since a retry began.
func (l *natsLink) forget(retried time.Time) {
	l.deniedMu.Lock()
	defer l.deniedMu.Unlock()
	maps.DeleteFunc(l.denied, func(_ string, at time.Time) bool { return at.Before(retried) })
}
