package client

import (
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// moveTimeout is how long a planned move waits for responses, and so delays new requests.
const moveTimeout = 50 * time.Millisecond

// plannedMove leaves a working server between requests. A reconnect discards the responses that are
// in flight, so the move holds new requests back until the earlier ones have finished.
type plannedMove struct {
	// due is set when the server has announced its shutdown. The next request starts the move, so
	// that idle clients do not all reconnect at once.
	due      atomic.Bool
	holdFrom atomic.Uint64 // ID of the first exchange that must wait, or 0

	// Guarded by wire.mu.
	earlier int           // unfinished exchanges before holdFrom
	drained chan struct{} // closed when earlier reaches 0
}

// holds reports whether the exchange must wait for the next server.
func (m *plannedMove) holds(x *exchange) bool {
	from := m.holdFrom.Load()
	return from != 0 && x.id >= from
}

// finishedLocked records that an exchange has ended.
func (m *plannedMove) finishedLocked(x *exchange) {
	if x.id < m.holdFrom.Load() {
		if m.earlier--; m.earlier == 0 {
			close(m.drained)
		}
	}
}

// handleLameDuck handles a server's announcement that it will close its connections.
func (w *wire) handleLameDuck() {
	w.move.due.Store(clock.Flows(w.clock) && len(w.nc.Servers()) > 1)
}

// startMoveLocked reconnects once the current exchanges have ended.
func (w *wire) startMoveLocked() {
	m := &w.move
	m.due.Store(false)
	if w.stopped || m.holdFrom.Load() != 0 {
		return
	}
	drained := make(chan struct{})
	if m.earlier, m.drained = len(w.exchanges), drained; m.earlier == 0 {
		close(drained)
	}
	m.holdFrom.Store(w.last + 1)
	w.wg.Go(func() {
		clock.Sleep(w.clock, moveTimeout, drained)
		_ = w.nc.ForceReconnect() // fails only on a closed connection
		w.mu.Lock()
		defer w.mu.Unlock()
		m.holdFrom.Store(0)
	})
}
