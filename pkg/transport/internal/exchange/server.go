package exchange

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// Limits on concurrent handlers.
const (
	maxRunning          = 256      // across all peers, excluding announcements
	maxRunningPeer      = 64       // per peer
	maxRunningBytes     = 64 << 20 // total size of the bodies being handled
	maxRunningPeerBytes = 8 << 20  // per peer; twice the window of a well-behaved sender
)

// Server handles incoming requests. Server limits the number of concurrent handlers and maintains
// the deduplication cache, and is safe for concurrent use.
type Server struct {
	handler transport.MessageHandler
	spawn   func(func()) // starts a goroutine that the transport waits for
	ctx     context.Context
	end     context.CancelFunc
	started time.Time

	mu      sync.Mutex
	dedup   *transport.Journal
	running map[raft.MemberID]load
	load    // total for all peers

	announces announceLimiter
}

// load counts running handlers and the total size of their bodies.
type load struct{ count, bytes int }

// fits reports whether another body is within the limits. A body larger than maxBytes is accepted
// only when no other handler is running.
func (l load) fits(size, maxCount, maxBytes int) bool {
	return l.count < maxCount && (l.count == 0 || l.bytes+size <= maxBytes)
}

// NewServer returns a Server. Stop cancels the context passed to its handlers.
func NewServer(h transport.MessageHandler, dedup *transport.Journal, spawn func(func())) *Server {
	s := &Server{handler: h, spawn: spawn, started: time.Now(), dedup: dedup, running: map[raft.MemberID]load{}}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

// Stop cancels the handlers' context and prevents new handlers from starting. The results of
// running handlers are discarded, because they may be errors caused by the cancellation.
func (s *Server) Stop() { s.end() }

// now returns the current time on the deduplication cache's clock.
func (s *Server) now() time.Duration { return time.Since(s.started) }

// Request handles a request or a retry. respond is called at most once, possibly on another
// goroutine, and must not block. The server takes ownership of the body.
func (s *Server) Request(caller transport.Identity, r wire.Request, respond func(wire.Reply)) {
	if s.ctx.Err() != nil {
		return
	}
	key := transport.RequestKey{Member: caller.Member, Incarnation: caller.Incarnation, ID: r.ID}
	reply := func(a transport.Answer) { respond(wire.ReplyOf(r.ID, a)) }
	s.mu.Lock()
	state, known := s.dedup.Begin(key, s.now(), reply)
	if state == transport.Run && !s.admit(caller.Member, len(r.Body)) {
		s.dedup.Abandon(key)
		s.mu.Unlock()
		respond(wire.Reply{ID: r.ID, Status: wire.StatusBusy})
		return
	}
	s.mu.Unlock()
	switch state {
	case transport.Run:
		s.spawn(func() { s.run(caller.Member, key, r.Body) })
	case transport.Known:
		reply(known)
	}
}

// run calls the handler and responds to all waiters.
func (s *Server) run(from raft.MemberID, key transport.RequestKey, body []byte) {
	size := len(body)
	result, err := s.handler.Requested(s.ctx, from, body)
	response := responseOf(result, err)
	s.mu.Lock()
	s.release(from, size)
	if s.ctx.Err() != nil {
		s.dedup.Abandon(key)
		s.mu.Unlock()
		return
	}
	waiters := s.dedup.Finish(key, s.now(), response)
	s.mu.Unlock()
	for _, reply := range waiters {
		reply(response)
	}
}

// responseOf converts a handler's return values to a response.
func responseOf(body []byte, err error) transport.Answer {
	if err == nil && len(body) > transport.MaxBodyBytes {
		err = fmt.Errorf("response of %d bytes: %w", len(body), transport.ErrTooLarge)
	}
	if err != nil {
		return transport.Answer{Body: wire.ErrorText(err), Failed: true}
	}
	return transport.Answer{Body: body}
}

// Notify handles a notification. If the server is stopped or at its limit, Notify drops the
// notification and returns false.
func (s *Server) Notify(from raft.MemberID, body []byte) bool {
	if s.ctx.Err() != nil {
		return false
	}
	s.mu.Lock()
	admitted := s.admit(from, len(body))
	s.mu.Unlock()
	if !admitted {
		return false
	}
	size := len(body)
	s.spawn(func() {
		s.handler.Notified(from, body)
		s.mu.Lock()
		s.release(from, size)
		s.mu.Unlock()
	})
	return true
}

// admit acquires a handler slot if one is free. The caller must hold s.mu.
func (s *Server) admit(from raft.MemberID, size int) bool {
	own := s.running[from]
	if !s.load.fits(size, maxRunning, maxRunningBytes) || !own.fits(size, maxRunningPeer, maxRunningPeerBytes) {
		return false
	}
	s.running[from] = load{own.count + 1, own.bytes + size}
	s.load = load{s.count + 1, s.bytes + size}
	return true
}

// release frees a handler slot. The caller must hold s.mu.
func (s *Server) release(from raft.MemberID, size int) {
	own := s.running[from]
	s.running[from] = (load{own.count - 1, own.bytes - size})
	if own.count == 1 {
		delete(s.running, from)
	}
	s.load = load{s.count - 1, s.bytes - size}
}
