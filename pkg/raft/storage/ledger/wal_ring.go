package ledger

// Span is the block-aligned byte range that a write occupies in the WAL.
type Span struct {
	From, To int64
}

// Ring allocates space in the circular WAL. It does not reuse the blocks of undrained writes, which
// are not in the key-value store yet. It also preserves the last two drained writes, which identify
// the WAL on the next open.
type Ring struct {
	Size      int64
	next      int64  // end of the last write
	used      []Span // in write order
	undrained int    // number of trailing spans that are not yet drained
}

// NewRing returns a Ring for a fully drained WAL. found lists the writes in the WAL, and known
// lists the two writes that identify the WAL.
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

// blocks rounds n up to a multiple of BlockBytes.
func blocks(n int) int64 {
	return (int64(n) + BlockBytes - 1) / BlockBytes * BlockBytes
}

// Place returns the span for a write of n bytes. It reports false if more writes must be drained
// first. A write never wraps around the end of the WAL.
func (r *Ring) Place(n int) (Span, bool) {
	need, from := blocks(n), r.next
	if len(r.used) > 0 && r.used[0].From >= from { // free space ends at the oldest retained write
		return Span{from, from + need}, from+need <= r.used[0].From
	}
	if from+need <= r.Size {
		return Span{from, from + need}, true
	}
	return Span{0, need}, need <= r.Size && (len(r.used) == 0 || need <= r.used[0].From)
}

// Take marks s as occupied by a write.
func (r *Ring) Take(s Span) {
	r.used = append(r.used, s)
	r.next = s.To
	r.undrained++
}

// Free marks the oldest n undrained writes as drained.
func (r *Ring) Free(n int) {
	r.undrained = max(r.undrained-n, 0)
	if drained := len(r.used) - r.undrained; drained > 2 {
		r.used = append(r.used[:0], r.used[drained-2:]...)
	}
}
