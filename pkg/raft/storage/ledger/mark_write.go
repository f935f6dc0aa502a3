package ledger

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// A mark write stores the log's end in the hard-state file, so that a damaged WAL tail is not
// mistaken for a torn write. Batches proceed while a mark write is in flight, under these rules:
//
//   - A mark write reserves its number when it begins. Later writes have higher numbers and
//     supersede it in any order of completion, even if they truncate the log below its mark.
//   - Only one write to the hard-state file is in flight, so a crash tears at most one slot.
//   - A slow mark write widens neither of the windows below: see MarkDue and Appended.
//
// All times are readings of one monotonic clock.
const (
	// markDelay is the longest time between a batch and the start of a write that carries its mark.
	markDelay = 5 * time.Millisecond
	// markWindow limits the span of acknowledged batches that only the WAL records.
	markWindow = 50 * time.Millisecond
	// markInterval is the time between mark writes under load. The rest of markWindow lets a write
	// complete before batches must wait for it.
	markInterval = markWindow / 2
)

// markState tracks the batches whose mark is not yet durable in the hard-state file.
type markState struct {
	stored raft.Mark // mark of the hard-state file's latest slot, including a slot in flight

	inFlight      Slot          // mark write in flight; Number is 0 if there is none
	inFlightFirst time.Duration // time of the first batch that inFlight covers

	pending     bool          // a batch was appended after the last mark write began
	first, last time.Duration // times of the first and last such batch
}

// Appended records that a batch became durable at now. It reports whether the mark write in flight
// is overdue, in which case the caller must wait for that write before acknowledging the batch.
func (g *Ledger) Appended(now time.Duration) (wait bool) {
	m := &g.marks
	if !m.pending {
		m.pending = true
		m.first = now
	}
	m.last = now
	return g.marking() && now-m.inFlightFirst >= markWindow
}

// MarkDue returns the time at which the mark of the last batch must be written, or false if no
// write is needed. At that time the caller calls BeginMark. If a mark write is still in flight, the
// caller instead writes an empty batch to the WAL, which proves that the last batch was durable.
// The result changes with each write.
func (g *Ledger) MarkDue() (at time.Duration, ok bool) {
	m := &g.marks
	if g.marking() {
		_, behind := g.CatchUp()
		return m.last + markDelay, m.pending && behind
	}
	return min(m.last+markDelay, m.first+markInterval), m.pending
}

// BeginMark starts a mark write and returns its slot, or false if both the hard-state file and the
// latest slot have the mark. No other write may be in flight. Until EndMark, the caller may write
// batches to the WAL, but no other slot to the hard-state file.
func (g *Ledger) BeginMark() (Slot, bool) {
	m := &g.marks
	m.pending = false
	s, behind := g.CatchUp()
	if s.Mark == m.stored && !behind {
		return s, false
	}
	m.inFlight = s
	m.inFlightFirst = m.first
	g.useSidecar(&s)
	return s, true
}

// EndMark records that the slot from BeginMark is durable.
func (g *Ledger) EndMark() {
	if s := g.marks.inFlight; s.Number > g.Slot.Number { // otherwise a batch has superseded the slot
		g.Slot = s
	}
	g.marks.inFlight = Slot{}
}

// marking reports whether a mark write is in flight.
func (g *Ledger) marking() bool { return g.marks.inFlight.Number != 0 }

// useSidecar makes s the latest slot of the hard-state file.
func (g *Ledger) useSidecar(s *Slot) {
	g.sidecar = s.Number
	g.marks.stored = s.Mark
}
