package service

import (
	"sync"

	"github.com/coordd/coordd/internal/base/fair"
)

// sharedPool is a fair.Pool for concurrent use. Its contents drain by themselves, so it evicts
// nothing.
type sharedPool struct {
	mu   sync.Mutex
	pool fair.Pool
}

// acquire adds amount to a tenant's usage if the pool admits it.
func (p *sharedPool) acquire(tenant string, amount int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	admitted := p.pool.Admits(tenant, amount)
	if admitted {
		p.pool.Add(tenant, amount)
	}
	return admitted
}

// add changes a tenant's usage unconditionally, and returns the usage of all tenants.
func (p *sharedPool) add(tenant string, amount int) (total int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pool.Add(tenant, amount)
	return p.pool.Total()
}

func (p *sharedPool) total() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pool.Total()
}
