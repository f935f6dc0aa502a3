package tcp

import (
	"sync"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
)

// singleUse signals when a connection has served its requests (Config.ConnectionPerRequest).
// Overlapping requests share a connection, because a peer keeps only one connection per class. The
// zero value never signals.
type singleUse struct {
	done chan struct{} // closed when the last pending response arrives

	mu      sync.Mutex
	awaited map[transport.RequestID]bool // nil once done is closed
}

func (s *singleUse) begin() {
	s.done = make(chan struct{})
	s.awaited = map[transport.RequestID]bool{}
}

// track drains the envelopes to send on this connection and records their request IDs.
func (s *singleUse) track(outbox *exchange.Outbox) []exchange.Envelope {
	if s.done == nil {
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

// complete records a response. Call complete before delivering the response, because the requester
// can then send its next request immediately.
func (s *singleUse) complete(id transport.RequestID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.awaited, id)
	if s.awaited != nil && len(s.awaited) == 0 {
		s.awaited = nil
		close(s.done)
	}
}
