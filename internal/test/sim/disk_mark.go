package sim

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// The windows of docs/reference/failures.md, within which a damaged WAL tail looks like a torn write.
const (
	tailWindow = 5 * time.Millisecond
	walWindow  = 50 * time.Millisecond
)

// markWriter models the writes of the log's mark, which overlap with batches as in package
// badgerlog. The model advances on demand, without events. If another write must wait for a mark
// write, the mark write completes at that moment.
type markWriter struct {
	slot *ledger.Slot  // write in flight, or nil
	end  time.Duration // when that write completes, or the earliest start of the next one

	// The checker's view.
	number    uint64        // number of the last write that began
	acked     time.Duration // time of the last batch; 0 if there was none
	unmarked  time.Duration // time of the first batch after the last mark write began; 0 if none
	slotFirst time.Duration // time of the first batch that slot covers
}

// overlapped counts an overlap with a mark write. Overlaps are too frequent for the trace, and are
// no evidence that a run injects faults.
func (w *world) overlapped(kind string) { w.report.Faults[kind]++ }

// advanceMark performs the mark writes that were due until now.
func (n *node) advanceMark() {
	d, m, now := &n.disk, &n.disk.marks, n.w.now
	for d.ledger != nil {
		at, due := d.ledger.MarkDue()
		due = due && at <= now && d.writing == nil
		switch {
		case m.slot != nil && m.end <= now && (!due || m.end <= at):
			n.finishMark()
		case !due:
			n.checkTailWindow()
			return
		case m.slot != nil:
			n.markInWAL()
		default:
			n.beginMark(max(at, m.end))
		}
	}
}

// beginMark starts a mark write at the given time. Some writes are much slower than the WAL's.
func (n *node) beginMark(at time.Duration) {
	d, m := &n.disk, &n.disk.marks
	m.slotFirst, m.unmarked = m.unmarked, 0
	s, ok := d.ledger.BeginMark()
	if !ok {
		return
	}
	n.checkNumber(s.Number)
	n.checkSlotWrite(&s)
	took := d.markRnd.between(100*time.Microsecond, 3*time.Millisecond) * time.Duration(max(d.slow, 1))
	switch d.markRnd.below(16) {
	case 0:
		took += d.markRnd.between(0, 2*walWindow)
	case 1:
		took += d.markRnd.between(0, 3*time.Second) // long enough for a change of leader
	}
	m.slot, m.end = &s, at+took
}

// finishMark completes the mark write in flight, if any.
func (n *node) finishMark() {
	d, m := &n.disk, &n.disk.marks
	if m.slot == nil {
		return
	}
	d.put(*m.slot)
	m.slot, m.end = nil, min(m.end, n.w.now)
	before := d.ledger.Slot.Number
	if d.ledger.EndMark(); d.ledger.Slot.Number < before {
		n.w.fail("node %d reports slot %d to its peers after slot %d", n.id, d.ledger.Slot.Number, before)
	}
}

// markInWAL writes an empty batch, which carries the mark while the hard-state file is busy.
func (n *node) markInWAL() {
	d, g := &n.disk, n.disk.ledger
	end := g.Record.End
	p := g.Plan(&storage.Batch{HardState: g.Record.HardState, TruncateAfter: end.Last}, end, end)
	made, at := n.place(&p, nil)
	d.wal.add(&made, nil, at)
	d.keySpace.commit(&p.Record, nil)
	g.Journaled(&p, &made, nil)
	n.w.overlapped("mark written to the WAL")
}

// markBatch schedules the mark of a durable batch, before the batch is acknowledged.
func (n *node) markBatch() {
	m, w := &n.disk.marks, n.w
	if n.disk.ledger.Appended(w.now) {
		w.overlapped("batch waits for an overdue mark")
		n.finishMark()
	}
	if m.slot == nil {
		m.end = w.now
	} else if age := w.now - m.slotFirst; age > walWindow {
		w.fail("node %d acknowledges a batch while the hard-state file lacks a mark from %v ago", n.id, age)
	}
	if m.acked = w.now; m.unmarked == 0 {
		m.unmarked = w.now
	}
}

// crashInMark decides whether the mark write in flight is lost, torn or durable.
func (n *node) crashInMark() {
	d := &n.disk
	if s := d.marks.slot; s != nil {
		if s.Number < d.marks.number {
			n.w.overlapped("crash in a superseded mark write")
		}
		switch d.markRnd.below(3) {
		case 0:
			d.put(*s)
		case 1:
			d.tear(&d.markRnd, *s)
		}
	}
	d.marks = markWriter{}
}

// checkTailWindow verifies that a write with the last batch's mark has begun in time.
func (n *node) checkTailWindow() {
	d, m := &n.disk, &n.disk.marks
	if m.acked == 0 || d.writing != nil || n.w.now < m.acked+tailWindow {
		return
	}
	end, inFile := d.record.End, d.latest().Mark
	if m.slot != nil {
		if inFile = m.slot.Mark; !d.wal.writes[len(d.wal.writes)-1].Slot.Mark.Before(end) {
			return
		}
	}
	if inFile.Before(end) {
		n.w.fail("node %d has not written the mark %d/%d after %v", n.id, end.Last, end.LastTerm, n.w.now-m.acked)
	}
}

// checkNumber verifies that writes are numbered in the order in which they begin. Open trusts the
// highest number.
func (n *node) checkNumber(number uint64) {
	m := &n.disk.marks
	if number <= m.number {
		n.w.fail("node %d begins write %d after write %d", n.id, number, m.number)
	}
	m.number = number
}

// checkSlotWrite verifies that the latest slot would survive a crash during the write of s.
func (n *node) checkSlotWrite(s *ledger.Slot) {
	d := &n.disk
	if other := d.marks.slot; other != nil {
		n.w.fail("node %d writes slot %d while slot %d is in flight", n.id, s.Number, other.Number)
	}
	if latest := d.latest().Number; latest%2 == s.Number%2 {
		n.w.fail("node %d overwrites its latest slot %d with slot %d", n.id, latest, s.Number)
	}
}
