package idgen

import (
	"cmp"
	"fmt"
	"math"
)

// slotRank is a worker's position in one of the two orders of its pool. Time passes without a call,
// so a worker may be in the wrong order until Acquire reaches it.
type slotRank struct {
	pool   uint32
	worker uint32
	leased bool
	value  int64 // Until if leased, and otherwise Floor
}

// slotOrder sorts a pool's free workers before its leased workers.
func slotOrder(a, b slotRank) bool {
	if a.pool == b.pool && a.leased != b.leased {
		return b.leased
	}
	return cmp.Or(cmp.Compare(a.pool, b.pool), cmp.Compare(a.value, b.value), cmp.Compare(a.worker, b.worker)) < 0
}

func (s *Slot) rank(q *Pool, worker uint32, leased bool) slotRank {
	if leased {
		return slotRank{q.number, worker, true, s.Until}
	}
	return slotRank{q.number, worker, false, s.Floor}
}

// setSlot stores a worker's slot.
func (p *Pools) setSlot(q *Pool, worker uint32, s *Slot) {
	old, replaced := p.slots.Set(q.slot(worker), s)
	p.order.Set(s.rank(q, worker, s.Until != 0))
	if !replaced {
		return
	}
	// Deleting last keeps the tree from becoming empty, which would cost a new root.
	for _, leased := range []bool{true, false} {
		if rank := old.rank(q, worker, leased); rank != s.rank(q, worker, s.Until != 0) {
			p.order.Delete(rank)
		}
	}
}

// first returns the first worker in one of a pool's orders. The slot is nil if there is none.
func (p *Pools) first(q *Pool, leased bool) (worker uint32, slot *Slot) {
	p.order.Ascend(slotRank{pool: q.number, leased: leased, value: math.MinInt64}, func(r slotRank) bool {
		if r.pool == q.number && r.leased == leased {
			worker = r.worker
			slot, _ = p.slots.Get(q.slot(worker))
		}
		return false
	})
	return worker, slot
}

// correctedFirst is like first, after moving the workers that precede the result to the other order.
func (p *Pools) correctedFirst(q *Pool, leased bool, now int64) (uint32, *Slot) {
	for {
		worker, s := p.first(q, leased)
		if s == nil || s.Leased(now) == leased {
			return worker, s
		}
		p.order.Set(s.rank(q, worker, !leased))
		p.order.Delete(s.rank(q, worker, leased))
	}
}

// free returns the next worker to lease.
func (p *Pools) free(q *Pool, now int64) (worker uint32, slot *Slot, err error) {
	p.correctedFirst(q, true, now) // frees all expired leases
	worker, slot = p.correctedFirst(q, false, now)
	if q.Used < q.Workers && (slot == nil || q.Floor < slot.Floor) {
		worker, slot = q.Used, &Slot{Floor: q.Floor}
	}
	if slot == nil {
		_, earliest := p.first(q, true)
		return 0, nil, &FullError{Wait: earliest.Until - now, text: fmt.Sprintf("all %d workers are leased", q.Workers)}
	}
	return worker, slot, nil
}
