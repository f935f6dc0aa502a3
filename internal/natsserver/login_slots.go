package natsserver

import (
	"slices"
	"sync"
)

// slots limits concurrent password comparisons, and admits the newest waiter first.
//
// The server cannot detect that a waiting client has timed out and moved to another server. In
// arrival order, a burst of logins would make every server compare the passwords of clients that
// have left, while those that are still connected time out too.
type slots struct {
	mu      sync.Mutex
	free    int
	waiting []chan struct{} // oldest first
}

func newSlots(n int) *slots { return &slots{free: max(1, n)} }

// acquire waits for a slot. Call release after use.
func (s *slots) acquire() {
	s.mu.Lock()
	if s.free > 0 {
		s.free--
		s.mu.Unlock()
		return
	}
	admitted := make(chan struct{})
	s.waiting = append(s.waiting, admitted)
	s.mu.Unlock()
	<-admitted
}

func (s *slots) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.waiting)
	if n == 0 {
		s.free++
		return
	}
	close(s.waiting[n-1])
	s.waiting = slices.Delete(s.waiting, n-1, n)
}
