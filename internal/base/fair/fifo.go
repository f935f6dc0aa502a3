package fair

// keptCapacity is the size of the largest buffer that an empty FIFO keeps for reuse.
const keptCapacity = 1024

// FIFO is a first-in, first-out queue. The zero value is empty.
type FIFO[T any] struct {
	items []T // the queue starts at index first
	first int
}

// Len returns the number of items.
func (f *FIFO[T]) Len() int { return len(f.items) - f.first }

// Push appends items.
func (f *FIFO[T]) Push(items ...T) {
	if f.first > len(f.items)/2 {
		n := copy(f.items, f.items[f.first:])
		clear(f.items[n:])
		f.items = f.items[:n]
		f.first = 0
	}
	f.items = append(f.items, items...)
}

// First returns the oldest item, which must exist. The pointer is valid until the queue changes.
func (f *FIFO[T]) First() *T { return &f.items[f.first] }

// Pop removes and returns the oldest item, which must exist.
func (f *FIFO[T]) Pop() T {
	item := f.items[f.first]
	clear(f.items[f.first : f.first+1])
	f.first++
	if f.Len() == 0 {
		f.items = f.items[:0]
		f.first = 0
		if cap(f.items) > keptCapacity {
			f.items = nil
		}
	}
	return item
}
