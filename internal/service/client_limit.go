package service

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

const (
	// maxIdleClients bounds the clients that are remembered though they have nothing under way.
	maxIdleClients = 8192
	// floodRequests is how many refusals a client is told in floodWindow. Who has more than that does not wait for them, and each costs
	// as much as an answer: nobody makes anything of more requests than so many, until fewer come.
	floodRequests = 1000
	floodWindow   = 200 * time.Millisecond
	// backlogThreshold is how many requests of one kind may wait before it counts whose they are.
	backlogThreshold = pendingMessages / 8
)

// clientLimiter bounds each client's requests in flight, so that a client that does not wait for
// responses cannot starve the others.
type clientLimiter struct {
	maxInFlight int64   // requests under way
	rate        float64 // requests a second, with a burst of one second; 0: no bound

	floods atomic.Pointer[map[string]*clientLimit] // who sent far too much lately, by name

	mu       sync.Mutex
	byClient map[string]*clientLimit
}

// clientLimit is the state of one client.
type clientLimit struct {
	name     string
	inFlight atomic.Int64

	mu         sync.Mutex
	bucket     bucket
	since      time.Time // the following are counted from then on
	rejected   int
	backlogged int // in a crowd
	flood      bool
	sent       int // while it floods
	allowed    int // of that, at the most
}

func newClientLimiter(l *Limits) *clientLimiter {
	return &clientLimiter{maxInFlight: int64(l.ClientOutstanding), rate: l.ClientRate, byClient: make(map[string]*clientLimit)}
}

// Of the 22 letters that NATS's clients make names of, the first 12 stay the same in a process.
const nameLetters, processLetters = 22, 12

// Answers to accounts that import the service go to subjects that begin so; who asks there has the share of so many clients.
const imported, importedClients = "_R_.", 16

// clientOf tells clients apart by where their answers go: a connection of a NATS client has one inbox, below which each request has a
// token of its own, or it makes an inbox for each request. Those of accounts that import the service can't be told apart: they are one
// for each of their servers.
func clientOf(inbox string) string {
	i := strings.LastIndexByte(inbox, '.')
	switch {
	case i <= 0:
		return inbox
	case len(inbox)-i-1 == nameLetters:
		return inbox[:i+1+processLetters]
	case strings.IndexByte(inbox, '.') != i:
		return inbox[:i] // of an import _R_ and the server
	}
	return inbox
}

// acquire counts a request; false: the client has its share. release has to follow in either case, once.
func (s *clientLimiter) acquire(inbox string) (*clientLimit, bool) {
	s.mu.Lock()
	x := s.byClient[clientOf(inbox)]
	if x == nil {
		if len(s.byClient) >= maxIdleClients {
			s.evictIdle()
		}
		x = &clientLimit{name: strings.Clone(clientOf(inbox))}
		s.byClient[x.name] = x
	}
	open := x.inFlight.Add(1) // under the lock: an idle one may be forgotten
	s.mu.Unlock()
	most := s.maxInFlight
	if strings.HasPrefix(x.name, imported) {
		most *= importedClients
	}
	return x, open <= most && (s.rate <= 0 || x.allow(s.rate, time.Now()))
}

// recordRejection counts a refusal, and says whether the client is told of it.
func (s *clientLimiter) recordRejection(x *clientLimit, now time.Time) bool {
	report, began := x.recordRejection(now)
	if began {
		s.mu.Lock()
		defer s.mu.Unlock()
		floods := map[string]*clientLimit{x.name: x}
		if old := s.floods.Load(); old != nil {
			for name, other := range *old {
				if other.isFlooding() {
					floods[name] = other
				}
			}
		}
		s.floods.Store(&floods)
	}
	return report
}

// shouldDrop counts a request, by its reply subject, and says whether it is one of a flood too many: nothing is made of it.
func (s *clientLimiter) shouldDrop(reply []byte) bool { return s.shouldDropAt(reply, time.Now()) }

func (s *clientLimiter) shouldDropAt(reply []byte, now time.Time) bool {
	floods := s.floods.Load()
	if floods == nil {
		return false
	}
	x := (*floods)[clientOf(unsafe.String(unsafe.SliceData(reply), len(reply)))] // which is not kept
	return x != nil && x.shouldDrop(now)
}

func (s *clientLimiter) evictIdle() {
	for name, x := range s.byClient {
		if x.inFlight.Load() == 0 {
			delete(s.byClient, name)
		}
	}
}

func (x *clientLimit) release() {
	if x != nil {
		x.inFlight.Add(-1)
	}
}

func (x *clientLimit) allow(rate float64, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.bucket.at.IsZero() {
		x.bucket = bucket{tokens: max(1, rate), at: now}
	}
	return x.bucket.consume(rate, now)
}

// advanceWindow begins to count anew when it is time. A flood lasts as long as more comes than is taken of it, and twice as much is taken each
// time, until something has to be refused again: who does not wait, and is answered, floods nobody.
func (x *clientLimit) advanceWindow(now time.Time) {
	if now.Sub(x.since) < floodWindow {
		return
	}
	x.flood = x.flood && x.sent > x.allowed
	if x.allowed *= 2; x.rejected > 0 {
		x.allowed = floodRequests
	}
	x.since, x.rejected, x.backlogged, x.sent = now, 0, 0, 0
}

// recordBacklog counts a request that many wait behind, and says whether its client has too many of these.
func (x *clientLimit) recordBacklog(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	x.backlogged++
	return x.backlogged > floodRequests
}

// recordRejection counts a refusal, and says whether the client is told and whether its flood begins with it.
func (x *clientLimit) recordRejection(now time.Time) (report, began bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	x.rejected++
	report = x.rejected <= floodRequests
	began = !x.flood && (!report || x.backlogged > floodRequests)
	if began {
		x.flood, x.allowed = true, floodRequests
	}
	return report, began
}

func (x *clientLimit) shouldDrop(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.advanceWindow(now); !x.flood {
		return false
	}
	x.sent++
	return x.sent > x.allowed
}

func (x *clientLimit) isFlooding() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.flood
}
