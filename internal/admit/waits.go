package admit

import (
	"container/list"
	"sync"

	"github.com/coordd/coordd/internal/base/fair"
)

// Unverified is the tenant of a request whose login may lack access to its namespace.
const Unverified = ""

// WaitPool divides the gateway's waits and streams among the tenants.
type WaitPool struct {
	max        int
	affordable func(used int) int // may be nil

	mu     sync.Mutex
	usage  fair.Pool
	slots  map[string]*list.List // by tenant, oldest first
	shared int                   // the requests beyond the first of each connection
}

// Slot is a request's place in a WaitPool. The pool's mutex guards the slot and its counters.
type Slot struct {
	Caller     *int // counts the slots of the request's caller
	Connection *int // counts those of its connection; nil unless requests share the connection
	Displace   func()

	tenant  string
	element *list.Element // nil unless the request is counted
}

// Enter counts a slot under a tenant, and reports whether the request may continue. Above the
// capacity, one eighth more is available to tenants within their share and to callers with few
// requests. When that is used too, a tenant within its share displaces the largest tenant's newest
// request.
func (p *WaitPool) Enter(s *Slot, tenant string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(s)
	limit := p.max
	discount := p.shared / 2 // without a connection, a request needs less than half of the memory
	if p.affordable != nil {
		limit = min(limit, p.affordable(p.usage.Total()-discount))
	}
	limit += discount
	p.usage.Capacity = limit
	full := p.usage.Total() >= limit+limit/8
	few := max(1, limit/64)
	switch {
	case !full && *s.Caller < few:
	case !p.usage.Admits(tenant, 1):
		return false
	case full && tenant == Unverified && p.usage.Used(Unverified) >= few:
		return false
	}
	if p.slots[tenant] == nil {
		p.slots[tenant] = list.New()
	}
	s.tenant = tenant
	s.element = p.slots[tenant].PushBack(s)
	p.countLocked(s, 1)
	// An unverified request displaces nothing. It enters again after its first response.
	if largest, overdrawn := p.usage.Overdrawn(); overdrawn && full && tenant != Unverified {
		newest := p.slots[largest].Back().Value.(*Slot)
		p.removeLocked(newest)
		newest.Displace()
	}
	return true
}

// Leave frees a slot, unless it was rejected or displaced.
func (p *WaitPool) Leave(s *Slot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(s)
}

func (p *WaitPool) removeLocked(s *Slot) {
	if s.element == nil {
		return
	}
	slots := p.slots[s.tenant]
	slots.Remove(s.element)
	if slots.Len() == 0 {
		delete(p.slots, s.tenant)
	}
	p.countLocked(s, -1)
	s.element = nil
}

func (p *WaitPool) countLocked(s *Slot, delta int) {
	p.usage.Add(s.tenant, delta)
	*s.Caller += delta
	if n := s.Connection; n != nil {
		p.shared += max(*n+delta, 1) - max(*n, 1)
		*n += delta
	}
}
