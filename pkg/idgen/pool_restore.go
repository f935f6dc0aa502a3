package idgen

import (
	"fmt"
)

// SetMarks restores the state that all pools share from a snapshot.
func (p *Pools) SetMarks(m PoolMarks) { p.marks = m }

// PutPool restores a pool, without its slots, from a snapshot. Pools must be added in key order.
func (p *Pools) PutPool(key string, q Pool) error {
	if last, _, ok := p.pools.Max(); ok && last >= key {
		return fmt.Errorf("%w: pool %q is out of order", ErrCorrupt, key)
	}
	q.number = uint32(p.pools.Len())
	q.Used = 0
	p.pools.Set(key, &q)
	return nil
}

// PutSlot restores the next worker of the most recently added pool.
func (p *Pools) PutSlot(worker uint32, s Slot) error {
	key, last, ok := p.pools.Max()
	if !ok || worker != last.Used || worker >= MaxWorkers {
		return fmt.Errorf("%w: worker %d is out of order", ErrCorrupt, worker)
	}
	q := *last
	q.Used++
	p.pools.Set(key, &q)
	p.setSlot(&q, worker, &s)
	return nil
}

// Check validates all pools and slots at cluster time now, and verifies that every lease ID was
// issued and is unique.
func (p *Pools) Check(now int64) error {
	var err error
	fail := func(format string, args ...any) {
		err = fmt.Errorf("%w: "+format, append([]any{ErrCorrupt}, args...)...)
	}
	if !isFloor(p.marks.Floor) || p.marks.Leases > maxLeases {
		fail("invalid floor %d for new pools or last lease ID %d", p.marks.Floor, p.marks.Leases)
	}
	leases := make(map[uint64]bool, p.slots.Len())
	p.pools.Scan(func(key string, q *Pool) bool {
		if q.Workers == 0 || q.Workers > MaxWorkers || q.Used > q.Workers || !isFloor(q.Floor) {
			fail("invalid pool %q: %d workers, %d used, floor %d", key, q.Workers, q.Used, q.Floor)
		}
		n := uint32(0)
		p.scan(q, func(worker uint32, s *Slot) bool {
			if worker != n {
				fail("worker %d of pool %q is missing", n, key)
			}
			n++
			switch {
			case s.Lease == 0 || s.Lease > p.marks.Leases || leases[s.Lease]:
				fail("worker %d of pool %q has invalid or duplicate lease %d (last issued %d)",
					worker, key, s.Lease, p.marks.Leases)
			case s.Window < MinWindow || s.Window > MaxWindow || s.GrantedAt < 0 || s.GrantedAt > now ||
				s.Until != 0 && s.Until < s.GrantedAt:
				fail("worker %d of pool %q has invalid lease times: granted %d, until %d, window %d, now %d",
					worker, key, s.GrantedAt, s.Until, s.Window, now)
			case s.Lo < Epoch || s.Lo > LastMilli || (s.hi() > s.Floor || s.Floor < q.Floor || s.Floor > LastMilli+1):
				fail("worker %d of pool %q has invalid time range [%d, %d): worker floor %d, pool floor %d",
					worker, key, s.Lo, s.hi(), s.Floor, q.Floor)
			case q.Restored && s.Until != 0:
				fail("worker %d is leased in unconfirmed restored pool %q", worker, key)
			case s.Since != 0 && (s.Since < Epoch || s.Since > s.Lo || s.Floor < s.Lo || s.Floor == s.Lo && s.Until != 0):
				fail("worker %d of pool %q has invalid hold start %d: range start %d, floor %d",
					worker, key, s.Since, s.Lo, s.Floor)
			}
			leases[s.Lease] = true
			return err == nil
		})
		if err == nil && n != q.Used {
			fail("found %d workers in pool %q, want %d", n, key, q.Used)
		}
		return err == nil
	})
	if err == nil && len(leases) != p.slots.Len() {
		fail("found %d workers, but only %d belong to a pool", p.slots.Len(), len(leases))
	}
	return err
}

// isFloor reports whether ms is 0 (unset) or within the range that Confirm accepts.
func isFloor(ms int64) bool { return ms == 0 || ms >= Epoch && ms <= LastMilli }
