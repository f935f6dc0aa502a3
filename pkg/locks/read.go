package locks

import (
	"math"
	"sort"
)

// Get returns the lock with the given key if it has holds or waiters. Get takes O(n) time for a lock
// with n holds; see Summary.
func (t *Table) Get(key string) (*Lock, bool) {
	l, ok := t.locks.Get(key)
	if !ok {
		return nil, false
	}
	return t.expand(l), true
}

// Hold returns the hold with the given fencing token.
func (t *Table) Hold(key string, fence uint64) (Hold, bool) {
	r, _ := t.locks.tree.Get(key)
	if p, plain := r.(*plainLock); plain && p.fence == fence {
		return p.hold(), true
	}
	if _, h := t.findIn(r, fence); h != nil {
		return *h, true
	}
	return Hold{}, false
}

// FirstHold returns the hold of a lock that has the lowest fencing token. Unlike Get, it never
// allocates.
func (t *Table) FirstHold(key string) (Hold, bool) {
	r, _ := t.locks.tree.Get(key)
	if p, plain := r.(*plainLock); plain {
		return p.hold(), true
	}
	if l, ok := r.(*Lock); ok && len(l.Holds) > 0 {
		return *l.Holds[0], true
	}
	return Hold{}, false
}

// Waiter returns the ticket with the given key and arrival number.
func (t *Table) Waiter(key string, arrival uint64) (*Waiter, bool) {
	return t.queue.Get(&Waiter{Key: key, Arrival: arrival})
}

// Locks calls f for each lock with key ≥ from, in key order, until f returns false.
func (t *Table) Locks(from string, f func(*Lock) bool) {
	t.locks.Ascend(from, nil, func(l *Lock) bool { return f(t.expand(l)) })
}

// Scan is like Locks, but allocates only for locks with several holds. The Lock and its Holds are
// valid only until f returns.
func (t *Table) Scan(from string, f func(*Lock) bool) {
	t.locks.Ascend(from, new(singleHoldLock), func(l *Lock) bool { return f(t.expand(l)) })
}

// Count returns the number of locks with from ≤ key < to, and the number of tickets in their
// queues. It runs in O(log² n) time.
func (t *Table) Count(from, to string) (locks, waiters int) {
	before := func(key string) int {
		return sort.Search(t.locks.tree.Len(), func(i int) bool {
			at, _, _ := t.locks.tree.GetAt(i)
			return at >= key
		})
	}
	to = max(from, to)
	return before(to) - before(from), t.rank(to, 0, 0, t.queue.Len()) - t.rank(from, 0, 0, t.queue.Len())
}

// Contended is like Locks, but skips the locks that have no waiters, at no cost.
func (t *Table) Contended(from string, f func(*Lock) bool) {
	pivot := &Waiter{Key: from}
	for {
		var l *Lock
		t.queue.Ascend(pivot, func(w *Waiter) bool {
			l, _ = t.locks.Get(w.Key)
			return false
		})
		if l == nil || !f(t.expand(l)) {
			return
		}
		pivot.Key = l.Key
		pivot.Arrival = math.MaxUint64
	}
}

// Queue calls f for each ticket waiting for a lock, in queue order, until f returns false.
func (t *Table) Queue(key string, f func(*Waiter) bool) {
	t.queue.Ascend(&Waiter{Key: key}, func(w *Waiter) bool { return w.Key == key && f(w) })
}

// maxWalkedQueue is the number of tickets that a lookup visits one by one.
const maxWalkedQueue = 32

// Position returns the 1-based position of a ticket in its queue, or 0 if the ticket does not
// exist. It runs in O(log² n) time for n tickets in total, which is cheap enough to report a
// position in a long queue on every keepalive.
func (t *Table) Position(key string, arrival uint64) uint64 {
	l, ok := t.locks.Get(key)
	if !ok || l.Waiters == 0 {
		return 0
	}
	if l.Waiters <= maxWalkedQueue {
		var n, found uint64
		t.Queue(key, func(w *Waiter) bool {
			n++
			if w.Arrival == arrival {
				found = n
			}
			return found == 0
		})
		return found
	}
	head := t.rank(key, 0, 0, t.queue.Len())
	me := t.rank(key, arrival, head, head+l.Waiters)
	if w, ok := t.queue.GetAt(me); !ok || w.Key != key || w.Arrival != arrival {
		return 0
	}
	return uint64(me - head + 1)
}

// rank returns the number of tickets, across all queues, that sort before (key, arrival). The
// result must be in [lo, hi].
func (t *Table) rank(key string, arrival uint64, lo, hi int) int {
	return lo + sort.Search(hi-lo, func(i int) bool {
		at, _ := t.queue.GetAt(lo + i)
		return at.Key > key || at.Key == key && at.Arrival >= arrival
	})
}
