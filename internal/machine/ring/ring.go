package ring

// chunk is the number of records per allocation.
const chunk = 128

// Buffer is a ring buffer of the most recent records. Records are stored in chunks and never
// changed, so a copy of the Buffer is a cheap snapshot. One goroutine at a time may write; others
// may read copies meanwhile.
type Buffer[T any] struct {
	capacity int // in records
	dropped  int // dropped records at the start of the first chunk
	n        int
	chunks   []*[chunk]T // never modified in place
}

// New returns a buffer of at most capacity records.
func New[T any](capacity int) Buffer[T] { return Buffer[T]{capacity: capacity} }

// Len returns the number of records.
func (b *Buffer[T]) Len() int { return b.n }

// At returns record i. Record 0 is the oldest.
func (b *Buffer[T]) At(i int) *T { return &b.chunks[(b.dropped+i)/chunk][(b.dropped+i)%chunk] }

// Add appends a record.
func (b *Buffer[T]) Add(r T) { *b.Next() = r }

// Next returns the slot for one more record, which the caller must fill before the buffer is
// copied. A full buffer drops its oldest record.
func (b *Buffer[T]) Next() *T {
	at := b.dropped + b.n
	if at == len(b.chunks)*chunk {
		more := make([]*[chunk]T, len(b.chunks)+1)
		copy(more, b.chunks)
		more[len(b.chunks)] = new([chunk]T)
		b.chunks = more
	}
	place := &b.chunks[at/chunk][at%chunk]
	b.n++
	if b.n > b.capacity {
		b.DropOldest()
	}
	return place
}

// DropOldest removes the oldest record. The buffer must not be empty.
func (b *Buffer[T]) DropOldest() {
	b.n--
	b.dropped++
	if b.dropped == chunk {
		b.dropped = 0
		b.chunks = b.chunks[1:]
	}
}

// All calls f for each record, oldest first, until f returns false.
func (b *Buffer[T]) All(f func(*T) bool) {
	for at := b.dropped; at < b.dropped+b.n; at++ {
		if !f(&b.chunks[at/chunk][at%chunk]) {
			return
		}
	}
}

// Last returns the newest record for which f returns true. It scans linearly, so f should compare
// strings last, because reading string data outside the buffer is slower.
func (b *Buffer[T]) Last(f func(*T) bool) (r T, ok bool) {
	for at := b.dropped + b.n - 1; at >= b.dropped; at-- {
		if one := &b.chunks[at/chunk][at%chunk]; f(one) {
			return *one, true
		}
	}
	return r, false
}
