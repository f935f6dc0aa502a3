package locks

import (
	"cmp"
	"math"
	"strings"

	"github.com/tidwall/btree"
)

// queueIndex finds tickets without a walk along their queue. It is derived from the queues.
type queueIndex struct {
	// declared lists the waiting tickets under each fencing token that they declare.
	declared *btree.BTreeG[declaration]
	// sets counts, for each lock, the multi-lock tickets in its queue.
	sets *btree.Map[string, int]

	// These trees omit the tickets that joined among the first maxWalkedQueue of a queue, so that a
	// short queue costs nothing. A ticket never moves back, so a short walk finds those tickets.
	bySession *btree.BTreeG[*Waiter]
	byPermits *btree.BTreeG[*Waiter] // only requests for several permits
}

type declaration struct {
	fence, arrival uint64
	by             *Waiter
}

func declarationOrder(a, b declaration) bool {
	return cmp.Or(cmp.Compare(a.fence, b.fence), cmp.Compare(a.arrival, b.arrival)) < 0
}

// sessionOrder sorts the tickets that can receive a hand-over before the session's other tickets.
func sessionOrder(a, b *Waiter) bool {
	switch {
	case a.Key != b.Key:
		return a.Key < b.Key
	case a.Session != b.Session:
		return a.Session < b.Session
	case a.acceptsHandOver() != b.acceptsHandOver():
		return a.acceptsHandOver()
	}
	return a.Arrival < b.Arrival
}

func (w *Waiter) acceptsHandOver() bool { return w.Mode == Exclusive && w.Keys == nil }

func permitsOrder(a, b *Waiter) bool {
	return cmp.Or(strings.Compare(a.Key, b.Key), cmp.Compare(a.Permits, b.Permits), cmp.Compare(a.Arrival, b.Arrival)) < 0
}

func newQueueIndex() *queueIndex {
	options := btree.Options{NoLocks: true}
	return &queueIndex{
		declared:  btree.NewBTreeGOptions(declarationOrder, options),
		sets:      btree.NewMap[string, int](0),
		bySession: btree.NewBTreeGOptions(sessionOrder, options),
		byPermits: btree.NewBTreeGOptions(permitsOrder, options),
	}
}

// enqueue adds a ticket to one queue, at the given 1-based position.
func (t *Table) enqueue(w *Waiter, position int) {
	t.queue.Set(w)
	x := t.index
	if w.Keys != nil {
		x.countSets(w.Key, 1)
	}
	if w.Keys == nil || w.Keys[0] == w.Key {
		for _, fence := range w.Holding {
			x.declared.Set(declaration{fence, w.Arrival, w})
		}
	}
	if position > maxWalkedQueue {
		x.bySession.Set(w)
		if w.Permits > 1 {
			x.byPermits.Set(w)
		}
	}
}

// dequeue reverses enqueue.
func (t *Table) dequeue(key string, arrival uint64) {
	w, _ := t.queue.Delete(t.at(key, arrival))
	x := t.index
	if w.Keys != nil {
		x.countSets(key, -1)
	}
	if w.Keys == nil || w.Keys[0] == key {
		for _, fence := range w.Holding {
			x.declared.Delete(declaration{fence: fence, arrival: arrival})
		}
	}
	x.bySession.Delete(w)
	if w.Permits > 1 {
		x.byPermits.Delete(w)
	}
}

func (x *queueIndex) countSets(key string, more int) {
	if n, _ := x.sets.Get(key); n+more > 0 {
		x.sets.Set(key, n+more)
	} else {
		x.sets.Delete(key)
	}
}

// unindexed calls f for the tickets of a queue that the index may omit. A copy has no index.
func (t *Table) unindexed(key string, f func(*Waiter)) {
	walked := 0
	t.Queue(key, func(w *Waiter) bool {
		f(w)
		walked++
		return walked < maxWalkedQueue || t.index == nil
	})
}

// ticketOf returns a session's first ticket for a lock in sessionOrder, or nil.
func (t *Table) ticketOf(key string, session uint64) (first *Waiter) {
	consider := func(w *Waiter) {
		if w.Key == key && w.Session == session && (first == nil || sessionOrder(w, first)) {
			first = w
		}
	}
	t.unindexed(key, consider)
	if t.index != nil {
		t.index.bySession.Ascend(&Waiter{Key: key, Session: session, Mode: Exclusive}, func(w *Waiter) bool {
			consider(w)
			return false
		})
	}
	return first
}

// Waits reports whether a session has a ticket in a lock's queue. It runs in O(log n) time, except
// in a copy.
func (t *Table) Waits(key string, session uint64) bool { return t.ticketOf(key, session) != nil }

// MaxPermits returns the most permits that a ticket in a semaphore's queue requests, or 0 if the
// queue is empty. It runs in O(log n) time, except in a copy.
func (t *Table) MaxPermits(key string) (permits uint64) {
	t.unindexed(key, func(w *Waiter) { permits = max(permits, w.Permits) })
	if t.index != nil {
		t.index.byPermits.Descend(&Waiter{Key: key, Permits: math.MaxUint64}, func(w *Waiter) bool {
			if w.Key == key {
				permits = max(permits, w.Permits)
			}
			return false
		})
	}
	return permits
}
