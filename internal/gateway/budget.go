package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
)

// budget divides a resource that requests return by themselves. A request beyond its tenant's share
// waits behind that tenant's earlier requests.
type budget struct {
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

// lease is a request's part of a budget.
type lease struct {
	tenant string
	amount int
}

// admitsLocked serves a tenant that uses nothing even if one request exceeds its share.
func (b *budget) admitsLocked(tenant string, amount int) bool {
	if b.ceiling > 0 && b.usage.Total() >= b.ceiling {
		return false
	}
	return b.usage.Admits(tenant, amount) || b.usage.Used(tenant) == 0
}

// acquire waits up to patience for amount. Pass the lease to resize afterwards.
func (b *budget) acquire(ctx context.Context, tenant string, amount int, patience time.Duration) (lease, bool) {
	b.mu.Lock()
	if len(b.waiting[tenant]) == 0 && b.admitsLocked(tenant, amount) {
		b.usage.Add(tenant, amount)
		b.mu.Unlock()
		return lease{tenant, amount}, true
	}
	if b.waiting == nil {
		b.waiting = make(map[string][]*claim)
	}
	own := &claim{amount, make(chan struct{})}
	b.waiting[tenant] = append(b.waiting[tenant], own)
	b.mu.Unlock()
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-own.granted:
		return lease{tenant, amount}, true
	case <-ctx.Done():
	case <-timeout.C:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	at := slices.Index(b.waiting[tenant], own)
	if at < 0 {
		return lease{tenant, amount}, true
	}
	b.waiting[tenant] = slices.Delete(b.waiting[tenant], at, at+1)
	b.grantLocked()
	return lease{}, false
}

// resize changes a lease without waiting. An amount of 0 ends the lease.
func (b *budget) resize(l *lease, amount int) {
	if amount == l.amount {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.usage.Add(l.tenant, amount-l.amount)
	l.amount = amount
	b.grantLocked()
}

func (b *budget) used(tenant string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.usage.Used(tenant)
}

// grantLocked serves the waiting tenants, the one that uses the least first.
func (b *budget) grantLocked() {
	for {
		next, found := "", false
		for tenant, claims := range b.waiting {
			switch {
			case len(claims) == 0:
				delete(b.waiting, tenant)
			case !b.admitsLocked(tenant, claims[0].amount):
			case !found || b.usage.Used(tenant) < b.usage.Used(next):
				next = tenant
				found = true
			}
		}
		if !found {
			return
		}
		first := b.waiting[next][0]
		b.waiting[next] = b.waiting[next][1:]
		b.usage.Add(next, first.amount)
		close(first.granted)
	}
}
