package locks

import (
	"errors"
	"fmt"
	"slices"
)

// ErrCorrupt is wrapped by all errors from the Check and Put methods.
var ErrCorrupt = errors.New("locks: corrupt table")

// PutLock restores a lock from a snapshot. The holds must be sorted by fencing token, and limit is
// 0 unless the lock is a semaphore. Locks must be added in key order. PutWaiter adds the waiters; a
// lock without holds needs at least one.
func (t *Table) PutLock(key string, limit uint64, holds []Hold) error {
	if last, _, ok := t.locks.tree.Max(); ok && last >= key {
		return fmt.Errorf("%w: lock %q is out of order", ErrCorrupt, key)
	}
	for i := 1; i < len(holds); i++ {
		if holds[i].Fence <= holds[i-1].Fence {
			return fmt.Errorf("%w: fencing token %d of lock %q is out of order after %d",
				ErrCorrupt, holds[i].Fence, key, holds[i-1].Fence)
		}
	}
	t.holds += len(holds)
	if limit == 0 && len(holds) == 1 && isPlain(&holds[0]) {
		t.locks.tree.Load(key, newPlainLock(&holds[0]))
		return nil
	}
	l := &Lock{Key: key, Limit: limit}
	for i := range holds {
		if i == 0 {
			l = lockWith(key, limit, 0, &holds[0], 0)
		} else {
			t.addLater(key, &holds[i])
		}
		l.InUse += holds[i].permitsUsed()
	}
	t.locks.tree.Load(key, l)
	return nil
}

// PutWaiter restores a ticket from a snapshot. Its lock must already be restored. A multi-lock
// ticket is added once per lock. Tickets must be added in order of key and arrival.
func (t *Table) PutWaiter(w *Waiter) error {
	l, ok := t.locks.Get(w.Key)
	if !ok {
		return fmt.Errorf("%w: ticket waits for unknown lock %q", ErrCorrupt, w.Key)
	}
	if last, ok := t.queue.Max(); ok && !byPlace(last, w) {
		return fmt.Errorf("%w: ticket for lock %q is out of order", ErrCorrupt, w.Key)
	}
	w.Key = l.Key
	t.enqueue(w, l.Waiters+1)
	next := *l
	next.Waiters++
	t.locks.Set(l.Key, &next)
	return nil
}

// Check verifies the table's invariants: an exclusive hold is the only hold of its lock, no free
// lock is stored, no waiter could be granted, fencing tokens and arrival numbers were issued and
// are unique, and all counts are correct. It scans the whole table in O(n log n) time.
func (t *Table) Check() error {
	var err error
	bad := func(format string, args ...any) {
		if err == nil {
			err = fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
		}
	}
	fences := make([]uint64, 0, t.holds)
	waiting := 0
	var buf singleHoldLock
	t.locks.tree.Scan(func(key string, r record) bool {
		l := t.expand(lockOf(key, r, &buf))
		if l.Key != key {
			bad("lock %q is stored under key %q", l.Key, key)
		}
		if len(l.Holds) == 0 && l.Waiters == 0 {
			bad("lock %q has no holds or waiters", key)
		}
		inUse, last := uint64(0), uint64(0)
		for _, h := range l.Holds {
			fences = append(fences, h.Fence)
			t.checkHold(l, h, bad)
			if h.Fence <= last {
				bad("fencing token %d of lock %q is out of order after %d", h.Fence, key, last)
			}
			last = h.Fence
			if h.Mode == Semaphore {
				inUse += h.Permits
			}
		}
		if inUse != l.InUse {
			bad("semaphore %q records %d permits in use, found %d", key, l.InUse, inUse)
		}
		n := 0
		if l.Waiters > 0 { // the total count check below detects queues that belong to no lock
			t.Queue(key, func(w *Waiter) bool { n++; t.checkWaiter(l, w, bad); return true })
		}
		if n != l.Waiters {
			bad("lock %q records %d waiters, found %d", key, l.Waiters, n)
		}
		if err == nil && n > 0 && t.admissible(l, t.first(key)) {
			bad("first waiter for lock %q is eligible but was not granted", key)
		}
		waiting += n
		return err == nil
	})
	slices.Sort(fences) // avoid a map, which would dominate the run time with a million tokens
	for i := 1; i < len(fences); i++ {
		if fences[i] == fences[i-1] {
			bad("duplicate fencing token %d", fences[i])
		}
	}
	if len(fences) != t.holds {
		bad("table records %d holds, found %d", t.holds, len(fences))
	}
	if waiting != t.queue.Len() {
		bad("found %d queued tickets, but only %d belong to a lock", t.queue.Len(), waiting)
	}
	if t.fence > MaxFence {
		bad("fencing token counter %d is out of range", t.fence)
	}
	return err
}

func (t *Table) checkHold(l *Lock, h *Hold, bad func(string, ...any)) {
	switch {
	case h.Fence == 0 || h.Fence > t.fence || h.Fence > MaxFence:
		bad("fencing token %d of lock %q was never issued (last issued %d)", h.Fence, l.Key, t.fence)
	case h.DelayedUntil < 0 || h.Until < 0 || h.Delay < 0:
		bad("hold %d of %q has a negative time", h.Fence, l.Key)
	case h.Permits == 0 || h.Entries == 0:
		bad("hold %d of %q has %d permits and %d entries", h.Fence, l.Key, h.Permits, h.Entries)
	case h.Mode < Exclusive || h.Mode > Semaphore:
		bad("hold %d of %q has invalid mode %d", h.Fence, l.Key, h.Mode)
	case (h.Mode == Semaphore) != (l.Limit > 0):
		bad("hold %d of %q has mode %d, which conflicts with limit %d", h.Fence, l.Key, h.Mode, l.Limit)
	case h.Mode == Exclusive && len(l.Holds) > 1:
		bad("lock %q has %d holds, including an exclusive hold", l.Key, len(l.Holds))
	}
}

func (t *Table) checkWaiter(l *Lock, w *Waiter, bad func(string, ...any)) {
	switch {
	case w.Arrival == 0 || w.Arrival > t.arrival:
		bad("arrival number %d of lock %q was never assigned (last assigned %d)", w.Arrival, w.Key, t.arrival)
	case w.Mode < Exclusive || w.Mode > Semaphore || (w.Mode == Semaphore) != (l.Limit > 0):
		bad("ticket %d/%d for lock %q has mode %d, which is invalid with limit %d",
			w.Session, w.Ticket, w.Key, w.Mode, l.Limit)
	case w.Permits == 0 || l.Limit > 0 && w.Permits > l.Limit:
		bad("ticket %d/%d requests an invalid number of permits (%d) from %q", w.Session, w.Ticket, w.Permits, w.Key)
	case w.Keys != nil && (len(w.Keys) < 2 || w.Mode != Exclusive):
		bad("ticket %d/%d is an invalid multi-lock request: %d locks, mode %d", w.Session, w.Ticket, len(w.Keys), w.Mode)
	}
	for _, key := range w.Keys {
		if other, ok := t.queue.Get(&Waiter{Key: key, Arrival: w.Arrival}); !ok || other.Session != w.Session ||
			other.Ticket != w.Ticket {
			bad("multi-lock ticket %d/%d is queued for %q but not for %q", w.Session, w.Ticket, w.Key, key)
		}
	}
}
