package client

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// listener is a subscription that outlasts the replacement of the NATS connection.
type listener struct {
	cn      *conn
	subject string
	handle  nats.MsgHandler
	sub     *nats.Subscription // guarded by conn.listenersMu
	stopped bool               // guarded by conn.listenersMu
}

func (cn *conn) nc() *nats.Conn { return cn.current.Load() }

// isReplaceable reports whether a closed connection may still get a successor.
func (cn *conn) isReplaceable() bool { return cn.owned && !cn.closedForGood.Load() }

// handleClosed replaces the connection if a reload has lowered max_payload below the size of a
// request. If the write has failed too, nats.go soon overwrites that cause with ErrNoServers.
func (cn *conn) handleClosed() {
	nc := cn.nc()
	select {
	case <-time.After(reconnectBackoff):
	case <-cn.done:
		return
	}
	err := nc.LastError()
	if nc.Opts.AllowReconnect && nc.Opts.MaxReconnect < 0 && (natsconn.ExceededPayload(err) || errors.Is(err, nats.ErrNoServers)) {
		failure := cn.replace(natsconn.ExceededPayload(err))
		if failure == nil {
			cn.log.Warn("replaced the connection that NATS closed", "error", err)
			return
		}
		cn.log.Debug("the NATS connection stays closed", "error", failure)
	}
	cn.closedForGood.Store(true)
}

// addListener subscribes to a subject. If ctx ends first, the subscription continues in the background.
func (cn *conn) addListener(ctx context.Context, subject string, handle nats.MsgHandler) (*listener, error) {
	l := &listener{cn: cn, subject: subject, handle: handle}
	if cn.responsive() {
		return l, l.subscribe()
	}
	return l, interruptible(ctx, l.subscribe)
}

func (l *listener) subscribe() (err error) {
	l.cn.listenersMu.Lock()
	defer l.cn.listenersMu.Unlock()
	if l.stopped {
		return nil
	}
	l.sub, err = l.cn.nc().Subscribe(l.subject, l.handle)
	if err != nil && !(errors.Is(err, nats.ErrConnectionClosed) && l.cn.isReplaceable()) {
		return err
	}
	l.cn.listeners[l] = struct{}{}
	return nil
}

func (l *listener) stop() {
	if l.cn.responsive() {
		l.unsubscribe()
	} else {
		go l.unsubscribe()
	}
}

func (l *listener) unsubscribe() {
	l.cn.listenersMu.Lock()
	defer l.cn.listenersMu.Unlock()
	l.stopped = true
	delete(l.cn.listeners, l)
	_ = l.sub.Unsubscribe() // the connection may already be closed
}

// replace opens a connection with the options and the subscriptions of the closed one. Unless the
// cause is certain, it requires a lower max_payload, because the program may have closed the connection.
func (cn *conn) replace(certain bool) error {
	o := cn.nc().Opts
	o.RetryOnFailedConnect = certain
	nc, err := o.Connect()
	if err != nil {
		return err
	}
	cn.listenersMu.Lock()
	defer cn.listenersMu.Unlock()
	if cn.closedForGood.Load() || !certain && nc.MaxPayload() >= cn.nc().MaxPayload() {
		nc.SetClosedHandler(nil)
		nc.SetDisconnectErrHandler(nil)
		nc.Close()
		return nats.ErrConnectionClosed
	}
	cn.affinity.reconnect.start(nc, len(o.Servers) == 1)
	for l := range cn.listeners {
		l.sub, _ = nc.Subscribe(l.subject, l.handle) // attach reports a closed connection
	}
	if err := cn.attach(nc); err != nil || !nc.IsConnected() {
		return err
	}
	cn.status <- nats.CONNECTED // resends the pending requests
	return nil
}
