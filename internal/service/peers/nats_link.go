package peers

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

// subscriptionLimit is the key in Link.denied for a rejection by the server's limit, which names
// no subject.
const subscriptionLimit = "any further subject (max_subscriptions)"

// Conn holds a connection to NATS, which the Monitor can replace.
type Conn = atomic.Pointer[nats.Conn]

// Subscription is a subscription that the node wants, whether or not the server has it.
type Subscription struct {
	Conn           *Conn
	Subject, Group string
	Queue          chan *nats.Msg
	Handle         nats.MsgHandler // used if Queue is nil
	whileMuted     bool
	active         *nats.Subscription // nil while the node is not subscribed
}

// Link holds the node's subscriptions, so that it can renew them. NATS drops a subscription that
// a permission or a limit forbids, and does not restore it after a correction.
type Link struct {
	conns []*Conn
	// muted is set while the subjects may belong to another cluster.
	muted atomic.Bool

	mu   sync.Mutex // held during calls to nats.go, which block while it connects
	subs []*Subscription
	peak int // highest length of subs, which a former leader will need again

	deniedMu    sync.Mutex
	denied      map[string]time.Time // time of the last rejection, by subject
	deniedSince time.Time            // when denied last gained a subject
}

// Publish sends a message to clients, unless they may be another cluster's.
func (l *Link) Publish(c *Conn, msg *nats.Msg) error {
	if l.muted.Load() {
		return nil
	}
	return c.Load().PublishMsg(msg)
}

// Flush waits until the server has processed all subscription changes, and reports whether it has.
func (l *Link) Flush(timeout time.Duration) bool {
	done := make([]bool, len(l.conns))
	Parallel(l.conns, func(i int, c *Conn) { done[i] = c.Load().IsConnected() && c.Load().FlushTimeout(timeout) == nil })
	return !slices.Contains(done, false)
}

// Add subscribes. The caller must call End even after an error.
func (l *Link) Add(subs ...*Subscription) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subs = append(l.subs, subs...)
	l.peak = max(l.peak, len(l.subs))
	return l.activateLocked(subs)
}

// End calls stop for each of subs that is active. The reverse order preserves what a caller
// concludes from one verb about another.
func (l *Link) End(subs []*Subscription, stop func(*nats.Subscription) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.subs = slices.DeleteFunc(l.subs, func(sub *Subscription) bool { return slices.Contains(subs, sub) })
	for _, sub := range slices.Backward(subs) {
		if sub.active != nil {
			_ = stop(sub.active) // fails only on a closed connection, which has no subscriptions
		}
	}
}

// renew ends the subscriptions that match, and starts those that the node needs now.
func (l *Link) renew(match func(*Subscription) bool) error {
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

func (l *Link) activateLocked(subs []*Subscription) error {
	for _, sub := range subs {
		var err error
		switch nc := sub.Conn.Load(); {
		case sub.active != nil, l.muted.Load() && !sub.whileMuted:
		case sub.Queue != nil:
			sub.active, err = nc.ChanQueueSubscribe(sub.Subject, sub.Group, sub.Queue)
		default:
			sub.active, err = nc.Subscribe(sub.Subject, sub.Handle)
		}
		if err != nil && !errors.Is(err, nats.ErrConnectionClosed) { // the next connection subscribes
			return fmt.Errorf("failed to subscribe to %s: %w", sub.Subject, err)
		}
	}
	return nil
}

// noteError records an error of the server if it rejects a subscription.
func (l *Link) noteError(err error) {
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
func (l *Link) denials() (subjects []string, since time.Time) {
	l.deniedMu.Lock()
	defer l.deniedMu.Unlock()
	return slices.Sorted(maps.Keys(l.denied)), l.deniedSince
}

// retry subscribes to the denied subjects again. After a rejection by the limit, it also tests on c
// that the server has room for the subscriptions of a leader.
func (l *Link) retry(denied []string, c *Conn) error {
	limited := slices.Contains(denied, subscriptionLimit)
	err := l.renew(func(sub *Subscription) bool { return limited || slices.Contains(denied, sub.Subject) })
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
func (l *Link) forget(retried time.Time) {
	l.deniedMu.Lock()
	defer l.deniedMu.Unlock()
	maps.DeleteFunc(l.denied, func(_ string, at time.Time) bool { return at.Before(retried) })
}
