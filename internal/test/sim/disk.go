package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// disk is a directory, the checker's knowledge of it, and its queue of pending writes. Like the
// daemon's appender, it batches everything queued during one write into the next write.
type disk struct {
	directory
	ledger *ledger.Ledger // ledger of the running process

	// The checker's view of the durable state as of the last transaction.
	hard raft.HardState
	segment
	snap             *snapshot     // newest snapshot that the log continues from, or nil
	broken           bool          // snap's file is corrupt
	received         []*snapshot   // received from leaders but not installed
	machine          *machine      // state of a self-persisting state machine; nil if none or lost
	mark             *raft.Mark    // log position that was durable and has been lost, or nil
	unaware          bool          // this is an old copy that has not learned of mark yet
	damage           *damageEffect // damage since the last open, or nil
	lost             []held        // logs that were durable and have been lost
	peak             uint64        // highest index that was ever durable
	backup           *backup       // old copy that may be restored
	beforeTruncation *directory    // state before the last batch that truncated the log, or nil

	waiting  []pipeline.Item  // queued for the writer
	writing  *pipeline.Joined // write in flight, or nil
	marks    markWriter
	markRnd  stream
	part     int  // maximum entries per transaction
	draining bool // a drain of the WAL into the key space is scheduled
	slow     int  // latency multiplier; 0 means normal speed
	stalled  bool
	full     bool
	failing  bool // the next sync fails
	rnd      stream
	epoch    int // incremented by a crash to invalidate pending completions
}

// reach records which pieces of one part of a batch became durable.
type reach uint8

const (
	slotThere reach = 1 << iota // hard-state slot, if the write has one
	writeThere
	slotTorn
	writeTorn
	allThere = slotThere | writeThere
)

// drainDelay bounds how far the key space lags behind the WAL. It is a tenth of the value in
// package badgerlog, so that WAL blocks are reused often.
const drainDelay = 50 * time.Millisecond

// store persists a batch part by part, in the same order as badgerlog. until decides how far each
// part gets, and store stops at the first incomplete part. It reports whether the whole batch is
// durable.
func (n *node) store(b storage.Batch, until func(p *ledger.Plan, cut, more bool) reach) bool {
	d, g, w := &n.disk, n.disk.ledger, n.w
	base, write, err := g.Begin(&b, d.markOf(min(b.TruncateAfter, d.segment.last())))
	if err != nil {
		w.fail("node %d: the log rejects a batch after %d: %v", n.id, b.TruncateAfter, err)
	}
	for write {
		part := b
		part.Entries = b.Entries[:min(len(b.Entries), d.part)]
		items, next := make([]*item, len(part.Entries)), base
		for i := range part.Entries {
			items[i] = w.item(&part.Entries[i], next.Hash)
			if next = items[i].mark(); g.Reaches(next) != nil {
				w.fail("node %d: entry %d of term %d differs from the acknowledged entry", n.id, next.Last, next.LastTerm)
			}
		}
		cut, install := b.Base == nil && base.Last < d.segment.last(), b.Base != nil
		p := g.Plan(&part, base, next)
		made, at := n.place(&p, items)
		far := until(&p, cut, len(part.Entries) < len(b.Entries))
		if p.Beside && far&(slotThere|slotTorn) != 0 {
			if p.AfterMark {
				w.overlapped("slot waits for a mark write")
				n.finishMark()
			}
			if n.checkSlotWrite(&p.Slot); far&slotThere != 0 {
				d.put(p.Slot)
			} else {
				d.tear(&d.rnd, p.Slot)
			}
		}
		switch {
		case far&writeThere != 0:
			if cut {
				before := d.directory.copied()
				d.beforeTruncation = &before
			}
			d.wal.add(&made, items, at)
			d.keySpace.commit(&p.Record, items)
			d.follow(n, &part, items)
			n.checkDurable()
		case far&writeTorn != 0:
			d.wal.tear(&d.rnd, made, items, at)
		}
		if far&writeThere == 0 || p.Beside && far&slotThere == 0 {
			return false
		}
		g.Journaled(&p, &made, part.Entries)
		if install { // the replaced entries can be removed
			d.drainAll()
		}
		base, b.TruncateAfter, b.Base = next, next.Last, nil
		b.Entries = b.Entries[len(part.Entries):]
		write = len(b.Entries) > 0
	}
	d.hard.Commit = g.Record.HardState.Commit
	return true
}

// place builds the WAL write for a plan, and drains the WAL first if it is full.
func (n *node) place(p *ledger.Plan, items []*item) (ledger.Write, ledger.Span) {
	d, w := &n.disk, n.w
	n.checkNumber(p.Slot.Number)
	made, at, ok := d.wal.place(p, items)
	if !ok {
		d.drainAll()
		if made, at, ok = d.wal.place(p, items); !ok {
			w.fail("node %d: a write of %d bytes does not fit in a WAL of %d", n.id, made.Bytes, d.wal.size)
		}
		w.happened("WAL full")
	}
	return made, at
}

// follow updates the checker's view after a transaction.
func (d *disk) follow(n *node, b *storage.Batch, items []*item) {
	d.hard = b.HardState
	if b.Base != nil {
		d.install(n.w, b.Base)
	}
	d.segment.truncate(b.TruncateAfter)
	for _, it := range items {
		d.refs = append(d.refs, it.ref)
	}
	d.peak = max(d.peak, d.segment.last())
	if d.mark != nil && !d.end().Before(*d.mark) {
		d.mark, d.unaware = nil, false
	}
}

// install replaces the log with a received snapshot. The replaced keys are removed later.
func (d *disk) install(w *world, base *raft.Mark) {
	s := d.receivedSnapshot(base)
	if s == nil {
		w.fail("a batch installs the snapshot at %d/%d, which was not received", base.Last, base.LastTerm)
	}
	d.snap, d.broken = s, false
	d.received = slices.DeleteFunc(d.received, func(o *snapshot) bool { return o.meta.Index <= base.Last })
	d.segment = segment{base: base.Last, baseRef: w.oracle.committed[base.Last-1].ref}
	d.hard.Commit = max(d.hard.Commit, base.Last)
	w.operated("snapshot installed")
}

// receivedSnapshot returns a received snapshot.
func (d *disk) receivedSnapshot(at *raft.Mark) *snapshot {
	is := func(s *snapshot) bool { return s.meta.Index == at.Last && s.meta.Term == at.LastTerm }
	if d.snap != nil && is(d.snap) {
		return d.snap
	}
	if i := slices.IndexFunc(d.received, is); i >= 0 {
		return d.received[i]
	}
	return nil
}

// compact discards the log prefix that a snapshot covers.
func (n *node) compact(to uint64) {
	d := &n.disk
	if todo, err := d.ledger.Compactable(to); !todo || err != nil {
		return
	}
	d.ledger.Compact(d.markOf(to))
	d.compacted(&d.ledger.Record)
	d.segment.compact(to)
	if d.rnd.chance(3) {
		d.backUp()
	}
	n.later(d.rnd.between(0, 50*time.Millisecond), func() { d.sweep(d.record.First) })
}

// markOf returns the mark of the entry at index, or of the log's base.
func (d *disk) markOf(index uint64) raft.Mark {
	r := &d.ledger.Record
	switch it := d.key(index); {
	case index == r.End.Last:
		return r.End
	case index <= r.Base.Last || it == nil:
		return r.Base
	default:
		return it.mark()
	}
}

// entry returns the durable entry at index, or nil.
func (d *disk) entry(index uint64) *raft.Entry {
	if index <= d.base || index > d.segment.last() {
		return nil
	}
	return &d.key(index).entry
}

// keepForTheRecord saves the current log so that the checker knows it was once durable.
func (d *disk) keepForTheRecord(in raft.Incarnation) {
	d.lost = append(d.lost, held{in, segment{d.base, d.baseRef, append([]ref(nil), d.refs...)}})
}

func (d *disk) end() raft.Mark {
	at, _ := d.segment.at(d.segment.last())
	return raft.Mark{LastTerm: at.term, Last: d.segment.last()}
}

// had reports whether an entry is durable, or was durable before damage.
func (d *disk) had(index uint64, r ref) bool {
	if (&held{log: d.segment}).has(index, r) {
		return true
	}
	for i := range d.lost {
		if d.lost[i].has(index, r) {
			return true
		}
	}
	return false
}

// write queues an item for the log writer and starts the writer if it is idle.
func (n *node) write(item pipeline.Item) {
	n.disk.waiting = append(n.disk.waiting, item)
	if n.disk.writing == nil {
		n.startWrite()
	}
}

// startWrite batches the queued items into one write. A write that changes nothing on disk takes no
// time.
func (n *node) startWrite() {
	d := &n.disk
	if len(d.waiting) == 0 {
		return
	}
	n.advanceMark()
	batch, count, err := n.writer.Join(d.waiting)
	if err != nil {
		n.w.fail("node %d: %v", n.id, err)
	}
	d.waiting = d.waiting[:copy(d.waiting, d.waiting[count:])]
	d.writing = &batch
	took := time.Duration(0)
	if batch.Any {
		took = d.rnd.between(100*time.Microsecond, 3*time.Millisecond) * time.Duration(max(d.slow, 1))
		if batch.Write.Base == nil && batch.Write.TruncateAfter < d.segment.last() {
			n.crashInTruncation(took)
		}
	}
	epoch := d.epoch
	n.w.after(took, func() { n.finishWrite(epoch) })
}

// crashInTruncation occasionally crashes the node while it writes a batch that truncates its log.
func (n *node) crashInTruncation(took time.Duration) {
	d, w := &n.disk, n.w
	if !w.faulty || !d.rnd.chance(2) {
		return
	}
	epoch := d.epoch
	w.after(d.rnd.between(0, took), func() {
		if epoch == d.epoch && d.writing != nil {
			n.stop()
			w.after(d.rnd.between(20*time.Millisecond, time.Second), n.start)
		}
	})
}

func (n *node) finishWrite(epoch int) {
	d := &n.disk
	if epoch != d.epoch {
		return
	}
	if d.stalled || d.full {
		n.w.after(20*time.Millisecond, func() { n.finishWrite(epoch) })
		return
	}
	n.whenAwake(func() {
		switch {
		case epoch != d.epoch:
		case d.failing && d.writing.Any:
			n.failSync()
		default:
			n.written()
		}
	})
}

// written completes a write: it sends the messages that depended on it and notifies the core.
func (n *node) written() {
	d := &n.disk
	n.advanceMark()
	done := d.writing
	d.writing = nil
	if done.Any {
		n.checkBatch(&done.Write)
		n.store(done.Write, func(*ledger.Plan, bool, bool) reach { return allThere })
		n.markBatch()
		n.checkAcknowledged()
		n.drainLater()
	}
	for i := range done.Send {
		n.emit(&done.Send[i])
	}
	if done.Seq > 0 {
		n.core.AppendDone(done.Seq, done.Term, done.Last, n.clock())
	}
	n.turn()
	if d.writing == nil {
		n.startWrite()
	}
}

// drainLater drains the WAL into the key space after a delay, during which more writes can arrive.
func (n *node) drainLater() {
	d := &n.disk
	if d.draining {
		return
	}
	d.draining = true
	epoch := d.epoch
	n.w.after(d.rnd.between(0, 2*drainDelay), func() {
		if epoch != d.epoch {
			return
		}
		if d.draining = false; d.stalled || d.full {
			n.drainLater()
			return
		}
		d.drainAll()
	})
}

// crash discards unsynced data. A write in flight may have progressed to any point, including
// unacknowledged completion. A write blocked by a full disk has not started.
func (n *node) crash() {
	d, w := &n.disk, n.w
	n.advanceMark()
	if j := d.writing; j != nil && j.Any {
		switch {
		case !d.full && d.rnd.chance(2):
			n.checkBatch(&j.Write)
			n.store(j.Write, n.crashInPart)
		case j.Write.Base != nil:
			w.happened("crash before an install is durable")
		}
	}
	n.crashInMark()
	if d.recorded && d.from < d.record.First && d.key(d.from) != nil {
		w.happened("crash before old entries are removed")
	}
	if lacks := len(d.wal.parts); lacks > 0 { // a random prefix of the transactions survives
		w.happened("crash before the WAL is drained to the log")
		d.drain(d.rnd.intn(lacks + 1))
	}
	d.wal.parts, d.draining = nil, false
	d.waiting, d.writing, d.stalled, d.full, d.failing, d.slow = d.waiting[:0], nil, false, false, false, 0
	d.ledger = nil
	d.epoch++
}

// crashInPart randomly decides how far one part of a batch got before a crash.
func (n *node) crashInPart(p *ledger.Plan, cut, more bool) reach {
	d, w := &n.disk, n.w
	far := reach(d.rnd.below(4))
	if far&slotThere == 0 && d.rnd.chance(3) && p.Beside {
		w.happened("torn slot")
		far |= slotTorn
	}
	if far&writeThere == 0 && d.rnd.chance(2) {
		w.happened("torn WAL write")
		far |= writeTorn
	}
	switch {
	case far == allThere && more:
		w.happened("crash between the parts of a batch")
	case far == slotThere && p.Beside:
		w.happened("crash with only the slot durable")
	case far&writeThere != 0 && far != allThere && p.Beside:
		w.happened("crash with only the WAL write durable")
	}
	if cut && far != allThere {
		w.happened("crash in a batch that truncates the log")
	}
	return far
}

// tear simulates a torn write of a slot over the older slot.
func (d *disk) tear(rnd *stream, s ledger.Slot) {
	old := d.pages[s.Number%2]
	fresh := page{slot: s}
	b := append([]byte(nil), fresh.bytes()...)
	at := 16 + rnd.intn(100) // the two versions can differ from the slot number onwards
	copy(b[at:], old.bytes()[at:])
	d.pages[s.Number%2] = page{slot: old.slot, raw: b}
}
