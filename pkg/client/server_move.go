package client

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// moveSpread spreads the handshakes of a stopping server's busy clients. A coordd node closes
	// its first connection only after moveSpread and moveTimeout have passed.
	moveSpread = 150 * time.Millisecond
	// moveTimeout is how long a planned move waits for responses, and so delays new requests.
	moveTimeout = 50 * time.Millisecond
)

// plannedMove leaves a working server between requests. A reconnect discards the responses that are
// in flight, so the move holds new requests back until the earlier ones have finished.
type plannedMove struct {
	// due is a time on the client's clock, or 0 unless the server has announced its shutdown. The
	// first request after that time starts the move, so idle clients do not all reconnect at once.
	due      atomic.Int64
	holdFrom atomic.Uint64 // ID of the first exchange that must wait, or 0

	// Guarded by conn.mu.
	earlier int           // unfinished exchanges before holdFrom
	drained chan struct{} // closed when earlier reaches 0
}

// delays reports whether the exchange must wait for the next server.
func (m *plannedMove) delays(x *exchange) bool {
	from := m.holdFrom.Load()
	return from != 0 && x.id >= from
}

// finishedLocked records that an exchange has ended.
func (m *plannedMove) finishedLocked(x *exchange) {
	if x.id < m.holdFrom.Load() {
		m.earlier--
		if m.earlier == 0 {
			close(m.drained)
		}
	}
}

// handleLameDuck handles a server's announcement that it will close its connections.
func (cn *conn) handleLameDuck() {
	if clock.IsRealTime(cn.clock) && len(cn.nc().Servers()) > 1 {
		cn.move.due.Store(int64(cn.clock.Now().Mono + 1 + rand.N(moveSpread)))
	}
}

// startMoveLocked reconnects once the current exchanges have ended.
func (cn *conn) startMoveLocked() {
	m := &cn.move
	m.due.Store(0)
	if cn.stopped || m.holdFrom.Load() != 0 {
		return
	}
	drained := make(chan struct{})
	m.earlier = len(cn.exchanges)
	m.drained = drained
	if m.earlier == 0 {
		close(drained)
	}
	m.holdFrom.Store(cn.lastExchangeID + 1)
	cn.wg.Go(func() {
		clock.Sleep(cn.clock, moveTimeout, drained)
		_ = cn.nc().ForceReconnect() // fails only on a closed connection
		cn.mu.Lock()
		defer cn.mu.Unlock()
		m.holdFrom.Store(0)
	})
}
