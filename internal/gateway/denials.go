package gateway

import (
	"sync"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// denial is a request's interest in NATS denying the subject that the request publishes to. Its
// fields must not change while it is watched.
type denial struct {
	subject string
	notify  func() // must not block
}

// denials routes the permission errors of one connection, which NATS reports asynchronously, to the
// requests that caused them.
type denials struct {
	mu  sync.Mutex
	all map[*denial]struct{}
}

func (s *denials) watch(d *denial) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*denial]struct{})
	}
	s.all[d] = struct{}{}
}

// unwatch guarantees that d.notify is not running and will not be called again.
func (s *denials) unwatch(d *denial) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, d)
}

// report notifies the requests whose subject err denies.
func (s *denials) report(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d := range s.all {
		if natsconn.Denies(err, `"`+d.subject+`"`) {
			d.notify()
		}
	}
}
