package ledger

// Span is where a write of the journal stands, in whole blocks.
type Span struct {
	From, To int64
}

// Ring says where the journal may be written. Its blocks are used again, but not those of a write that the key space lacks, nor
// those of the last two that it has, by which an opening knows the journal again.
type Ring struct {
	Size      int64
	next      int64  // where the last write ends
	used      []Span // in the order of their writes
	undrained int    // so many at their end are lacking in the key space
}

// NewRing is that of a journal of which the key space has all. found are its writes, and known the two by which it is known.
func NewRing(size int64, found []Write, known [2]Link) Ring {
	r := Ring{Size: size}
	for _, link := range []Link{known[1], known[0]} {
		for i := range found {
			if w := &found[i]; w.Link == link {
				r.Take(Span{w.Offset, w.Offset + blocks(w.Bytes)})
			}
		}
	}
	r.undrained = 0
	return r
}

// blocks is what n bytes take in the journal.
func blocks(n int) int64 {
	return (int64(n) + BlockBytes - 1) / BlockBytes * BlockBytes
}

// Place returns where a write of n bytes goes; false: there is no room until the key space has more. A write does not go over
// the end of the journal.
func (r *Ring) Place(n int) (Span, bool) {
	need, from := blocks(n), r.next
	if len(r.used) > 0 && r.used[0].From >= from { // the oldest one that counts lies ahead
		return Span{from, from + need}, from+need <= r.used[0].From
	}
	if from+need <= r.Size {
		return Span{from, from + need}, true
	}
	return Span{0, need}, need <= r.Size && (len(r.used) == 0 || need <= r.used[0].From)
}

// Take notes that a write stands in s.
func (r *Ring) Take(s Span) {
	r.used, r.next = append(r.used, s), s.To
	r.undrained++
}

// Free notes that the key space has the first n writes that it lacked.
func (r *Ring) Free(n int) {
	r.undrained = max(r.undrained-n, 0)
	if had := len(r.used) - r.undrained; had > 2 {
		r.used = append(r.used[:0], r.used[had-2:]...)
	}
}
