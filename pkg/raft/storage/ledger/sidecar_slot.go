package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// SlotBytes is the size of a slot in the hard-state file. Each slot has its own page, so a torn
// write cannot affect the other slot.
const SlotBytes = 4096

// MaxNameBytes is the maximum length of a cluster or member name.
const MaxNameBytes = 255

const slotMagic = "crdS"

// Slot versions. Version 1 belongs to a directory without a WAL. If both slots have version 2, a
// release without WAL support rejects the directory before it opens any other file. A release
// that changes Badger's format must raise the version, or earlier releases report corruption.
const (
	slotVersion1 = 1
	slotVersion  = 2
)

// Identity identifies the member and cluster that own a data directory. Only MemberName can change.
type Identity struct {
	ClusterName string
	Member      raft.MemberID
	MemberName  string // used only in messages
	Incarnation raft.Incarnation
}

// Slot is the content of one slot of the hard-state file. A WAL write carries the same fields,
// except for JournalBytes and Drained.
type Slot struct {
	// Number starts at 1 and increases with each slot or WAL write. The slot is stored at position
	// Number mod 2.
	Number    uint64
	Owner     Identity
	ClusterID raft.ClusterID // taken from the log's configuration at Mark
	Term      uint64
	Vote      raft.MemberID
	Promise   time.Duration
	Mark      raft.Mark
	// JournalBytes is the size of the WAL, or 0 if the directory has no WAL yet.
	JournalBytes int64
	// Drained is set if the key-value store contains all WAL writes, so the WAL is not needed.
	Drained bool
}

// Encode writes the slot to page, which must be SlotBytes long, and zeroes the bytes after the
// checksum.
func (s *Slot) Encode(page []byte) {
	b := append(page[:0], slotMagic...)
	b = append(b, slotVersion, 0, 0) // the length is filled in below
	b = binary.BigEndian.AppendUint64(b, s.Number)
	b = append(b, byte(len(s.Owner.ClusterName)))
	b = append(b, s.Owner.ClusterName...)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Owner.Member))
	b = append(b, byte(len(s.Owner.MemberName)))
	b = append(b, s.Owner.MemberName...)
	b = append(b, s.Owner.Incarnation[:]...)
	b = append(b, s.ClusterID[:]...)
	b = binary.BigEndian.AppendUint64(b, s.Term)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Vote))
	b = binary.BigEndian.AppendUint64(b, uint64(s.Promise))
	b = appendMark(b, s.Mark)
	b = binary.BigEndian.AppendUint64(b, uint64(s.JournalBytes))
	b = append(b, 0)
	if s.Drained {
		b[len(b)-1] = 1
	}
	binary.BigEndian.PutUint16(b[len(slotMagic)+1:], uint16(len(b)+4))
	b = seal(b, 0)
	clear(page[len(b):])
}

// ParseSlot is the inverse of Slot.Encode.
func ParseSlot(page []byte) (Slot, error) {
	const head = len(slotMagic) + 3
	if len(page) < head {
		return Slot{}, errShort
	}
	if string(page[:len(slotMagic)]) != slotMagic {
		return Slot{}, errMagic
	}
	n := int(binary.BigEndian.Uint16(page[len(slotMagic)+1:]))
	if n < head || n > len(page) {
		return Slot{}, errLength
	}
	body, err := unseal(page[:n])
	if err != nil {
		return Slot{}, err
	}
	version := body[len(slotMagic)]
	if version > slotVersion {
		return Slot{}, ErrNewer
	}
	if version < slotVersion1 {
		return Slot{}, errVersion
	}
	for _, c := range page[n:] {
		if c != 0 {
			return Slot{}, errNotZero
		}
	}
	d := decoder{b: body[head:]}
	s := Slot{Number: d.uint64()}
	s.Owner.ClusterName = d.string()
	s.Owner.Member = raft.MemberID(d.uint64())
	s.Owner.MemberName = d.string()
	s.Owner.Incarnation = raft.Incarnation(d.bytes16())
	s.ClusterID = raft.ClusterID(d.bytes16())
	s.Term = d.uint64()
	s.Vote = raft.MemberID(d.uint64())
	s.Promise = time.Duration(d.uint64())
	s.Mark = d.mark()
	s.Drained = true
	if version == slotVersion {
		s.JournalBytes = int64(d.uint64())
		drained := d.byte()
		s.Drained = drained == 1
		if drained > 1 {
			return Slot{}, errFlag
		}
	}
	if err := d.done(); err != nil {
		return Slot{}, err
	}
	return s, nil
}

// Slots holds both slots of a hard-state file. CheckJournal updates Latest from the WAL.
type Slots struct {
	Latest Slot
	Older  *Slot // nil if unreadable, for example after a torn write
	Damage error // why the other slot is unreadable

	last       uint64 // number of the latest slot in the hard-state file
	superseded *superseded
}

// superseded is a linked list of the previous values of Slots.Latest, newest first.
type superseded struct {
	Slot
	before *superseded
}

// ReadSlots decodes both slots; pages[0] holds the even-numbered slot. If one slot is unreadable,
// ReadSlots uses the other. If both are unreadable, it returns a RefusedError.
func ReadSlots(dir string, pages [2][]byte) (Slots, error) {
	var intact []Slot
	var causes []error
	for i, page := range pages {
		s, err := ParseSlot(page)
		if err == nil && s.Number%2 != uint64(i) {
			err = fmt.Errorf("slot number %d is at the wrong position", s.Number)
		}
		if err != nil {
			causes = append(causes, fmt.Errorf("slot %d: %w", i, err))
			continue
		}
		intact = append(intact, s)
	}
	switch len(intact) {
	case 0:
		if errors.Is(errors.Join(causes...), ErrNewer) {
			return Slots{}, Refuse(dir, ErrNewer, AdviceNewer, "unsupported hard-state file version")
		}
		return Slots{}, Refuse(dir, ErrBadSidecar, AdviceReplace, "%v", errors.Join(causes...))
	case 1:
		return Slots{Latest: intact[0], Damage: causes[0], last: intact[0].Number}, nil
	}
	latest, older := intact[0], intact[1]
	if older.Number > latest.Number {
		latest, older = older, latest
	}
	return Slots{Latest: latest, Older: &older, last: latest.Number}, nil
}

// FirstSlots returns the initial slots of a new data directory.
func FirstSlots(owner Identity) Slots {
	return Slots{
		Latest: Slot{Number: 2, Owner: owner, Drained: true},
		Older:  &Slot{Number: 1, Owner: owner, Drained: true},
		last:   2,
	}
}
