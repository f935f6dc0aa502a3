package gateway

import (
	"cmp"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// streamTable holds what the streams of one login share. Logins share nothing, so NATS authorizes
// each of them.
type streamTable struct {
	dialing sync.Mutex // guards nc; acquire it before mu
	// nc carries the notifications, which would delay the responses to renewals on the login's main
	// connection. It is that connection if NATS has rejected a second one.
	nc *nats.Conn

	members memberStreams

	mu            sync.Mutex
	subscriptions map[string]*subscription // by subject
	pollers       map[string]*changePoller // by namespace
	decoded       *nats.Msg                // the latest notification of a session
	event         *coorddv1.Event          // its content
}

// subscription serves all streams of a login that listen to one subject.
type subscription struct {
	subject, ns string
	ready       chan struct{} // closed once sub and err are set
	sub         *nats.Subscription
	err         error
	listeners   prefixIndex[*listener] // guarded by streamTable.mu
}

// listener receives the notifications for one stream.
type listener struct {
	prefix string          // of the lock names; only for a subject that ends with a wildcard
	notify func(*nats.Msg) // must not block
	due    signal          // the stream must read
}

// signal has a capacity of one.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// notificationConn returns the login's connection for notifications, and opens it if necessary.
func (c *call) notificationConn() *nats.Conn {
	x := c.x.loginConn
	t := &x.streams
	t.dialing.Lock()
	defer t.dialing.Unlock()
	if t.nc == nil && !x.nc.IsClosed() {
		onError := func(_ *nats.Conn, _ *nats.Subscription, err error) { t.dropDenied(err) }
		// Without this connection the streams would only poll, so the login must start over.
		onClose := func(nc *nats.Conn) {
			x.closeWith(nc)
			x.nc.Close()
		}
		nc, err := c.g.callers.dial(c.login, nats.ErrorHandler(onError), nats.ClosedHandler(onClose),
			nats.NoCallbacksAfterClientClose())
		if err != nil {
			nc = x.nc
		}
		t.nc = nc
	}
	return cmp.Or(t.nc, x.nc) // nil if the login has been closed
}

// closeNotifications closes the connection for notifications, unless the login is open and has a
// subscription.
func (x *loginConn) closeNotifications() {
	t := &x.streams
	t.dialing.Lock()
	defer t.dialing.Unlock()
	t.mu.Lock()
	unused := len(t.subscriptions) == 0
	t.mu.Unlock()
	if t.nc != nil && t.nc != x.nc && (unused || x.nc.IsClosed()) {
		t.nc.Close()
		t.nc = nil
	}
}

// subscribe adds a listener to the login's subscription to subject, and fails if NATS denies the
// subscription. If NATS is disconnected, the subscription takes effect on reconnect.
func (c *call) subscribe(subject string, l *listener) (stop func(), err error) {
	t := &c.x.streams
	t.mu.Lock()
	s, exists := t.subscriptions[subject]
	if !exists {
		if t.subscriptions == nil {
			t.subscriptions = make(map[string]*subscription)
		}
		s = &subscription{subject: subject, ns: c.ns, ready: make(chan struct{})}
		t.subscriptions[subject] = s
	}
	s.listeners.add(l.prefix, l)
	t.mu.Unlock()
	if !exists {
		s.sub, _, s.err = c.listen(subject, func(m *nats.Msg) { t.dispatch(s, m) })
		close(s.ready)
	}
	<-s.ready
	stop = func() { t.unsubscribe(s, l) }
	if s.err != nil {
		stop()
		return nil, s.err
	}
	return stop, nil
}

func (t *streamTable) unsubscribe(s *subscription, l *listener) {
	t.mu.Lock()
	s.listeners.remove(l.prefix, l)
	unused := s.listeners.len == 0
	if (unused || s.err != nil) && t.subscriptions[s.subject] == s {
		delete(t.subscriptions, s.subject)
	}
	t.mu.Unlock()
	if unused && s.sub != nil {
		_ = s.sub.Unsubscribe() // fails only on a closed connection
	}
}

// dispatch signals the streams that a notification concerns.
func (t *streamTable) dispatch(s *subscription, m *nats.Msg) {
	name := ""
	if all, wildcard := strings.CutSuffix(s.subject, ">"); wildcard {
		name, _ = subjects.DecodeName(strings.TrimPrefix(m.Subject, all)) // the leader publishes only valid names
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	matched := s.listeners.match(name, func(l *listener) {
		l.notify(m)
		l.due.raise()
	})
	if p := t.pollers[s.ns]; p != nil && matched < s.listeners.len {
		p.due.raise() // the other streams' positions must keep up with the history
	}
}

// dropDenied forgets the subscriptions that NATS has ended, as it does when a reload removes a
// permission. A new stream subscribes again, and the open streams check their permission by a read.
func (t *streamTable) dropDenied(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for subject, s := range t.subscriptions {
		if natsconn.Denies(err, `"`+subject+`"`) {
			delete(t.subscriptions, subject)
			s.listeners.each(func(l *listener) { l.due.raise() })
		}
	}
}

// listen subscribes to subject and fails if NATS denies the subscription. confirmed is true if NATS
// definitely accepted it.
func (c *call) listen(subject string, handler nats.MsgHandler) (_ *nats.Subscription, confirmed bool, err error) {
	nc := c.notificationConn()
	before, reconnects := nc.LastError(), nc.Stats().Reconnects
	sub, err := nc.Subscribe(subject, handler)
	if err != nil {
		return nil, false, reject(coorddv1.CodeNotLeader, "this node failed to subscribe to %s: %v", subject, err)
	}
	flushed := nc.IsConnected() && nc.FlushTimeout(listenTimeout) == nil
	// The connection is shared and keeps only its last error: another error may hide a denial.
	last := nc.LastError()
	if last != before && natsconn.Denies(last, subject) {
		_ = sub.Unsubscribe() // fails only on a closed connection
		return nil, false, errDenied(verb.Subscribe, subject)
	}
	return sub, flushed && last == before && nc.IsConnected() && nc.Stats().Reconnects == reconnects, nil
}
