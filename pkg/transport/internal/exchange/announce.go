package exchange

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// The bounds on announcements. A join needs one.
const (
	maxAnnounces       = 8   // handled at the same time
	announceBurst      = 20  // from one address, after a while without any
	announcesPerSecond = 10  // from one address, in the long run
	maxAddresses       = 256 // that are remembered; when there are more, all are forgotten
	// announceTimeout bounds how long a handler may take for somebody who might be gone without a word.
	announceTimeout = time.Minute
)

// announceLimiter limits the rate and concurrency of announcements from unknown peers.
type announceLimiter struct {
	mu      sync.Mutex
	running int
	buckets map[string]*bucket // by address, as the transport counts them
}

// bucket is a token bucket.
type bucket struct {
	tokens float64
	at     time.Duration
}

// admit takes room for an announcement, if the address may have it.
func (s *announceLimiter) admit(address string, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.buckets[address]
	if b == nil {
		if s.buckets == nil || len(s.buckets) >= maxAddresses {
			s.buckets = map[string]*bucket{}
		}
		b = &bucket{tokens: announceBurst, at: now}
		s.buckets[address] = b
	}
	b.tokens = min(announceBurst, b.tokens+announcesPerSecond*(now-b.at).Seconds())
	b.at = now
	if b.tokens < 1 || s.running >= maxAnnounces {
		return false
	}
	b.tokens--
	s.running++
	return true
}

// release gives the room back.
func (s *announceLimiter) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
}

// Announce answers an announcement on the calling goroutine, which the transport waits for. Callers with the same
// address share the bounds on them; the context ends when the caller has gone. false: there is nothing to answer.
func (s *Server) Announce(ctx context.Context, address string, from transport.Identity, body []byte) (status wire.Status, response []byte, ok bool) {
	if !s.announces.admit(address, s.now()) {
		return wire.StatusBusy, nil, s.ctx.Err() == nil
	}
	defer s.announces.release()
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	if s.ctx.Err() != nil {
		return 0, nil, false
	}
	result, err := s.handler.Announced(ctx, from, body)
	if ctx.Err() != nil {
		return 0, nil, false
	}
	a := responseOf(result, err)
	return wire.ReplyOf(transport.RequestID{}, a).Status, a.Body, true
}

// RetryAnnounce repeats an announcement until the other side has room to begin with it. attempt is one connection.
func RetryAnnounce(ctx context.Context, address string, body []byte, attempt func(context.Context) (wire.Status, []byte, error)) ([]byte, error) {
	status, response, err := retryAnnounce(ctx, body, attempt)
	if err != nil {
		return nil, fmt.Errorf("announce to %s: %w", address, err)
	}
	if status == wire.StatusFailed {
		return nil, &transport.RemoteError{Text: string(response)}
	}
	return response, nil
}

func retryAnnounce(ctx context.Context, body []byte, attempt func(context.Context) (wire.Status, []byte, error)) (wire.Status, []byte, error) {
	if len(body) > transport.MaxAnnounceBytes {
		return 0, nil, transport.ErrTooLarge
	}
	for backoff := busyBackoff; ; backoff = min(2*backoff, maxBusyBackoff) {
		status, response, err := attempt(ctx)
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		if err != nil || status != wire.StatusBusy {
			return status, response, err
		}
		timer := time.NewTimer(backoff)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return 0, nil, context.Cause(ctx)
		}
	}
}
