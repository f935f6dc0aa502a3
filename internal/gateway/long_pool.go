package gateway

import (
	"container/list"
	"net/http"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/fair"
)

// errDisplaced ends a wait or a stream that exceeds its tenant's share.
var errDisplaced = reject(coorddv1.CodeBusy,
	"too many waiting or streaming requests on this node: this namespace exceeds its share")

// longPool divides the waits and streams among the tenants.
type longPool struct {
	mu    sync.Mutex
	usage fair.Pool
	calls map[string]*list.List // by tenant, oldest first
	// riders counts the calls beyond the first of each connection.
	riders int
}

// longSlot is a call's place in the longPool, whose mutex guards the fields.
type longSlot struct {
	tenant  string
	element *list.Element // nil unless the call is counted
}

// enter counts c under its current tenant, and reports whether the call may continue. Above the
// capacity, one eighth more is available to tenants within their share and to callers with few
// requests. When that is used too, a tenant within its share displaces the largest tenant's newest
// request.
func (p *longPool) enter(c *call) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(c)
	p.usage.Capacity = c.g.cfg.MaxLong
	discount := p.riders / 2 // without a connection, a call needs less than half of the memory
	if affordable := c.g.cfg.AffordableLong; affordable != nil {
		p.usage.Capacity = min(p.usage.Capacity, affordable(p.usage.Total()-discount))
	}
	p.usage.Capacity += discount
	limit := p.usage.Capacity
	full := p.usage.Total() >= limit+limit/8
	few := max(1, limit/64)
	switch {
	case !full && c.x.long < few:
	case !p.usage.Admits(c.tenant, 1):
		return false
	case full && c.tenant == unverified && p.usage.Used(unverified) >= few:
		return false
	}
	if p.calls[c.tenant] == nil {
		p.calls[c.tenant] = list.New()
	}
	c.slot = longSlot{c.tenant, p.calls[c.tenant].PushBack(c)}
	p.countLocked(c, 1)
	// An unverified request displaces nothing. It enters again after its first response.
	if largest, overdrawn := p.usage.Overdrawn(); overdrawn && full && c.tenant != unverified {
		newest := p.calls[largest].Back().Value.(*call)
		p.removeLocked(newest)
		newest.displace()
	}
	return true
}

func (p *longPool) leave(c *call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(c)
}

func (p *longPool) removeLocked(c *call) {
	if c.slot.element == nil {
		return
	}
	calls := p.calls[c.slot.tenant]
	calls.Remove(c.slot.element)
	if calls.Len() == 0 {
		delete(p.calls, c.slot.tenant)
	}
	p.countLocked(c, -1)
	c.slot = longSlot{}
}

func (p *longPool) countLocked(c *call, delta int) {
	p.usage.Add(c.slot.tenant, delta)
	c.x.long += delta
	if op := c.operation; op != nil {
		p.riders += max(op.long+delta, 1) - max(op.long, 1)
		op.long += delta
	}
}

func (c *call) displace() {
	c.cancel(errDisplaced)
	if c.wait == nil {
		// Interrupt a stream whose client has stopped reading. Middleware may not support deadlines.
		_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(closeTimeout))
	}
}

// countLong gives the request a place among the waits and streams, or cancels its context.
func (c *call) countLong() bool {
	c.counted = true
	if c.g.long.enter(c) {
		if c.operation != nil {
			c.g.operations.resize(&c.operation.memory, 0)
		}
		return true
	}
	c.cancel(errDisplaced)
	return false
}
