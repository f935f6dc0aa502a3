package http

import (
	"context"
	"net"
	"net/http"
)

// ServeHTTP serves peer connections in an application's server. The response is 503 before Start,
// after Close, and if the transport has a dedicated port.
func (t *Transport) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if t.mount == nil || t.Addr() == "" || t.mount.open.Err() != nil {
		w.Header().Set("Connection", "close")
		if t.mount != nil {
			w.Header().Set(stoppedHeader, "true")
		}
		http.Error(w, "member is not running", http.StatusServiceUnavailable)
		return
	}
	serve(w, r, func() {}, func(s *stream) bool {
		select {
		case t.mount.streams <- s:
			return true
		case <-t.mount.open.Done():
			return false
		}
	})
}

// mount is the net.Listener through which package tcp accepts streams from an application's server.
type mount struct {
	address addr
	streams chan *stream
	open    context.Context
	end     context.CancelFunc
}

func newMount(address string) *mount {
	m := &mount{address: addr(address), streams: make(chan *stream)}
	m.open, m.end = context.WithCancel(context.Background())
	return m
}

func (m *mount) Accept() (net.Conn, error) {
	select {
	case s := <-m.streams:
		return s, nil
	case <-m.open.Done():
		return nil, net.ErrClosed
	}
}

func (m *mount) Close() error {
	m.end()
	return nil
}

func (m *mount) Addr() net.Addr { return m.address }
