package admit

import (
	"maps"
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
	// serving it, so the node drops the excess requests until the client slows down.
	floodRequests = 1000
	floodWindow   = 200 * time.Millisecond
)

// clients bounds each client's requests in flight, so that a client that does not wait for
// responses cannot starve the others.
type clients struct {
	floods atomic.Pointer[map[string]*client] // clients that recently flooded, by name

	mu     sync.Mutex
	byName map[string]*client
}

// client is the state of one client.
type client struct {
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

// admitsClient counts a request for its client, unless the request is exempt or already counted.
func (c *Controller) admitsClient(t *Ticket) bool {
	if t.client != nil || t.Priority == Keepalive || t.Verb.ForOperators() {
		return true
	}
	var inFlight int64
	t.client, inFlight = c.clients.acquire(clientOf(t.Inbox))
	limit := int64(c.cfg.ClientRequests)
	if strings.HasPrefix(t.Inbox, imported) {
		limit *= importedClients
	}
	return inFlight <= limit && (t.Behind <= longBacklog || !t.client.recordBacklog(t.Arrived))
}

func (s *clients) acquire(name string) (x *client, inFlight int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x = s.byName[name]
	if x == nil {
		if len(s.byName) >= maxIdleClients {
			maps.DeleteFunc(s.byName, func(_ string, x *client) bool { return x.inFlight.Load() == 0 })
		}
		x = &client{name: strings.Clone(name)}
		s.byName[x.name] = x
	}
	return x, x.inFlight.Add(1) // under the mutex, because an idle client may be evicted
}

// recordRejection counts a rejection and reports whether to notify the client.
func (s *clients) recordRejection(x *client, now time.Time) bool {
	report, began := x.recordRejection(now)
	if began {
		s.mu.Lock()
		defer s.mu.Unlock()
		floods := map[string]*client{x.name: x}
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

// ShouldDrop counts a request by its reply subject, and reports whether it is an excess request
// from a flooding client. The caller then discards the request without parsing it.
func (c *Controller) ShouldDrop(reply []byte) bool { return c.clients.shouldDrop(reply, time.Now()) }

func (s *clients) shouldDrop(reply []byte, now time.Time) bool {
	floods := s.floods.Load()
	if floods == nil {
		return false
	}
	// The string is not retained.
	x := (*floods)[clientOf(unsafe.String(unsafe.SliceData(reply), len(reply)))]
	return x != nil && x.shouldDrop(now)
}

// advanceWindow resets the counters when the window has elapsed. A flood continues as long as the
// client exceeds its allowance. The allowance doubles in each window until a request is rejected
// again. This is safe because a client that does not wait for responses is harmless as long as the
// node keeps up.
func (x *client) advanceWindow(now time.Time) {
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
func (x *client) recordBacklog(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	x.backlogged++
	return x.backlogged > floodRequests
}

// recordRejection counts a rejection. It reports whether to notify the client and whether this
// rejection starts a flood.
func (x *client) recordRejection(now time.Time) (report, began bool) {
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

func (x *client) shouldDrop(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.advanceWindow(now)
	if !x.flood {
		return false
	}
	x.sent++
	return x.sent > x.allowed
}

func (x *client) isFlooding() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.flood
}
