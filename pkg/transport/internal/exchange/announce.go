package exchange

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// Limits on announcements. A join needs only one announcement.
const (
	maxAnnounces       = 8   // concurrent handlers
	announceBurst      = 20  // burst size per address
	announcesPerSecond = 10  // sustained rate per address
	maxAddresses       = 256 // maximum tracked addresses; exceeding it resets all buckets
	// announceTimeout limits the handler's run time, because the caller may have disappeared
	// without closing the connection.
	announceTimeout = time.Minute
)

// announceLimiter limits the rate and concurrency of announcements from unknown peers.
type announceLimiter struct {
	mu      sync.Mutex
	running int
	buckets map[string]*bucket // keyed by the address that the transport passes to Announce
}

// bucket is a token bucket.
type bucket struct {
	tokens float64
	at     time.Duration
}

// admit acquires a handler slot and reports whether the limits allow an announcement from address.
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

// release frees a handler slot.
func (s *announceLimiter) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
}

// Announce handles an announcement on the calling goroutine. The transport must wait for that
// goroutine at shutdown, and must cancel ctx when the caller disconnects. Callers with the same
// address share a rate limit. If ok is false, the transport must not send a response.
func (s *Server) Announce(
	ctx context.Context, address string, from transport.Identity, body []byte,
) (status wire.Status, response []byte, ok bool) {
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

// RetryAnnounce retries an announcement, with backoff, while the remote node is busy. Each call of
// attempt uses one connection.
func RetryAnnounce(
	ctx context.Context, address string, body []byte, attempt func(context.Context) (wire.Status, []byte, error),
) ([]byte, error) {
	status, response, err := retryAnnounce(ctx, body, attempt)
	if err != nil {
		return nil, fmt.Errorf("announce to %s: %w", address, err)
	}
	if status == wire.StatusFailed {
		return nil, &transport.RemoteError{Text: string(response)}
	}
	return response, nil
}

func retryAnnounce(
	ctx context.Context, body []byte, attempt func(context.Context) (wire.Status, []byte, error),
) (wire.Status, []byte, error) {
	if len(body) > transport.MaxAnnounceBytes {
		return 0, nil, transport.ErrTooLarge
	}
	for backoff := busyBackoff; ; backoff = min(2*backoff, maxBusyBackoff) {
		status, response, err := attempt(ctx)
		// An interrupted lookup keeps its error, which wraps the context's error and names the host.
		if err != nil && ctx.Err() != nil && !(dns.Failed(err) && errors.Is(err, ctx.Err())) {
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
