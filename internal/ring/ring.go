package ring

// chunk is how many records there is room for at once.
const chunk = 128

// Journal keeps the last records of many. They stand in chunks, and what is written is never changed: a copy costs nothing, and sees the
// records that were there. One goroutine at a time writes; copies may be read meanwhile.
type Journal[T any] struct {
	most   int // records
	gone   int // records of the first chunk that are forgotten
	n      int
	chunks []*[chunk]T // never changed in place
}

// New returns a journal of at most so many records.
func New[T any](most int) Journal[T] { return Journal[T]{most: most} }

// Len returns how many records there are.
func (j *Journal[T]) Len() int { return j.n }

// At returns a record, 0 being the oldest.
func (j *Journal[T]) At(i int) *T { return &j.chunks[(j.gone+i)/chunk][(j.gone+i)%chunk] }

// Add writes a record.
func (j *Journal[T]) Add(r T) { *j.Next() = r }

// Next returns the place of one more record, which is to be written before anybody gets a copy. The oldest record is
// forgotten if there are too many.
func (j *Journal[T]) Next() *T {
	at := j.gone + j.n
	if at == len(j.chunks)*chunk {
		more := make([]*[chunk]T, len(j.chunks)+1)
		copy(more, j.chunks)
		more[len(j.chunks)] = new([chunk]T)
		j.chunks = more
	}
	place := &j.chunks[at/chunk][at%chunk]
	if j.n++; j.n > j.most {
		j.Forget()
	}
	return place
}

// Forget removes the oldest record; there must be one.
func (j *Journal[T]) Forget() {
	j.n--
	if j.gone++; j.gone == chunk {
		j.gone, j.chunks = 0, j.chunks[1:]
	}
}

// All gives the records to f, the oldest first, until it returns false.
func (j *Journal[T]) All(f func(*T) bool) {
	for at := j.gone; at < j.gone+j.n; at++ {
		if !f(&j.chunks[at/chunk][at%chunk]) {
			return
		}
	}
}

// Last returns the newest record that f accepts. It goes through all of them: f looks at texts last, which lie elsewhere.
func (j *Journal[T]) Last(f func(*T) bool) (r T, ok bool) {
	for at := j.gone + j.n - 1; at >= j.gone; at-- {
		if one := &j.chunks[at/chunk][at%chunk]; f(one) {
			return *one, true
		}
	}
	return r, false
}
