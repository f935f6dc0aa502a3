package service

import (
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/verb"
)

// checkRate charges a decoded call to its namespace, or returns BUSY.
func (s *Service) checkRate(c *call) *coorddv1.Error {
	if s.rate.perSecond <= 0 {
		return nil
	}
	if cost := rateCost(c); cost == 0 || s.rate.allowAt(c.Namespace, cost, c.arrived) {
		return nil
	}
	s.cfg.Observer.QuotaRefused(verb.QuotaRate)
	s.sm.namespaces.RateExceeded(c.Namespace)
	return handler.Errorf(coorddv1.CodeBusy, "namespace %s exceeded its rate limit of %v requests per second",
		c.Namespace, s.rate.perSecond)
}

func rateCost(c *call) int {
	switch c.Verb {
	case verb.QuotaGet, verb.NamespaceTotals, verb.StaleNamespaceTotals:
		return 0 // the usage of a throttled namespace stays visible
	case verb.LockOnce, verb.LockWhy, verb.ElectionProclaim, verb.SessionOpen:
		if c.urgent { // a step of a renewal or a release over HTTP
			return 0
		}
	}
	return c.RateCost()
}

// maxBuckets limits the number of namespaces tracked. Full buckets are evicted first, since a new
// bucket also starts full.
const maxBuckets = 4096

// rateLimiter keeps a token bucket per namespace, with a one-second burst.
type rateLimiter struct {
	perSecond float64 // 0 means unlimited

	mu      sync.Mutex
	buckets map[string]*bucket
}

type bucket struct {
	tokens float64
	at     time.Time
}

func newRateLimiter(perSecond float64) *rateLimiter {
	return &rateLimiter{perSecond: perSecond, buckets: make(map[string]*bucket)}
}

func (l *rateLimiter) allowAt(ns string, cost int, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, ok := l.buckets[ns]
	if !ok {
		if len(l.buckets) >= maxBuckets {
			l.evictFull(now)
		}
		if len(l.buckets) >= maxBuckets {
			return true // a user with many namespaces must not lock out the others
		}
		b = &bucket{tokens: max(1, l.perSecond), at: now}
		l.buckets[ns] = b
	}
	return b.consume(cost, l.perSecond, now)
}

// consume removes cost tokens if at least one is available. The balance may become negative, so
// that a batch larger than the burst can pass.
func (b *bucket) consume(cost int, perSecond float64, now time.Time) bool {
	b.refill(perSecond, now)
	if b.tokens < 1 {
		return false
	}
	b.tokens -= float64(cost)
	return true
}

func (b *bucket) refill(perSecond float64, now time.Time) {
	if !now.After(b.at) { // concurrent requests can arrive out of order
		return
	}
	b.tokens = min(max(1, perSecond), b.tokens+now.Sub(b.at).Seconds()*perSecond)
	b.at = now
}

func (l *rateLimiter) evictFull(now time.Time) {
	for ns, b := range l.buckets {
		b.refill(l.perSecond, now)
		if b.tokens >= max(1, l.perSecond) {
			delete(l.buckets, ns)
		}
	}
}
