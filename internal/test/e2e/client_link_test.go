//go:build e2e || net

package e2e

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// clientLink is how one client reaches NATS. It can be cut for good.
type clientLink struct {
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

// option has a client's connection go this way.
func (w *clientLink) option() nats.Option { return nats.SetCustomDialer(w) }

// Dial is called by the NATS client.
func (w *clientLink) Dial(network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: time.Second}).Dial(network, address)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isCut {
		c.Close()
		return nil, errors.New("the wire is cut")
	}
	w.conns = append(w.conns, c)
	return c, nil
}

// cut ends every connection, and lets no other one come.
func (w *clientLink) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isCut = true
	for _, c := range w.conns {
		c.Close() // it may be closed
	}
}
