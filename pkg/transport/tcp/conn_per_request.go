package tcp

import (
	"sync"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
)

// singleUse tells when a connection has served its request (Config.ConnectionPerRequest). Requests that overlap share one,
// since a peer keeps one connection a class. The zero value is never spent.
type singleUse struct {
	spent chan struct{} // closed at the last answer

	mu      sync.Mutex
	awaited map[transport.RequestID]bool // nil when spent
}

func (s *singleUse) begin() { s.spent, s.awaited = make(chan struct{}), map[transport.RequestID]bool{} }

// track takes what is to be sent on this connection.
func (s *singleUse) track(outbox *exchange.Outbox) []exchange.Envelope {
	if s.spent == nil {
		return outbox.Drain(nil, drainBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.awaited == nil {
		return nil
	}
	envelopes := outbox.Drain(nil, drainBytes)
	for i := range envelopes {
		if envelopes[i].Request {
			s.awaited[envelopes[i].ID] = true
		}
	}
	return envelopes
}

// complete notes an answer, before whoever waits for it can send the next request.
func (s *singleUse) complete(id transport.RequestID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.awaited, id); s.awaited != nil && len(s.awaited) == 0 {
		s.awaited = nil
		close(s.spent)
	}
}
