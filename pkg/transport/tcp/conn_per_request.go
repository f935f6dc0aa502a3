package tcp

import (
	"sync"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
)

// single tells when a connection has served its request (Config.ConnectionPerRequest). Requests that overlap share one,
// since a peer keeps one connection a class. The zero value is never spent.
type single struct {
	spent chan struct{} // closed at the last answer

	mu      sync.Mutex
	awaited map[transport.RequestID]bool // nil when spent
}

func (s *single) begin() { s.spent, s.awaited = make(chan struct{}), map[transport.RequestID]bool{} }

// take takes what is to be sent on this connection.
func (s *single) take(outbox *exchange.Outbox) []exchange.Parcel {
	if s.spent == nil {
		return outbox.Take(nil, drainBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.awaited == nil {
		return nil
	}
	parcels := outbox.Take(nil, drainBytes)
	for i := range parcels {
		if parcels[i].Request {
			s.awaited[parcels[i].ID] = true
		}
	}
	return parcels
}

// answered notes an answer, before whoever waits for it can send the next request.
func (s *single) answered(id transport.RequestID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.awaited, id); s.awaited != nil && len(s.awaited) == 0 {
		s.awaited = nil
		close(s.spent)
	}
}
