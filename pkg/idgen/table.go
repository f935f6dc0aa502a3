package idgen

import (
	"errors"
	"fmt"

	"github.com/tidwall/btree"
)

// Table is a set of sequences indexed by key. The zero value is not usable; call NewTable.
type Table struct {
	sequences *btree.Map[string, *Sequence]
	lastID    uint32
	dense     dense
	v7        Sequence // counter for all version 7 UUIDs
	renewed   bool     // the cluster was restored from a backup
}

// NewTable returns an empty table whose first sequence gets ID 1.
func NewTable() *Table {
	return &Table{sequences: btree.NewMap[string, *Sequence](0), dense: newDense(),
		v7: Sequence{Params: v7Params, Generation: 1, Next: v7Params.Start}}
}

// v7Params defines the cluster-wide counter for version 7 UUIDs. The counter uses the reserved
// sequence ID 0.
var v7Params = Params{Min: 1, Max: int64(MaxV7Number), Step: 1, Start: 1, MaxRange: DefaultMaxRange}

// Copy returns a read-only copy of the table in O(1) time.
func (t *Table) Copy() *Table {
	return &Table{sequences: t.sequences.Copy(), lastID: t.lastID, dense: t.dense.copied(), v7: t.v7, renewed: t.renewed}
}

// Len returns the number of sequences.
func (t *Table) Len() int { return t.sequences.Len() }

// LastID returns the most recently assigned sequence ID.
func (t *Table) LastID() uint32 { return t.lastID }

// Get returns the sequence with the given key.
func (t *Table) Get(key string) (Sequence, bool) {
	if s, ok := t.sequences.Get(key); ok {
		return *s, true
	}
	return Sequence{}, false
}

// Ascend calls f for each sequence with key ≥ from, in key order, until f returns false.
func (t *Table) Ascend(from string, f func(key string, s Sequence) bool) {
	t.sequences.Ascend(from, func(key string, s *Sequence) bool { return f(key, *s) })
}

// Create creates a sequence. If the key exists with the same parameters, Create returns the
// existing sequence. If the parameters differ, it returns ErrConflict.
func (t *Table) Create(key string, p Params) (Sequence, error) {
	if err := p.Validate(); err != nil {
		return Sequence{}, err
	}
	if s, ok := t.sequences.Get(key); ok {
		if s.Params != p {
			dense := ""
			if s.Dense != p.Dense {
				dense = fmt.Sprintf(", dense %t", s.Dense)
			}
			return *s, fmt.Errorf("%w: min %d, max %d, step %d, start %d, cycle %t, strict %t, max_range %d%s",
				ErrConflict, s.Min, s.Max, s.Step, s.Start, s.Cycle, s.Strict, s.MaxRange, dense)
		}
		return *s, nil
	}
	// IDs never wrap, because released clients reject a lower sequence ID within one domain.
	if t.lastID >= MaxSequenceID {
		return Sequence{}, ErrNoSequenceIDs
	}
	s, err := NewSequence(p, t.lastID+1)
	if err != nil {
		return Sequence{}, err
	}
	t.lastID++
	t.sequences.Set(key, &s)
	return s, nil
}

// Purpose is the intended use of a range.
type Purpose uint8

// Purposes of a range.
const (
	// ForNumbers is for integer IDs and layouts without a domain.
	ForNumbers Purpose = 0
	// ForUUIDs is for version 8 UUIDs.
	ForUUIDs Purpose = 1
)

// Alloc allocates a range from a sequence; see Sequence.Alloc. It returns ErrRestored if integer
// IDs could be duplicates after a restore, and ErrPurpose for UUIDs from a cycling sequence or any
// range from a gapless sequence.
func (t *Table) Alloc(key string, purpose Purpose, requested, atLeast int64) (Range, error) {
	s, ok := t.sequences.Get(key)
	switch {
	case !ok:
		return Range{}, ErrNotFound
	case s.Dense:
		return Range{}, errorf(ErrPurpose,
			"sequence is gapless (dense); reserve and confirm its numbers instead of allocating them")
	case s.Cycle && purpose == ForUUIDs:
		return Range{}, errorf(ErrPurpose, "sequence cycles, so it cannot generate unique UUIDs")
	case purpose == ForNumbers && s.unconfirmed():
		return Range{}, errRestoredSequence
	}
	r, next, err := s.Alloc(requested, atLeast)
	if err != nil {
		return Range{}, err
	}
	t.sequences.Set(key, &next)
	return r, nil
}

// AllocV7 allocates a range from the counter for version 7 UUIDs.
func (t *Table) AllocV7(requested, atLeast int64) (Range, error) {
	r, next, err := t.v7.Alloc(requested, atLeast)
	if err == nil {
		t.v7 = next
	}
	return r, err
}

// V7 returns the state of the counter for version 7 UUIDs.
func (t *Table) V7() Sequence { return t.v7 }

// SetV7 restores the counter for version 7 UUIDs from a snapshot.
func (t *Table) SetV7(next int64, exhausted bool) {
	t.v7.Next = next
	t.v7.Exhausted = exhausted
}

// Renew marks all sequences as restored from a backup, because the source cluster may have issued
// more numbers since. It drops the reserved or returned numbers from gapless sequences, which may
// have been confirmed since. An exhausted cycling sequence wraps to its next generation so that it
// can be advanced.
func (t *Table) Renew() {
	t.renewed = true
	t.dense = newDense()
	t.sequences.Copy().Scan(func(key string, s *Sequence) bool {
		next := *s
		if next.Exhausted && next.Cycle {
			next = next.wrapped()
		}
		next.Restored = true
		next.Reserved = 0
		next.Returned = 0
		t.sequences.Set(key, &next)
		return true
	})
}

// Renewed reports whether Renew has been called, that is, whether the cluster was restored from a
// backup.
func (t *Table) Renewed() bool { return t.renewed }

// SetRenewed restores the result of Renewed from a snapshot.
func (t *Table) SetRenewed(renewed bool) { t.renewed = renewed }

// Doubt marks one sequence as restored. The source cluster may have created a sequence with the
// same name, and issued numbers from it, after the backup was taken.
func (t *Table) Doubt(key string) (s Sequence) {
	if old, ok := t.sequences.Get(key); ok {
		s = *old
		s.Restored = true
		t.sequences.Set(key, &s)
	}
	return s
}

// Advance moves a sequence forward; see Sequence.Advance.
func (t *Table) Advance(key string, to int64) (Sequence, error) {
	s, ok := t.sequences.Get(key)
	if !ok {
		return Sequence{}, ErrNotFound
	}
	next, err := s.Advance(to)
	if err != nil {
		return *s, err
	}
	t.sequences.Set(key, &next)
	return next, nil
}

// Delete removes a sequence. Its ID is never reused.
func (t *Table) Delete(key string) (Sequence, error) {
	s, ok := t.sequences.Delete(key)
	if !ok {
		return Sequence{}, ErrNotFound
	}
	t.dense.forget(s)
	return *s, nil
}

// Put restores a sequence from a snapshot. Sequences must be added in key order.
func (t *Table) Put(key string, s Sequence) error {
	if last, _, ok := t.sequences.Max(); ok && last >= key {
		return fmt.Errorf("%w: sequence %q is out of order", ErrCorrupt, key)
	}
	t.sequences.Set(key, &s)
	return nil
}

// SetLastID restores the sequence ID counter from a snapshot.
func (t *Table) SetLastID(id uint32) { t.lastID = id }

// Check validates all sequences and verifies that every sequence ID was assigned and is unique.
func (t *Table) Check() error {
	var err error
	ids := make(map[uint32]string, t.sequences.Len())
	t.sequences.Scan(func(key string, s *Sequence) bool {
		if bad := s.valid(); bad != nil {
			err = errors.Join(fmt.Errorf("%w: invalid sequence %q", ErrCorrupt, key), bad)
		} else if other, dup := ids[s.ID]; dup {
			err = fmt.Errorf("%w: %q and %q share sequence ID %d", ErrCorrupt, key, other, s.ID)
		} else if s.ID > t.lastID {
			err = fmt.Errorf("%w: ID %d of sequence %q was never assigned (last assigned %d)",
				ErrCorrupt, s.ID, key, t.lastID)
		}
		ids[s.ID] = key
		return err == nil
	})
	if err == nil && t.lastID > MaxSequenceID {
		err = fmt.Errorf("%w: sequence ID counter %d is out of range", ErrCorrupt, t.lastID)
	}
	if err == nil && (t.v7.Next < v7Params.Min || t.v7.Next > v7Params.Max) {
		err = fmt.Errorf("%w: version 7 UUID counter %d is out of range", ErrCorrupt, t.v7.Next)
	}
	if err == nil {
		err = t.checkDense()
	}
	return err
}
