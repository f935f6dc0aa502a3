package sim

import (
	"encoding/binary"
	"slices"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// wal is the file that makes writes durable, and the key space follows it.
type wal struct {
	there  bool
	size   int64
	writes []walWrite // that stand in it, in the order in which they were made
	ring   ledger.Ring
	parts  []part // that the key space lacks, of the process that runs
}

// walWrite is a write of the WAL.
type walWrite struct {
	ledger.Write
	items []*item
	raw   []byte // what stands there where it is not the write; nil: the write, encoded
}

// part is one step of the log that the key space lacks.
type part struct {
	record ledger.Record
	items  []*item
	inWAL  bool
}

func (j *wal) clone() wal {
	c := *j
	c.writes, c.parts = slices.Clone(j.writes), nil
	return c
}

func (j *wal) at(offset int64) *walWrite {
	for i := range j.writes {
		if j.writes[i].Offset == offset {
			return &j.writes[i]
		}
	}
	return nil
}

// read is what an opening sees of the WAL.
func (j *wal) read(owner *ledger.Identity) ledger.JournalFile {
	f := ledger.JournalFile{Missing: !j.there, Bytes: j.size}
	for i := range j.writes {
		w := &j.writes[i]
		found := w.Write
		if w.raw != nil {
			var err error
			if found, err = ledger.ParseWrite(w.raw, w.Offset, owner); err != nil {
				continue
			}
			w.items = itemsOf(found.Values)
		}
		if found.Record.Incarnation != owner.Incarnation || found.Record.Member != owner.Member {
			f.Foreign = true
			continue
		}
		found.Record.Journal = [2]ledger.Link{found.Link, found.Prev}
		f.Found = append(f.Found, found)
	}
	f.Foreign = f.Foreign && len(f.Found) == 0
	return f
}

// itemsOf are the entries of a write that only a missing guard lets through.
func itemsOf(values []byte) (items []*item) {
	for value, rest := ledger.NextValue(values); value != nil; value, rest = ledger.NextValue(rest) {
		if e, prev, link, err := ledger.ParseEntryValue(value); err == nil {
			items = append(items, &item{entry: e, prev: prev, hash: storage.HashLink(link), ref: ref{e.Term, digest(&e)}})
		}
	}
	return items
}

// place makes the write of a plan and finds room for it.
func (j *wal) place(p *ledger.Plan, items []*item) (ledger.Write, ledger.Span, bool) {
	w := p.Write()
	w.Bytes = ledger.WriteExtraBytes
	for _, it := range items {
		w.Bytes += ledger.ValueBytes(len(it.entry.Data))
	}
	s, ok := j.ring.Place(w.Bytes)
	w.Offset = s.From
	// What a checksum has to be: another one for another write.
	w.Sum = binary.BigEndian.Uint32(w.Record.End.Hash[:]) ^ uint32(w.Number)
	return w, s, ok
}

// over removes what stood where a write is made.
func (j *wal) over(s ledger.Span) {
	j.writes = slices.DeleteFunc(j.writes, func(w walWrite) bool { return w.Offset < s.To && w.Offset+w.Blocks() > s.From })
}

// add makes a write durable.
func (j *wal) add(w *ledger.Write, items []*item, s ledger.Span) {
	j.over(s)
	j.writes = append(j.writes, walWrite{Write: *w, items: items})
	j.ring.Take(s)
	r := w.Record
	r.Journal = [2]ledger.Link{w.Link, w.Prev}
	j.parts = append(j.parts, part{record: r, items: items, inWAL: true})
}

// tear leaves a write of which some blocks, or the end of one, did not come to the disk.
func (j *wal) tear(rnd *stream, w ledger.Write, items []*item, s ledger.Span) {
	w.Values = nil
	for _, it := range items {
		w.Values, _, _ = ledger.AppendValue(w.Values, it.prev, &it.entry)
	}
	raw := w.Append(nil)
	from := rnd.intn(len(raw) - 1)
	to := from + 1 + rnd.intn(len(raw)-from)
	if from == 0 && rnd.chance(2) {
		to = len(raw) // nothing of it came
	}
	for i := from; i < to; i++ { // what stood there before, which is something else
		raw[i] = ^raw[i]
	}
	if ledger.WriteLength(raw) == 0 && rnd.chance(2) {
		return // and what stood there stays
	}
	j.over(s)
	j.writes = append(j.writes, walWrite{Write: w, items: items, raw: raw})
}

// drain gives the key space the first n parts that it lacks.
func (d *directory) drain(n int) {
	j, inWAL := &d.wal, 0
	for i := range j.parts[:n] {
		p := &j.parts[i]
		d.stored.commit(&p.record, p.items)
		if p.inWAL {
			inWAL++
		}
	}
	j.parts = append(j.parts[:0:0], j.parts[n:]...)
	j.ring.Free(inWAL)
}

func (d *directory) drainAll() { d.drain(len(d.wal.parts)) }

// compacted stores a base that has moved, with all that came before.
func (d *directory) compacted(r *ledger.Record) {
	d.wal.parts = append(d.wal.parts, part{record: *r})
	d.drainAll()
	d.keySpace.record = *r
}
