package ledger

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// Replay describes the WAL writes to apply to the key-value store. Writes form a chain and only one
// is in flight at a time, so a readable write implies that all earlier writes were durable. A gap
// between readable writes therefore indicates corruption, whereas a missing final write was torn or
// never issued.
type Replay struct {
	// Next lists the writes that the key-value store lacks, in order.
	Next []Write
	// Lost is set to the latest write if an earlier write is unreadable. It is nil if Next reaches
	// the end of the WAL.
	Lost *Write

	links [2]Link // the latest two writes
	limit uint64  // lowest truncation point of the later writes; valid if Lost is set
}

// JournalFile is the result of scanning the WAL file.
type JournalFile struct {
	Missing bool
	Bytes   int64
	Foreign bool    // all writes in the file belong to another directory
	Found   []Write // intact writes, unordered and without Values
	Err     error   // read error, if any
}

// CheckJournal reports whether a new WAL of configuredBytes must be created, either because there
// is no WAL yet or because the WAL is unusable but fully drained. If the latest write is newer than
// the latest slot, the write supersedes the slot; both carry the same fields and share one counter.
// CheckJournal rejects an unusable WAL that may have held the only copy of some entries.
func CheckJournal(dir string, slots *Slots, f *JournalFile, configuredBytes int64) (recreate bool, err error) {
	now := &slots.Latest
	switch {
	case now.JournalBytes == 0:
		return true, nil
	case errors.Is(f.Err, ErrNewer):
		return false, Refuse(dir, ErrNewer, AdviceNewer, "unsupported WAL version")
	case !f.Missing && f.Err == nil && f.Bytes == now.JournalBytes && !f.Foreign:
		recreate = now.Drained && f.Bytes != configuredBytes
		for i := range f.Found {
			if w := &f.Found[i]; w.Number >= slots.Latest.Number {
				slots.supersede(w.Slot)
			}
		}
		return recreate, nil
	case now.Drained:
		return true, nil
	case f.Missing:
		err = Refuse(dir, ErrJournalLost, AdviceJournal, "file not found")
	case f.Err != nil:
		err = Refuse(dir, ErrJournalLost, AdviceJournal, "%v", f.Err)
	case f.Foreign:
		err = Refuse(dir, ErrJournalLost, AdviceJournal, "file belongs to another data directory")
	default:
		err = Refuse(dir, ErrJournalLost, AdviceJournal, "file has %d bytes, expected %d", f.Bytes, now.JournalBytes)
	}
	return false, err
}

// errUnreadableWrite indicates that an unreadable WAL write ended the scan early.
var errUnreadableWrite = errors.New("WAL contains an unreadable write")

// supersede makes next the latest slot. The hard-state file is not written for every batch, so its
// slot may be outdated.
func (s *Slots) supersede(next Slot) {
	s.superseded = &superseded{s.Latest, s.superseded}
	next.Owner = s.Latest.Owner
	next.JournalBytes = s.Latest.JournalBytes
	next.Drained = s.Latest.Drained
	s.Latest = next
}

// NewReplay selects the WAL writes in found that follow r, the key-value store's record. Unless the
// WAL was fully drained, NewReplay rejects a WAL that is older than the store, because a newer WAL
// must have existed and its contents are unknown.
func NewReplay(dir string, slots *Slots, r *Record, found []Write) (*Replay, error) {
	at := r.Journal[0]
	// A write that is recorded in the store was durable, even if its copy in the WAL is now
	// corrupt.
	if at.Number > slots.Latest.Number {
		s := slots.Latest
		s.Number = at.Number
		s.Mark = r.End
		s.Term = r.HardState.Term
		s.Vote = r.HardState.Vote
		s.Promise = r.HardState.Promise
		slots.supersede(s)
	}
	found = slices.Clone(found)
	slices.SortFunc(found, func(a, b Write) int { return cmp.Compare(a.Number, b.Number) })
	p := &Replay{links: r.Journal, limit: math.MaxUint64}
	known := at == Link{}
	for i := range found {
		w := &found[i]
		known = known || w.Link == r.Journal[0] || w.Link == r.Journal[1]
		switch {
		case w.Number <= at.Number:
		case p.Lost == nil && w.Prev == at:
			p.Next = append(p.Next, *w)
			at = w.Link
			p.links = [2]Link{w.Link, w.Prev}
		default:
			p.Lost = w
			p.limit = min(p.limit, w.After())
			p.links = [2]Link{w.Link, p.links[0]}
		}
	}
	if !known && len(p.Next) == 0 && p.Lost == nil && !slots.Latest.Drained {
		return nil, Refuse(dir, ErrJournalLost, AdviceJournal,
			"file ends before write %d, which the log already contains", at.Number)
	}
	if p.Lost != nil {
		// The lost write was durable, so it may have been acknowledged.
		if end := p.Lost.Record.End; slots.Latest.Mark.Before(end) {
			slots.Latest.Mark = end
		}
	}
	return p, nil
}

// noReplay returns an empty Replay for a log without a WAL.
func noReplay(r *Record) *Replay { return &Replay{links: r.Journal, limit: math.MaxUint64} }

// Scan starts a scan after the base of r, once the writes of p have been replayed. mark is the mark
// of the latest slot.
func (p *Replay) Scan(r *Record, mark raft.Mark) *Scan {
	return &Scan{record: *r, mark: mark, limit: p.limit, End: r.Base}
}
