package admit

import (
	"maps"
	"sync"
	"time"
)

// maxBuckets limits the number of namespaces tracked. Full buckets are evicted first, since a new
// bucket also starts full.
const maxBuckets = 4096

// rates keeps a token bucket per namespace.
type rates struct {
	mu      sync.Mutex
	buckets map[string]*bucket
}

// admitsClientRate counts a batch as one request.
func (c *Controller) admitsClientRate(t *Ticket) bool {
	if c.cfg.ClientRate <= 0 || t.Cost == 0 || t.client == nil {
		return true
	}
	t.client.mu.Lock()
	t.pause = t.client.bucket.charge(1, c.cfg.ClientRate, t.Throttled, t.Arrived)
	t.client.mu.Unlock()
	if t.pause > 0 {
		c.clients.recordRejection(t.client, t.Arrived) // detects a flood
	}
	return t.pause == 0
}

func (c *Controller) admitsNamespaceRate(t *Ticket) bool {
	if c.cfg.NamespaceRate <= 0 || t.Cost == 0 {
		return true
	}
	t.pause = c.rates.charge(t.Tenant, t.Cost, c.cfg.NamespaceRate, t.Throttled, t.Arrived)
	return t.pause == 0
}

// charge is bucket.charge for a namespace.
func (r *rates) charge(ns string, cost int, perSecond float64, throttled string, now time.Time) (pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.buckets[ns] == nil {
		if len(r.buckets) >= maxBuckets {
			maps.DeleteFunc(r.buckets, func(_ string, b *bucket) bool {
				b.refill(perSecond, now)
				return b.tokens >= max(1, perSecond)
			})
		}
		if len(r.buckets) >= maxBuckets {
			return 0 // a user with many namespaces must not lock out the others
		}
		r.buckets[ns] = new(bucket)
	}
	return r.buckets[ns].charge(cost, perSecond, throttled, now)
}
