package explorer

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// disk is a data directory: the state that survives a restart.
type disk struct {
	incarnation raft.Incarnation
	hard        raft.HardState
	log         log
	snapshot    *raft.SnapshotMeta
	base        uint64 // the last compacted index

	lost        *raft.Mark // the end of the log before damage, until the log reaches it again
	replacement bool       // the host's first directory was wiped
	voted       bool       // in any term, and with an intact log
	promise     promise    // the promise that expires last
}

// write is a batch in flight.
type write struct {
	*raft.AppendBatch
	log     log // after the batch
	started instant
}

// instant is one moment on a host's clock and in true time.
type instant struct{ local, global time.Duration }

func (w *world) newDisk(number byte) *disk {
	return &disk{incarnation: raft.Incarnation{number}, log: w.committed.upTo(0)}
}

// restored returns what storage loads at startup, with at most tail entries in memory.
func (d *disk) restored(tail uint64) raft.Restored {
	last := d.log.last()
	r := raft.Restored{HardState: d.hard, Snapshot: d.snapshot, Base: d.log[d.base].mark(),
		First: d.base + 1, Last: last.Index, LastTerm: last.Term, Recovering: d.lost}
	for _, e := range d.log[r.First:] {
		if e.Index == r.First || e.Term != e.previous.Term {
			r.Runs = append(r.Runs, raft.TermRun{First: e.Index, Term: e.Term})
		}
		if e.Kind == raft.EntryConfig {
			r.ConfigPrev = r.Config
			r.Config = &e.Entry
		}
		if e.Index+tail > last.Index {
			r.Tail = append(r.Tail, e.Entry)
		}
	}
	return r
}

func (d *disk) store(b write) {
	if !b.MustWrite {
		return
	}
	d.hard = b.HardState
	d.voted = d.voted || (d.hard.Vote != 0 && d.lost == nil)
	d.log = b.log
	if b.Snapshot != nil {
		d.snapshot = b.Snapshot
		d.base = b.Snapshot.Index
	}
	for e := d.log.last(); e != nil && !slices.Contains(e.storedOn, d.incarnation); e = e.previous {
		e.storedOn = append(e.storedOn, d.incarnation)
	}
	if !d.lostMoreThan(d.log.last().mark()) {
		d.lost = nil
	}
}

// lostMoreThan reports whether a log that ends at end lacks entries that this disk has lost.
func (d *disk) lostMoreThan(end raft.Mark) bool { return d.lost != nil && end.Before(*d.lost) }

// read returns the requested entries, or none if they are compacted.
func (d *disk) read(request raft.FetchRequest) (entries []raft.Entry) {
	if request.Lo <= d.base {
		return nil
	}
	size := 0
	for i := request.Lo; i < min(request.Hi, uint64(len(d.log))); i++ {
		size += d.log[i].Size()
		if size > request.MaxBytes && len(entries) > 0 {
			break
		}
		entries = append(entries, d.log[i].Entry)
	}
	return entries
}

// persist completes the oldest write, and sometimes later ones in the same transaction.
func (w *world) persist(h *host) {
	for len(h.writes) > 0 {
		b := h.writes[0]
		h.writes = h.writes[1:]
		h.disk.store(b)
		w.tracef("n%d stores term %d, vote %d, last %v", h.id, b.HardState.Term, b.HardState.Vote, b.log.last())
		w.send(h, b.ThenSend, b.started)
		if len(h.writes) == 0 || !w.oneIn(4) {
			h.core.AppendDone(b.Seq, b.LastTerm, b.Last, h.now)
			w.output(h)
			checkDurableIndex(h)
			return
		}
	}
}

// misreportWrite reports a completion that belongs to no write, which the core must ignore (rule 9).
func (w *world) misreportWrite(h *host) {
	if len(h.writes) > 0 {
		b := pick(w, h.writes...)
		h.core.AppendDone(b.Seq, b.LastTerm+1, b.Last, h.now)
		w.output(h)
		checkDurableIndex(h)
	}
}

// compact takes a snapshot of the applied entries, and removes them except for the last of the log.
func (w *world) compact(h *host) {
	e := h.log[h.applied]
	if len(h.writes) > 0 || e.Index <= h.disk.base+1 {
		return
	}
	h.disk.snapshot = &raft.SnapshotMeta{Index: e.Index, Term: e.Term, Time: e.Time,
		Config: *e.conf, ConfigIndex: e.confIndex}
	h.disk.base = min(e.Index, h.log.last().Index-1)
	h.core.SetSnapshot(*h.disk.snapshot, h.now)
	h.core.Compacted(h.disk.base, h.now)
	w.count(h, "compaction")
	w.output(h)
}
