package locks

import (
	"fmt"

	"github.com/tidwall/btree"
)

// Latch is a countdown latch that has been set or has waiters. It is immutable.
type Latch struct {
	Key     string
	Count   uint64 // a set latch is open at 0
	IsSet   bool   // false if the latch has waiters but has not been set yet
	Waiting int    // waiting tickets; 0 for an open latch
}

// Open reports whether the latch has been set and has counted down to zero.
func (l *Latch) Open() bool { return l.IsSet && l.Count == 0 }

// Latches is the set of all latches. The zero value is not usable; call NewLatches. The rules for
// copies and concurrency are the same as for Table.
type Latches struct {
	partySet
	all *btree.Map[string, *Latch]
}

// NewLatches returns an empty set.
func NewLatches() *Latches {
	return &Latches{partySet: newPartySet(), all: btree.NewMap[string, *Latch](0)}
}

// Copy returns a read-only copy of the set in O(1) time.
func (t *Latches) Copy() Latches {
	if t.all.Len() == 0 {
		return Latches{partySet: t.copied(), all: noLatches}
	}
	return Latches{partySet: t.copied(), all: t.all.Copy()}
}

var noLatches = btree.NewMap[string, *Latch](0)

// Len returns the number of latches that are set or have waiters.
func (t *Latches) Len() int { return t.all.Len() }

// Get returns the latch with the given key if it is set or has waiters.
func (t *Latches) Get(key string) (*Latch, bool) { return t.all.Get(key) }

// All calls f for each latch with key ≥ from, in key order, until f returns false.
func (t *Latches) All(from string, f func(*Latch) bool) {
	t.all.Ascend(from, func(_ string, l *Latch) bool { return f(l) })
}

// Set creates a latch or replaces its count, and returns the tickets that pass as a result. A count
// of 0 releases all waiters and deletes the latch, so later tickets wait for a new latch with the
// same name.
func (t *Latches) Set(key string, count uint64) (passed []*Party) {
	if count == 0 {
		t.all.Delete(key)
		return t.pass(key)
	}
	next := Latch{Key: key, Count: count, IsSet: true}
	if l, ok := t.all.Get(key); ok {
		next.Key = l.Key
		next.Waiting = l.Waiting
	}
	t.all.Set(next.Key, &next)
	return nil
}

// CountDown subtracts n from a latch's count, stopping at 0, and returns the new count. At 0, all
// waiters pass and the latch stays open until it is set again. CountDown reports false if the latch
// has not been set.
func (t *Latches) CountDown(key string, n uint64) (count uint64, passed []*Party, ok bool) {
	l, ok := t.all.Get(key)
	if !ok || !l.IsSet {
		return 0, nil, false
	}
	next := *l
	next.Count -= min(n, l.Count)
	if next.Open() {
		passed = t.pass(l.Key)
		next.Waiting = 0
	}
	t.all.Set(next.Key, &next)
	return next.Count, passed, true
}

// Wait adds a ticket to a latch. If the latch is open, Wait reports true and stores nothing.
// Otherwise the ticket waits, even if the latch has not been set yet.
func (t *Latches) Wait(key string, p Party) (arrival uint64, passed bool) {
	next := Latch{Key: key}
	if l, ok := t.all.Get(key); ok {
		next = *l
	}
	if next.Open() {
		return 0, true
	}
	next.Waiting++
	t.all.Set(next.Key, &next)
	return t.add(next.Key, p), false
}

// Leave removes a ticket from its latch after a cancellation, timeout or session expiry.
func (t *Latches) Leave(key string, arrival uint64) (*Party, bool) {
	p, ok := t.leave(key, arrival)
	if !ok {
		return nil, false
	}
	l, _ := t.all.Get(key)
	next := *l
	next.Waiting--
	if !next.IsSet && next.Waiting == 0 {
		t.all.Delete(key)
	} else {
		t.all.Set(next.Key, &next)
	}
	return p, true
}

// PutLatch restores a latch from a snapshot. PutParty adds its waiters.
func (t *Latches) PutLatch(key string, count uint64, isSet bool) error {
	if last, _, ok := t.all.Max(); ok && last >= key {
		return fmt.Errorf("%w: latch %q is out of order", ErrCorrupt, key)
	}
	t.all.Set(key, &Latch{Key: key, Count: count, IsSet: isSet})
	return nil
}

// PutParty restores a ticket from a snapshot. Its latch must already be restored. Tickets must be
// added in order of key and arrival.
func (t *Latches) PutParty(p *Party) error {
	l, ok := t.all.Get(p.Key)
	if !ok {
		return fmt.Errorf("%w: ticket waits for unknown latch %q", ErrCorrupt, p.Key)
	}
	p.Key = l.Key
	next := *l
	next.Waiting++
	t.all.Set(next.Key, &next)
	return t.put(p)
}

// Check verifies that open latches have no waiters, that unset latches have waiters, and that the
// waiter counts are correct. It scans the whole set.
func (t *Latches) Check() (err error) {
	n := 0
	t.all.Scan(func(key string, l *Latch) bool {
		n += l.Waiting
		err = t.check(key, l.Waiting)
		openWithWaiters := l.Open() && l.Waiting > 0
		invalidUnset := !l.IsSet && (l.Waiting == 0 || l.Count != 0)
		if err == nil && (l.Key != key || openWithWaiters || invalidUnset) {
			err = fmt.Errorf("%w: invalid latch %q: set %t, count %d, %d tickets",
				ErrCorrupt, key, l.IsSet, l.Count, l.Waiting)
		}
		return err == nil
	})
	if err == nil && n != t.Waiting() {
		err = fmt.Errorf("%w: found %d latch tickets, but only %d belong to a latch", ErrCorrupt, t.Waiting(), n)
	}
	return err
}
