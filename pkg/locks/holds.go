package locks

import (
	"math"

	"github.com/tidwall/btree"
)

// laterHolds stores all holds of a lock but the first, which is in the lock's record. A list in the
// record would have to be copied for each change, because copies of the table share the record.
type laterHolds struct {
	byFence *btree.BTreeG[holdEntry]
	byDelay *btree.BTreeG[holdEntry] // only delayed holds
	counts  *btree.Map[string, holdCount]
}

type holdEntry struct {
	key   string
	fence uint64
	hold  *Hold
}

type holdCount struct{ all, delayed int }

func fenceOrder(a, b holdEntry) bool {
	if a.key != b.key {
		return a.key < b.key
	}
	return a.fence < b.fence
}

func delayOrder(a, b holdEntry) bool {
	if a.key == b.key && a.hold.DelayedUntil != b.hold.DelayedUntil {
		return a.hold.DelayedUntil < b.hold.DelayedUntil
	}
	return fenceOrder(a, b)
}

func newLaterHolds() *laterHolds {
	return &laterHolds{
		byFence: btree.NewBTreeGOptions(fenceOrder, btree.Options{NoLocks: true}),
		byDelay: btree.NewBTreeGOptions(delayOrder, btree.Options{NoLocks: true}),
		counts:  btree.NewMap[string, holdCount](0),
	}
}

// noLaterHolds is shared by the copies of tables in which no lock has a second hold.
var noLaterHolds = newLaterHolds()

func (x *laterHolds) copied() *laterHolds {
	if x.byFence.Len() == 0 {
		return noLaterHolds
	}
	return &laterHolds{byFence: x.byFence.Copy(), byDelay: x.byDelay.Copy(), counts: x.counts.Copy()}
}

// count returns the number of a lock's later holds.
func (x *laterHolds) count(l *Lock) (n holdCount) {
	if len(l.Holds) > 0 && l.Holds[0].Mode != Exclusive {
		n, _ = x.counts.Get(l.Key)
	}
	return n
}

func (x *laterHolds) ascend(key string, f func(*Hold) bool) {
	x.byFence.Ascend(holdEntry{key: key}, func(e holdEntry) bool { return e.key == key && f(e.hold) })
}

// first returns the later hold with the lowest fencing token, or nil.
func (x *laterHolds) first(l *Lock) (first *Hold) {
	if x.count(l).all > 0 {
		x.ascend(l.Key, func(h *Hold) bool {
			first = h
			return false
		})
	}
	return first
}

var longestDelay = &Hold{DelayedUntil: Forever}

// delayedUntil returns the end of the last lock-delay. The lock must have a delayed later hold.
func (x *laterHolds) delayedUntil(key string) (until int64) {
	x.byDelay.Descend(holdEntry{key, math.MaxUint64, longestDelay}, func(e holdEntry) bool {
		until = e.hold.DelayedUntil
		return false
	})
	return until
}

// addLater adds a hold to a lock whose record has a hold with a lower fencing token.
func (t *Table) addLater(key string, h *Hold) {
	x := t.later
	e := holdEntry{key, h.Fence, h}
	n, _ := x.counts.Get(key)
	x.byFence.Set(e)
	n.all++
	if !h.Live() {
		x.byDelay.Set(e)
		n.delayed++
	}
	x.counts.Set(key, n)
	t.locks.keyOfFence[h.Fence] = key
}

// removeLater reverses addLater.
func (t *Table) removeLater(key string, h *Hold) {
	x := t.later
	e := holdEntry{key, h.Fence, h}
	n, _ := x.counts.Get(key)
	x.byFence.Delete(e)
	n.all--
	if !h.Live() {
		x.byDelay.Delete(e)
		n.delayed--
	}
	if n.all == 0 {
		x.counts.Delete(key)
	} else {
		x.counts.Set(key, n)
	}
	delete(t.locks.keyOfFence, h.Fence)
}

// find returns a lock and its hold with the given fencing token. The hold is nil if none exists.
func (t *Table) find(key string, fence uint64) (*Lock, *Hold) {
	l, ok := t.locks.Get(key)
	if !ok {
		return nil, nil
	}
	return l, t.holdOf(l, fence)
}

// findIn is like find for a record. It finds no hold unless the record is a *Lock.
func (t *Table) findIn(r record, fence uint64) (*Lock, *Hold) {
	l, ok := r.(*Lock)
	if !ok {
		return nil, nil
	}
	return l, t.holdOf(l, fence)
}

// holdOf returns the hold of a lock that has the given fencing token, or nil.
func (t *Table) holdOf(l *Lock, fence uint64) *Hold {
	switch {
	case len(l.Holds) == 0:
		return nil
	case l.Holds[0].Fence == fence:
		return l.Holds[0]
	case l.Holds[0].Mode == Exclusive:
		return nil
	}
	e, _ := t.later.byFence.Get(holdEntry{key: l.Key, fence: fence})
	return e.hold
}

// eachHold calls f for the holds of a lock, ordered by fencing token, until f returns false.
func (t *Table) eachHold(l *Lock, f func(*Hold) bool) {
	if len(l.Holds) > 0 && f(l.Holds[0]) && l.Holds[0].Mode != Exclusive {
		t.later.ascend(l.Key, f)
	}
}

// expand returns a stored lock with all its holds, as callers receive it.
func (t *Table) expand(l *Lock) *Lock {
	later := t.later.count(l).all
	if later == 0 {
		return l
	}
	full := *l
	full.Holds = make([]*Hold, 0, 1+later)
	t.eachHold(l, func(h *Hold) bool {
		full.Holds = append(full.Holds, h)
		return true
	})
	return &full
}

// addHold adds a hold to a lock that already has holds.
func (t *Table) addHold(l *Lock, h Hold) []*Hold {
	t.addLater(l.Key, &h)
	t.setInUse(l, l.InUse+h.permitsUsed())
	return []*Hold{&h}
}

func (t *Table) setInUse(l *Lock, inUse uint64) {
	if inUse != l.InUse {
		next := *l
		next.InUse = inUse
		t.locks.Set(l.Key, &next)
	}
}

// drop removes a hold from its lock.
func (t *Table) drop(l *Lock, h *Hold) {
	t.holds--
	inUse := l.InUse - h.permitsUsed()
	if h != l.Holds[0] {
		t.removeLater(l.Key, h)
		t.setInUse(l, inUse)
		return
	}
	switch second := t.later.first(l); {
	case second != nil:
		t.promote(l, second, inUse)
	case l.Waiters == 0:
		t.locks.tree.Delete(l.Key)
	default:
		t.locks.Set(l.Key, &Lock{Key: l.Key, Limit: l.Limit, Waiters: l.Waiters})
	}
}

// promote replaces the hold in a lock's record with the lock's second hold.
func (t *Table) promote(l *Lock, second *Hold, inUse uint64) {
	t.removeLater(l.Key, second)
	t.locks.Set(l.Key, lockWith(l.Key, l.Limit, inUse, second, l.Waiters))
}

// replaceHold replaces a hold with a modified copy, whose fencing token must be the same or the
// newest.
func (t *Table) replaceHold(l *Lock, old *Hold, change func(*Hold)) Hold {
	h := *old
	change(&h)
	switch second := t.later.first(l); {
	case old != l.Holds[0]:
		t.removeLater(l.Key, old)
	case second != nil && h.Fence != old.Fence:
		t.promote(l, second, l.InUse)
	default:
		t.locks.Set(l.Key, lockWith(l.Key, l.Limit, l.InUse, &h, l.Waiters))
		return h
	}
	t.addLater(l.Key, &h)
	return h
}
