package idgen

import (
	"errors"
	"fmt"
	"math"

	"github.com/tidwall/btree"
)

// Limits on reserved or returned numbers in gapless (dense) sequences.
const (
	// MaxOpenNumbers is the limit per sequence.
	MaxOpenNumbers = 10_000
	// MaxOpenOfCluster is the limit that a cluster applies across all sequences. A Table holds twice
	// as many, so that a full cluster can still serve the namespaces below their share.
	MaxOpenOfCluster = 1_000_000

	tableCapacity = 2 * MaxOpenOfCluster
)

// Errors returned by gapless (dense) sequences.
var (
	// ErrNotDense indicates a reservation operation on a sequence that is not gapless.
	ErrNotDense = errors.New("sequence is not gapless (dense)")
	// ErrNotReserved indicates that the session has not reserved the number with the given fencing
	// token.
	ErrNotReserved = errors.New("number is not reserved")
	// ErrManyOpen indicates that a limit on reserved or returned numbers has been reached.
	ErrManyOpen = errors.New("too many unconfirmed reservations")
)

// Reservation is a number from a gapless sequence that a session has reserved but not yet
// confirmed.
type Reservation struct {
	SequenceID uint32
	Number     int64
	Session    uint64
	Fence      uint64
}

// OpenNumber is a reserved or returned number from the gapless sequence Key. Session and Fence are
// 0 for a returned number.
type OpenNumber struct {
	Key string
	Reservation
}

// openNumber identifies a reserved or returned number by its offset in the sequence; see
// Sequence.place.
type openNumber struct {
	id      uint32
	session uint64
	place   uint64
	fence   uint64
}

// openOrder sorts by sequence, then returned before reserved numbers, then in sequence order.
func openOrder(a, b openNumber) bool {
	if a.id != b.id {
		return a.id < b.id
	}
	if a.session != 0 != (b.session != 0) {
		return b.session != 0
	}
	return a.place < b.place
}

// heldNumber is an entry in the index of reserved numbers by session.
type heldNumber struct {
	session uint64
	id      uint32
	place   uint64
	key     string // sequence key; not used for ordering
}

func heldOrder(a, b heldNumber) bool {
	if a.session != b.session {
		return a.session < b.session
	}
	if a.id != b.id {
		return a.id < b.id
	}
	return a.place < b.place
}

// dense holds the reserved or returned numbers of all gapless sequences. Copies are read-only: they
// omit the held index, and omit the open tree if it is empty.
type dense struct {
	open     *btree.BTreeG[openNumber]
	held     *btree.BTreeG[heldNumber]
	reserved int
}

func newDense() dense {
	o := btree.Options{NoLocks: true}
	return dense{open: btree.NewBTreeGOptions(openOrder, o), held: btree.NewBTreeGOptions(heldOrder, o)}
}

func (d *dense) copied() dense {
	if d.open.Len() == 0 {
		return dense{}
	}
	return dense{open: d.open.Copy(), reserved: d.reserved}
}

func (d *dense) len() int {
	if d.open == nil {
		return 0
	}
	return d.open.Len()
}

// of calls f for each reserved or returned number of a sequence, in order, until f returns false.
func (d *dense) of(id uint32, f func(openNumber) bool) {
	d.open.Ascend(openNumber{id: id}, func(n openNumber) bool { return n.id == id && f(n) })
}

// place returns the offset of a number from Min, or from Max for a descending sequence.
func (s *Sequence) place(number int64) uint64 {
	if s.Step < 0 {
		return uint64(s.Max) - uint64(number)
	}
	return uint64(number) - uint64(s.Min)
}

// at is the inverse of place.
func (s *Sequence) at(place uint64) int64 {
	if s.Step < 0 {
		return int64(uint64(s.Max) - place)
	}
	return int64(uint64(s.Min) + place)
}

// Reserve reserves a number for a session. It reissues the first returned number, if any, and
// otherwise issues a new number. The caller supplies the reservation's fencing token.
func (t *Table) Reserve(key string, session, fence uint64) (Reservation, Sequence, error) {
	s, ok := t.sequences.Get(key)
	switch {
	case !ok:
		return Reservation{}, Sequence{}, ErrNotFound
	case !s.Dense:
		return Reservation{}, *s, fmt.Errorf("%w; use alloc to get its numbers", ErrNotDense)
	case s.unconfirmed():
		return Reservation{}, *s, errRestoredSequence
	}
	r := Reservation{SequenceID: s.ID, Session: session, Fence: fence}
	next := *s
	if s.Returned > 0 {
		var first openNumber
		t.dense.of(s.ID, func(n openNumber) bool { first = n; return false })
		t.dense.open.Delete(first)
		next.Returned--
		r.Number = s.at(first.place)
	} else {
		if s.Reserved >= MaxOpenNumbers {
			return Reservation{}, *s, fmt.Errorf("%w: %d in this sequence", ErrManyOpen, s.Reserved)
		}
		if n := t.dense.open.Len(); n >= tableCapacity {
			return Reservation{}, *s, fmt.Errorf("%w: %d in the cluster", ErrManyOpen, n)
		}
		got, changed, err := s.Alloc(1, 1)
		if err != nil {
			return Reservation{}, *s, err
		}
		next = changed
		r.Number = got.Lo
	}
	next.Reserved++
	t.hold(key, s, r)
	t.sequences.Set(key, &next)
	return r, next, nil
}

// hold indexes a reservation. The caller updates the sequence's counters.
func (t *Table) hold(key string, s *Sequence, r Reservation) {
	place := s.place(r.Number)
	t.dense.open.Set(openNumber{s.ID, r.Session, place, r.Fence})
	t.dense.held.Set(heldNumber{r.Session, s.ID, place, key})
	t.dense.reserved++
}

// Confirm completes a reservation and marks the number as permanently used.
func (t *Table) Confirm(key string, number int64, session, fence uint64) (Sequence, error) {
	return t.end(key, number, session, fence, false)
}

// GiveBack cancels a reservation. Reserve reissues the returned number before any later number.
func (t *Table) GiveBack(key string, number int64, session, fence uint64) (Sequence, error) {
	return t.end(key, number, session, fence, true)
}

func (t *Table) end(key string, number int64, session, fence uint64, returned bool) (Sequence, error) {
	s, ok := t.sequences.Get(key)
	switch {
	case !ok:
		return Sequence{}, ErrNotFound
	case !s.Dense:
		return *s, ErrNotDense
	}
	n, ok := t.dense.open.Get(openNumber{id: s.ID, session: math.MaxUint64, place: s.place(number)})
	if !ok || n.session != session || n.fence != fence {
		return *s, errorf(ErrNotReserved, "number %d is not reserved by this session with fencing token %d",
			number, fence)
	}
	return t.ended(key, s, n, returned), nil
}

// ended removes a reservation. If back is set, the number becomes available again.
func (t *Table) ended(key string, s *Sequence, n openNumber, returned bool) Sequence {
	t.dense.open.Delete(n)
	t.dense.held.Delete(heldNumber{session: n.session, id: n.id, place: n.place})
	t.dense.reserved--
	next := *s
	next.Reserved--
	if returned {
		next.Returned++
		t.dense.open.Set(openNumber{id: n.id, place: n.place})
	}
	t.sequences.Set(key, &next)
	return next
}

// GiveBackAll cancels all reservations of a session and returns their count.
func (t *Table) GiveBackAll(session uint64) int {
	var all []heldNumber
	t.dense.held.Ascend(heldNumber{session: session}, func(h heldNumber) bool {
		if h.session != session {
			return false
		}
		all = append(all, h)
		return true
	})
	for _, h := range all {
		s, _ := t.sequences.Get(h.key)
		t.ended(h.key, s, openNumber{id: h.id, session: session, place: h.place}, true)
	}
	return len(all)
}

// Open calls f for each reserved or returned number until f returns false. It visits sequences in
// key order, and within each sequence the returned numbers before the reserved ones, both in
// sequence order.
func (t *Table) Open(f func(OpenNumber) bool) {
	if t.dense.len() == 0 {
		return
	}
	t.sequences.Scan(func(key string, s *Sequence) bool { return t.openOf(key, s, f) })
}

// OpenOf is like Open but visits a single sequence.
func (t *Table) OpenOf(key string, f func(OpenNumber) bool) {
	if s, ok := t.sequences.Get(key); ok {
		t.openOf(key, s, f)
	}
}

func (t *Table) openOf(key string, s *Sequence, f func(OpenNumber) bool) (more bool) {
	more = true
	if s.Reserved+s.Returned == 0 {
		return true
	}
	t.dense.of(s.ID, func(n openNumber) bool {
		more = f(OpenNumber{key, Reservation{s.ID, s.at(n.place), n.session, n.fence}})
		return more
	})
	return more
}

// OpenNumbers returns the counts of reserved and returned numbers.
func (t *Table) OpenNumbers() (reserved, returned int) {
	return t.dense.reserved, t.dense.len() - t.dense.reserved
}

// PutOpen restores a reserved or returned number from a snapshot. Its sequence must already be
// restored, and the numbers of a sequence must be added in order.
func (t *Table) PutOpen(o OpenNumber) error {
	s, ok := t.sequences.Get(o.Key)
	if !ok || !s.Dense || o.Number < s.Min || o.Number > s.Max {
		return fmt.Errorf("%w: invalid reserved or returned number %d in sequence %q", ErrCorrupt, o.Number, o.Key)
	}
	n := openNumber{s.ID, o.Session, s.place(o.Number), o.Fence}
	inOrder := true
	t.dense.open.Descend(openNumber{id: s.ID, session: math.MaxUint64, place: math.MaxUint64},
		func(last openNumber) bool {
			inOrder = last.id != n.id || openOrder(last, n)
			return false
		})
	if !inOrder {
		return fmt.Errorf("%w: reserved or returned number %d in sequence %q is out of order",
			ErrCorrupt, o.Number, o.Key)
	}
	next := *s
	if o.Session == 0 {
		t.dense.open.Set(n)
		next.Returned++
	} else {
		t.hold(o.Key, s, o.Reservation)
		next.Reserved++
	}
	t.sequences.Set(o.Key, &next)
	return nil
}

// forget drops the reserved or returned numbers of a deleted sequence.
func (d *dense) forget(s *Sequence) {
	all := make([]openNumber, 0, s.Reserved+s.Returned)
	d.of(s.ID, func(n openNumber) bool { all = append(all, n); return true })
	for _, n := range all {
		d.open.Delete(n)
		if n.session != 0 {
			d.held.Delete(heldNumber{session: n.session, id: n.id, place: n.place})
			d.reserved--
		}
	}
}

// checkDense verifies that the reserved or returned numbers match each sequence's counters, precede
// its current position and are unique.
func (t *Table) checkDense() (err error) {
	fail := func(format string, args ...any) bool {
		err = fmt.Errorf("%w: "+format, append([]any{ErrCorrupt}, args...)...)
		return false
	}
	all, held := 0, 0
	t.sequences.Scan(func(key string, s *Sequence) bool {
		var reserved, returned uint32
		seen := map[uint64]bool{}
		t.dense.of(s.ID, func(n openNumber) bool {
			all++
			switch {
			case seen[n.place]:
				return fail("duplicate reserved or returned number %d in sequence %q", s.at(n.place), key)
			case !s.issued(n.place):
				return fail("reserved or returned number %d in sequence %q was never issued", s.at(n.place), key)
			case n.session == 0:
				returned++
			default:
				reserved++
				held++
				if h, ok := t.dense.held.Get(heldNumber{session: n.session, id: n.id, place: n.place}); !ok ||
					h.key != key {
					return fail("index of session %d is missing number %d of sequence %q", n.session, s.at(n.place), key)
				}
			}
			seen[n.place] = true
			return true
		})
		if err != nil {
			return false
		}
		if s.Reserved != reserved || s.Returned != returned || reserved+returned > MaxOpenNumbers {
			return fail("sequence %q records %d reserved and %d returned numbers, found %d and %d",
				key, s.Reserved, s.Returned, reserved, returned)
		}
		if (s.Restored || !s.Dense) && reserved+returned > 0 {
			return fail("sequence %q must not have reserved or returned numbers (dense %t, restored %t)",
				key, s.Dense, s.Restored)
		}
		return true
	})
	if err == nil && (all != t.dense.open.Len() || held != t.dense.held.Len() || held != t.dense.reserved ||
		all > tableCapacity) {
		fail("indexes have %d open, %d held and %d reserved numbers, but sequences have %d open and %d held",
			t.dense.open.Len(), t.dense.held.Len(), t.dense.reserved, all, held)
	}
	return err
}

// issued reports whether an offset precedes the sequence's current position.
func (s *Sequence) issued(place uint64) bool {
	if s.Exhausted {
		return place <= s.place(s.Next)
	}
	return place < s.place(s.Next)
}
