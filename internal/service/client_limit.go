package service

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

const (
	// maxShares bounds the clients that are remembered though they have nothing under way.
	maxShares = 8192
	// floodRequests is how many refusals a client is told in floodSpan. Who has more than that does not wait for them, and each costs
	// as much as an answer: nobody makes anything of more requests than so many, until fewer come.
	floodRequests = 1000
	floodSpan     = 200 * time.Millisecond
	// crowd is how many requests of one kind may wait before it counts whose they are.
	crowd = pendingMessages / 8
)

// shares bound what each client has under way, so that one which does not wait for answers takes nothing from the others.
type shares struct {
	most int64   // requests under way
	rate float64 // requests a second, with a burst of one second; 0: no bound

	floods atomic.Pointer[map[string]*share] // who sent far too much lately, by name

	mu sync.Mutex
	of map[string]*share
}

// share is one client's part.
type share struct {
	client string
	open   atomic.Int64

	mu      sync.Mutex
	bucket  bucket
	since   time.Time // the following are counted from then on
	refused int
	ahead   int // in a crowd
	flood   bool
	sent    int // while it floods
	taken   int // of that, at the most
}

func newShares(l *Limits) *shares {
	return &shares{most: int64(l.ClientOutstanding), rate: l.ClientRate, of: make(map[string]*share)}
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

// take counts a request; false: the client has its share. release has to follow in either case, once.
func (s *shares) take(inbox string) (*share, bool) {
	s.mu.Lock()
	x := s.of[clientOf(inbox)]
	if x == nil {
		if len(s.of) >= maxShares {
			s.forgetIdle()
		}
		x = &share{client: strings.Clone(clientOf(inbox))}
		s.of[x.client] = x
	}
	open := x.open.Add(1) // under the lock: an idle one may be forgotten
	s.mu.Unlock()
	most := s.most
	if strings.HasPrefix(x.client, imported) {
		most *= importedClients
	}
	return x, open <= most && (s.rate <= 0 || x.allow(s.rate, time.Now()))
}

// tells counts a refusal, and says whether the client is told of it.
func (s *shares) tells(x *share, now time.Time) bool {
	told, began := x.refuse(now)
	if began {
		s.mu.Lock()
		defer s.mu.Unlock()
		floods := map[string]*share{x.client: x}
		if old := s.floods.Load(); old != nil {
			for name, other := range *old {
				if other.floods() {
					floods[name] = other
				}
			}
		}
		s.floods.Store(&floods)
	}
	return told
}

// unwanted counts a request, by its reply subject, and says whether it is one of a flood too many: nothing is made of it.
func (s *shares) unwanted(reply []byte) bool { return s.unwantedAt(reply, time.Now()) }

func (s *shares) unwantedAt(reply []byte, now time.Time) bool {
	floods := s.floods.Load()
	if floods == nil {
		return false
	}
	x := (*floods)[clientOf(unsafe.String(unsafe.SliceData(reply), len(reply)))] // which is not kept
	return x != nil && x.unwanted(now)
}

func (s *shares) forgetIdle() {
	for name, x := range s.of {
		if x.open.Load() == 0 {
			delete(s.of, name)
		}
	}
}

func (x *share) release() {
	if x != nil {
		x.open.Add(-1)
	}
}

func (x *share) allow(rate float64, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.bucket.at.IsZero() {
		x.bucket = bucket{tokens: max(1, rate), at: now}
	}
	return x.bucket.take(rate, now)
}

// turn begins to count anew when it is time. A flood lasts as long as more comes than is taken of it, and twice as much is taken each
// time, until something has to be refused again: who does not wait, and is answered, floods nobody.
func (x *share) turn(now time.Time) {
	if now.Sub(x.since) < floodSpan {
		return
	}
	x.flood = x.flood && x.sent > x.taken
	if x.taken *= 2; x.refused > 0 {
		x.taken = floodRequests
	}
	x.since, x.refused, x.ahead, x.sent = now, 0, 0, 0
}

// crowds counts a request that many wait behind, and says whether its client has too many of these.
func (x *share) crowds(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.turn(now)
	x.ahead++
	return x.ahead > floodRequests
}

// refuse counts a refusal, and says whether the client is told and whether its flood begins with it.
func (x *share) refuse(now time.Time) (told, began bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.turn(now)
	x.refused++
	told = x.refused <= floodRequests
	began = !x.flood && (!told || x.ahead > floodRequests)
	if began {
		x.flood, x.taken = true, floodRequests
	}
	return told, began
}

func (x *share) unwanted(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.turn(now); !x.flood {
		return false
	}
	x.sent++
	return x.sent > x.taken
}

func (x *share) floods() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.flood
}
