package service

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

const (
	// maxIdleClients limits the number of tracked clients that have no requests in flight.
	maxIdleClients = 8192
	// floodRequests is the maximum number of rejections sent to a client per floodWindow. A client
	// that exceeds it is evidently not waiting for responses. Rejecting a request costs as much as
	// serving it, so the service drops the excess requests until the client slows down.
	floodRequests = 1000
	floodWindow   = 200 * time.Millisecond
	// backlogThreshold is the queue depth, per verb, above which requests are attributed to their
	// clients for flood detection.
	backlogThreshold = pendingMessages / 8
)

// clientLimiter bounds each client's requests in flight, so that a client that does not wait for
// responses cannot starve the others.
type clientLimiter struct {
	maxInFlight int64 // requests in flight per client

	floods atomic.Pointer[map[string]*clientLimit] // clients that recently flooded, by name

	mu       sync.Mutex
	byClient map[string]*clientLimit
}

// clientLimit is the state of one client.
type clientLimit struct {
	name     string
	inFlight atomic.Int64

	mu         sync.Mutex
	bucket     bucket
	since      time.Time // start of the window for the following counters
	rejected   int
	backlogged int // requests received while the queue was backlogged
	flood      bool
	sent       int // requests received during a flood
	allowed    int // number of requests allowed per window during a flood
}

func newClientLimiter(l *Limits) *clientLimiter {
	return &clientLimiter{
		maxInFlight: int64(l.ClientOutstanding),
		byClient:    make(map[string]*clientLimit),
	}
}

// NATS clients generate 22-character inbox tokens, whose first 12 characters are constant within a
// process.
const inboxTokenLen, processPrefixLen = 22, 12

// Reply subjects from accounts that import the service have this prefix. The limits for such a
// sender are multiplied by importedClients.
const imported, importedClients = "_R_.", 16

// clientOf identifies a client by its reply subject. A NATS connection either has one inbox with a
// token per request below it, or creates an inbox per request. Clients in accounts that import the
// service are indistinguishable, and count as one client per server.
func clientOf(inbox string) string {
	i := strings.LastIndexByte(inbox, '.')
	switch {
	case i <= 0:
		return inbox
	case len(inbox)-i-1 == inboxTokenLen:
		return inbox[:i+1+processPrefixLen]
	case strings.IndexByte(inbox, '.') != i:
		return inbox[:i] // for imported services, use _R_ and the server token
	}
	return inbox
}

// acquire counts a request and reports whether the client is within its limit. The caller must
// call release exactly once in either case.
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
	open := x.inFlight.Add(1) // must hold the mutex, because an idle client may be evicted
	s.mu.Unlock()
	limit := s.maxInFlight
	if strings.HasPrefix(x.name, imported) {
		limit *= importedClients
	}
	return x, open <= limit
}

// recordRejection counts a rejection and reports whether to notify the client.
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

// shouldDrop counts a request by its reply subject, and reports whether it is an excess request
// from a flooding client and should be dropped.
func (s *clientLimiter) shouldDrop(reply []byte) bool { return s.shouldDropAt(reply, time.Now()) }

func (s *clientLimiter) shouldDropAt(reply []byte, now time.Time) bool {
	floods := s.floods.Load()
	if floods == nil {
		return false
	}
	// The string is not retained.
	x := (*floods)[clientOf(unsafe.String(unsafe.SliceData(reply), len(reply)))]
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

// charge is bucket.charge for one request of the client.
func (x *clientLimit) charge(perSecond float64, r rank, now time.Time) time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.bucket.charge(1, perSecond, r, now)
}

// advanceWindow resets the counters when the window has elapsed. A flood continues as long as the
// client exceeds its allowance. The allowance doubles in each window until a request is rejected
// again. This is safe because a client that does not wait for responses is harmless as long as the
// node keeps up.
func (x *clientLimit) advanceWindow(now time.Time) {
	if now.Sub(x.since) < floodWindow {
		return
	}
	x.flood = x.flood && x.sent > x.allowed
	x.allowed *= 2
	if x.rejected > 0 {
		x.allowed = floodRequests
	}
	x.since = now
	x.rejected = 0
	x.backlogged = 0
	x.sent = 0
}

// recordBacklog counts a request received while the queue is backlogged, and reports whether the
// client has sent too many of them.
func (x *clientLimit) recordBacklog(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	x.backlogged++
	return x.backlogged > floodRequests
}

// recordRejection counts a rejection. It reports whether to notify the client and whether this
// rejection starts a flood.
func (x *clientLimit) recordRejection(now time.Time) (report, began bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	x.rejected++
	report = x.rejected <= floodRequests
	began = !x.flood && (!report || x.backlogged > floodRequests)
	if began {
		x.flood = true
		x.allowed = floodRequests
	}
	return report, began
}

func (x *clientLimit) shouldDrop(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	if !x.flood {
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
