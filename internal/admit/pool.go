package admit

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
)

// Pool divides a resource that requests return by themselves, so it evicts nothing.
type Pool struct {
	// ceiling bounds the total, which shares alone do not if there are very many tenants. 0 means none.
	ceiling int

	mu      sync.Mutex
	usage   fair.Pool
	waiting map[string][]*claim // by tenant, oldest first
}

type claim struct {
	amount  int
	granted chan struct{}
}

// Lease is a request's part of a Pool. The zero value holds nothing, and cannot grow.
type Lease struct {
	pool   *Pool
	tenant string
	amount int
}

func setCapacity(capacity int, pools ...*Pool) {
	for _, p := range pools {
		p.usage.Capacity = capacity
	}
}

// Lease returns an empty lease.
func (p *Pool) Lease(tenant string) Lease { return Lease{pool: p, tenant: tenant} }

func (p *Pool) leaseLocked(tenant string, amount int) Lease {
	p.usage.Add(tenant, amount)
	return Lease{p, tenant, amount}
}

// tryAcquire succeeds if the pool has room, or the tenant stays within its share.
func (p *Pool) tryAcquire(tenant string, amount int) (Lease, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.usage.Admits(tenant, amount) {
		return Lease{}, false
	}
	return p.leaseLocked(tenant, amount), true
}

// admitsLocked serves a tenant that uses nothing even if one request exceeds its share.
func (p *Pool) admitsLocked(tenant string, amount int) bool {
	if p.ceiling > 0 && p.usage.Total() >= p.ceiling {
		return false
	}
	return p.usage.Admits(tenant, amount) || p.usage.Used(tenant) == 0
}

// Acquire waits up to patience for amount, behind the tenant's earlier requests.
func (p *Pool) Acquire(ctx context.Context, tenant string, amount int, patience time.Duration) (Lease, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting[tenant]) == 0 && p.admitsLocked(tenant, amount) {
		return p.leaseLocked(tenant, amount), true
	}
	if p.waiting == nil {
		p.waiting = make(map[string][]*claim)
	}
	own := &claim{amount, make(chan struct{})}
	p.waiting[tenant] = append(p.waiting[tenant], own)
	p.mu.Unlock()
	select {
	case <-own.granted:
	case <-ctx.Done():
	case <-time.After(patience):
	}
	p.mu.Lock()
	at := slices.Index(p.waiting[tenant], own)
	if at < 0 {
		return Lease{p, tenant, amount}, true
	}
	p.waiting[tenant] = slices.Delete(p.waiting[tenant], at, at+1)
	p.grantLocked()
	return Lease{}, false
}

// Total returns the usage of all tenants.
func (p *Pool) Total() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.usage.Total()
}

// grantLocked serves the waiting tenants, the one that uses the least first.
func (p *Pool) grantLocked() {
	for len(p.waiting) > 0 {
		next, found := "", false
		for tenant, claims := range p.waiting {
			switch {
			case len(claims) == 0:
				delete(p.waiting, tenant)
			case !p.admitsLocked(tenant, claims[0].amount):
			case !found || p.usage.Used(tenant) < p.usage.Used(next):
				next = tenant
				found = true
			}
		}
		if !found {
			return
		}
		first := p.waiting[next][0]
		p.waiting[next] = p.waiting[next][1:]
		p.usage.Add(next, first.amount)
		close(first.granted)
	}
}

// Held reports whether the lease has any amount.
func (l *Lease) Held() bool { return l.amount != 0 }

// Resize changes the amount without waiting, and reports whether that has emptied the pool.
func (l *Lease) Resize(amount int) (emptied bool) {
	if amount == l.amount {
		return false
	}
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.usage.Add(l.tenant, amount-l.amount)
	l.amount = amount
	p.grantLocked()
	return p.usage.Total() == 0
}

// Release returns the amount to the pool. Later calls have no effect.
func (l *Lease) Release() { l.Resize(0) }
