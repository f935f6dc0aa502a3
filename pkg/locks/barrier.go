package locks

import (
	"fmt"

	"github.com/tidwall/btree"
)

// Party is a ticket waiting at a barrier or latch. It is immutable.
type Party struct {
	Key     string
	Arrival uint64 // arrival order, ascending
	Session uint64
	Ticket  uint64 // sequence number of the request
	Since   int64  // cluster time of arrival
	Until   int64  // wait deadline in cluster time, or Forever
}

func byArrival(a, b *Party) bool {
	if a.Key != b.Key {
		return a.Key < b.Key
	}
	return a.Arrival < b.Arrival
}

// partySet holds the tickets waiting at all barriers, or at all latches.
type partySet struct {
	parties *btree.BTreeG[*Party] // by (key, arrival)
	arrival uint64                // last arrival number assigned
}

func newPartySet() partySet {
	return partySet{parties: btree.NewBTreeGOptions(byArrival, btree.Options{NoLocks: true})}
}

// noParties is shared by copies of empty sets, because most clusters use neither barriers nor
// latches.
var noParties = newPartySet().parties

func (c *partySet) copied() partySet {
	if c.parties.Len() == 0 {
		return partySet{parties: noParties, arrival: c.arrival}
	}
	return partySet{parties: c.parties.Copy(), arrival: c.arrival}
}

// Waiting returns the number of waiting tickets.
func (c *partySet) Waiting() int { return c.parties.Len() }

// Arrivals returns the last arrival number assigned.
func (c *partySet) Arrivals() uint64 { return c.arrival }

// SetArrivals restores the arrival counter from a snapshot.
func (c *partySet) SetArrivals(n uint64) { c.arrival = n }

// Party returns the ticket with the given key and arrival number.
func (c *partySet) Party(key string, arrival uint64) (*Party, bool) {
	return c.parties.Get(&Party{Key: key, Arrival: arrival})
}

// Parties calls f for each ticket waiting at key, in arrival order, until f returns false.
func (c *partySet) Parties(key string, f func(*Party) bool) {
	c.parties.Ascend(&Party{Key: key}, func(p *Party) bool { return p.Key == key && f(p) })
}

// add adds a ticket and returns its new arrival number.
func (c *partySet) add(key string, p Party) uint64 {
	c.arrival++
	p.Key = key
	p.Arrival = c.arrival
	c.parties.Set(&p)
	return p.Arrival
}

// leave removes a ticket.
func (c *partySet) leave(key string, arrival uint64) (*Party, bool) {
	return c.parties.Delete(&Party{Key: key, Arrival: arrival})
}

// pass removes all tickets waiting at key and returns them in arrival order.
func (c *partySet) pass(key string) (passed []*Party) {
	c.Parties(key, func(p *Party) bool {
		passed = append(passed, p)
		return true
	})
	for _, p := range passed {
		c.parties.Delete(p)
	}
	return passed
}

// put restores a ticket from a snapshot. Tickets must be added in order.
func (c *partySet) put(p *Party) error {
	if last, ok := c.parties.Max(); ok && !byArrival(last, p) {
		return fmt.Errorf("%w: ticket at %q is out of order", ErrCorrupt, p.Key)
	}
	c.parties.Set(p)
	return nil
}

// check verifies the count and arrival numbers of the tickets waiting at key.
func (c *partySet) check(key string, waiting int) error {
	n, err := 0, error(nil)
	c.Parties(key, func(p *Party) bool {
		n++
		if p.Arrival == 0 || p.Arrival > c.arrival {
			err = fmt.Errorf("%w: arrival number %d at %q was never assigned (last assigned %d)",
				ErrCorrupt, p.Arrival, key, c.arrival)
		}
		return err == nil
	})
	if err == nil && n != waiting {
		err = fmt.Errorf("%w: %q records %d tickets, found %d", ErrCorrupt, key, waiting, n)
	}
	return err
}

// Barrier is a barrier with at least one waiter. It is immutable.
type Barrier struct {
	Key     string
	Parties uint64 // tickets required to open the barrier; at least 2
	Waiting int    // waiting tickets; from 1 to Parties − 1
}

// Barriers is the set of barriers that have waiters. A barrier without waiters has no state. The
// zero value is not usable; call NewBarriers. The rules for copies and concurrency are the same as
// for Table.
type Barriers struct {
	partySet
	all *btree.Map[string, *Barrier]
}

// NewBarriers returns an empty set.
func NewBarriers() *Barriers {
	return &Barriers{partySet: newPartySet(), all: btree.NewMap[string, *Barrier](0)}
}

// Copy returns a read-only copy of the set in O(1) time.
func (b *Barriers) Copy() Barriers {
	if b.all.Len() == 0 {
		return Barriers{partySet: b.copied(), all: noBarriers}
	}
	return Barriers{partySet: b.copied(), all: b.all.Copy()}
}

var noBarriers = btree.NewMap[string, *Barrier](0)

// Len returns the number of barriers that have waiters.
func (b *Barriers) Len() int { return b.all.Len() }

// Get returns the barrier with the given key if it has waiters.
func (b *Barriers) Get(key string) (*Barrier, bool) { return b.all.Get(key) }

// All calls f for each barrier with key ≥ from, in key order, until f returns false.
func (b *Barriers) All(from string, f func(*Barrier) bool) {
	b.all.Ascend(from, func(_ string, x *Barrier) bool { return f(x) })
}

// BarrierState is the result of a ticket's arrival at a barrier.
type BarrierState uint8

// Results of Barriers.Wait.
const (
	// BarrierPassed means the ticket was the last party, so all parties pass.
	BarrierPassed BarrierState = iota + 1
	// BarrierWaits means more parties are needed.
	BarrierWaits
	// BarrierMismatch means the waiters specified a different party count.
	BarrierMismatch
)

// Wait adds a ticket to a barrier for the given number of parties. When the last party arrives, the
// barrier is removed and passed lists the earlier parties in arrival order.
func (b *Barriers) Wait(key string, parties uint64, p Party) (state BarrierState, arrival uint64, passed []*Party) {
	x, ok := b.all.Get(key)
	switch {
	case ok && x.Parties != parties:
		return BarrierMismatch, 0, nil
	case !ok && parties <= 1:
		return BarrierPassed, 0, nil
	case !ok:
		x = &Barrier{Key: key, Parties: parties}
	case uint64(x.Waiting)+1 >= parties:
		b.all.Delete(key)
		return BarrierPassed, 0, b.pass(key)
	}
	b.all.Set(x.Key, &Barrier{Key: x.Key, Parties: parties, Waiting: x.Waiting + 1})
	return BarrierWaits, b.add(x.Key, p), nil
}

// Leave removes a ticket from its barrier after a cancellation, timeout or session expiry. The
// ticket no longer counts as a party.
func (b *Barriers) Leave(key string, arrival uint64) (*Party, bool) {
	p, ok := b.leave(key, arrival)
	if !ok {
		return nil, false
	}
	x, _ := b.all.Get(key)
	if x.Waiting == 1 {
		b.all.Delete(key)
	} else {
		b.all.Set(x.Key, &Barrier{Key: x.Key, Parties: x.Parties, Waiting: x.Waiting - 1})
	}
	return p, true
}

// PutBarrier restores a barrier from a snapshot. PutParty adds its waiters.
func (b *Barriers) PutBarrier(key string, parties uint64) error {
	if last, _, ok := b.all.Max(); ok && last >= key {
		return fmt.Errorf("%w: barrier %q is out of order", ErrCorrupt, key)
	}
	b.all.Set(key, &Barrier{Key: key, Parties: parties})
	return nil
}

// PutParty restores a ticket from a snapshot. Its barrier must already be restored. Tickets must be
// added in order of key and arrival.
func (b *Barriers) PutParty(p *Party) error {
	x, ok := b.all.Get(p.Key)
	if !ok {
		return fmt.Errorf("%w: ticket waits at unknown barrier %q", ErrCorrupt, p.Key)
	}
	p.Key = x.Key
	b.all.Set(x.Key, &Barrier{Key: x.Key, Parties: x.Parties, Waiting: x.Waiting + 1})
	return b.put(p)
}

// Check verifies that every barrier has fewer waiters than parties and that the waiter counts are
// correct. It scans the whole set.
func (b *Barriers) Check() (err error) {
	n := 0
	b.all.Scan(func(key string, x *Barrier) bool {
		n += x.Waiting
		if err = b.check(key, x.Waiting); err == nil &&
			(x.Key != key || x.Waiting == 0 || uint64(x.Waiting) >= x.Parties) {
			err = fmt.Errorf("%w: barrier %q has %d tickets for %d parties", ErrCorrupt, key, x.Waiting, x.Parties)
		}
		return err == nil
	})
	if err == nil && n != b.Waiting() {
		err = fmt.Errorf("%w: found %d barrier tickets, but only %d belong to a barrier", ErrCorrupt, b.Waiting(), n)
	}
	return err
}
