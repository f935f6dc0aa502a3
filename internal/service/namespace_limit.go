package service

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// checkRate charges a decoded call to its client and its namespace, or returns BUSY.
func (s *Service) checkRate(c *call) *coorddv1.Error {
	if s.rate.perSecond <= 0 && s.cfg.Limits.ClientRate <= 0 {
		return nil
	}
	cost := rateCost(c)
	if cost == 0 {
		return nil
	}
	if rate := s.cfg.Limits.ClientRate; rate > 0 && c.client != nil {
		if pause := c.client.charge(rate, c.rank, c.arrived); pause > 0 {
			s.clients.recordRejection(c.client, c.arrived) // detects a flood
			s.cfg.Observer.QuotaRefused(verb.QuotaClient)
			s.sm.namespaces.RateExceeded(c.Namespace)
			return throttled("this client", rate, pause)
		}
	}
	if s.rate.perSecond <= 0 {
		return nil
	}
	pause := s.rate.charge(c.Namespace, cost, c.rank, c.arrived)
	if pause == 0 {
		return nil
	}
	s.cfg.Observer.QuotaRefused(verb.QuotaRate)
	s.sm.namespaces.RateExceeded(c.Namespace)
	return throttled("namespace "+c.Namespace, s.rate.perSecond, pause)
}

func throttled(sender string, perSecond float64, pause time.Duration) *coorddv1.Error {
	busy := handler.Errorf(coorddv1.CodeBusy, "%s exceeded its rate limit of %v requests per second", sender, perSecond)
	busy.Details.ExpiresIn = durationpb.New(pause)
	return verb.WithReason(busy, verb.ReasonRateLimit)
}

func rateCost(c *call) int {
	if c.Verb.Unmetered || c.isRenewalStep() {
		return 0
	}
	return c.RateCost()
}

// maxBuckets limits the number of namespaces tracked. Full buckets are evicted first, since a new
// bucket also starts full.
const maxBuckets = 4096

// rateLimiter keeps a token bucket per namespace.
type rateLimiter struct {
	perSecond float64 // 0 means unlimited

	mu      sync.Mutex
	buckets map[string]*bucket
}

func newRateLimiter(perSecond float64) *rateLimiter {
	return &rateLimiter{perSecond: perSecond, buckets: make(map[string]*bucket)}
}

// charge is bucket.charge for a namespace.
func (l *rateLimiter) charge(ns string, cost int, r rank, now time.Time) (pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, ok := l.buckets[ns]
	if !ok {
		if len(l.buckets) >= maxBuckets {
			l.evictFull(now)
		}
		if len(l.buckets) >= maxBuckets {
			return 0 // a user with many namespaces must not lock out the others
		}
		b = new(bucket)
		l.buckets[ns] = b
	}
	return b.charge(cost, l.perSecond, r, now)
}

func (l *rateLimiter) evictFull(now time.Time) {
	for ns, b := range l.buckets {
		b.refill(l.perSecond, now)
		if b.tokens >= max(1, l.perSecond) {
			delete(l.buckets, ns)
		}
	}
}
