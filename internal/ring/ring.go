package ring

// chunk is how many records there is room for at once.
const chunk = 128

// Buffer is a ring buffer of the most recent records. Records are stored in chunks and never
// changed, so a copy of the Buffer is a cheap snapshot. One goroutine at a time may write; others
// may read copies meanwhile.
type Buffer[T any] struct {
	capacity int // records
	dropped  int // records of the first chunk that are forgotten
	n        int
	chunks   []*[chunk]T // never changed in place
}

// New returns a buffer of at most capacity records.
func New[T any](capacity int) Buffer[T] { return Buffer[T]{capacity: capacity} }

// Len returns how many records there are.
func (j *Buffer[T]) Len() int { return j.n }

// At returns a record, 0 being the oldest.
func (j *Buffer[T]) At(i int) *T { return &j.chunks[(j.dropped+i)/chunk][(j.dropped+i)%chunk] }

// Add writes a record.
func (j *Buffer[T]) Add(r T) { *j.Next() = r }

// Next returns the slot for one more record, which the caller must fill before the buffer is
// copied. A full buffer drops its oldest record.
func (j *Buffer[T]) Next() *T {
	at := j.dropped + j.n
	if at == len(j.chunks)*chunk {
		more := make([]*[chunk]T, len(j.chunks)+1)
		copy(more, j.chunks)
		more[len(j.chunks)] = new([chunk]T)
		j.chunks = more
	}
	place := &j.chunks[at/chunk][at%chunk]
	if j.n++; j.n > j.capacity {
		j.DropOldest()
	}
	return place
}

// DropOldest removes the oldest record; there must be one.
func (j *Buffer[T]) DropOldest() {
	j.n--
	if j.dropped++; j.dropped == chunk {
		j.dropped, j.chunks = 0, j.chunks[1:]
	}
}

// All gives the records to f, the oldest first, until it returns false.
func (j *Buffer[T]) All(f func(*T) bool) {
	for at := j.dropped; at < j.dropped+j.n; at++ {
		if !f(&j.chunks[at/chunk][at%chunk]) {
			return
		}
	}
}

// Last returns the newest record that f accepts. It goes through all of them: f looks at texts last, which lie elsewhere.
func (j *Buffer[T]) Last(f func(*T) bool) (r T, ok bool) {
	for at := j.dropped + j.n - 1; at >= j.dropped; at-- {
		if one := &j.chunks[at/chunk][at%chunk]; f(one) {
			return *one, true
		}
	}
	return r, false
}
