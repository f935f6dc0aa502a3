package service

import (
	"sync"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/service/handler"
)

const (
	// namespaceBytesInFlight is twice the size of all entries in flight, so one namespace can keep the
	// log busy. Further requests would only wait, and their clients would resend them.
	namespaceBytesInFlight = 8 << 20
	totalBytesInFlight     = 24 << 20
	// upkeepBytesInFlight is the amount by which renewals and releases may exceed both limits.
	upkeepBytesInFlight = 8 << 20
	// smallRequestBytes is the size up to which Limits.Outstanding alone bounds the memory.
	smallRequestBytes = 512
)

// byteLimiter bounds the size of requests in flight. The zero value is ready to use.
type byteLimiter struct {
	mu   sync.Mutex
	pool fair.Pool
}

// acquire charges size bytes to c, unless they exceed a limit by more than extra. A namespace may
// always have one request in flight, so other namespaces cannot starve it.
func (l *byteLimiter) acquire(c *call, size, extra int) bool {
	if size <= smallRequestBytes {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	used := l.pool.Used(c.Namespace)
	l.pool.Capacity = totalBytesInFlight + extra
	if used > 0 && (used+size > namespaceBytesInFlight+extra || !l.pool.Admits(c.Namespace, size)) {
		return false
	}
	l.pool.Add(c.Namespace, size)
	c.chargedBytes = size
	return true
}

func (l *byteLimiter) release(c *call) {
	if c.chargedBytes == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pool.Add(c.Namespace, -c.chargedBytes)
	c.chargedBytes = 0
}

// bytesOf returns the limiter of a call. Keepalives have their own, which other requests cannot fill.
func (a *responder) bytesOf(c *call) *byteLimiter {
	if c.Keepalive {
		return &a.keepaliveBytes
	}
	return &a.bytes
}

// reserveBytes charges a decoded call to the bytes in flight, or returns BUSY. Over the limit, only
// the renewals and releases of a batch remain.
func (s *Service) reserveBytes(c *call) (busy *coorddv1.Error, overLimit bool) {
	limiter := s.responder.bytesOf(c)
	if limiter.acquire(c, max(c.bodyBytes, c.Bytes()), 0) {
		return nil, false
	}
	busy = handler.Errorf(coorddv1.CodeBusy, "node %s has too many request bytes in flight", s.cfg.Name)
	upkeep := rateCost(c) == 0 || c.KeepOnlyUpkeep(busy)
	if upkeep && limiter.acquire(c, c.Bytes(), upkeepBytesInFlight) {
		return nil, true
	}
	return busy, true
}
