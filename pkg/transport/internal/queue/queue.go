package queue

import "sync"

// Policy selects which items a full queue drops.
type Policy uint8

// Drop policies.
const (
	// DropOldest drops the oldest items. Use it when newer messages supersede older messages, as
	// heartbeats and votes do.
	DropOldest Policy = iota
	// DropNewest drops the newest items. Use it for messages that must stay contiguous, such as
	// appends.
	DropNewest
)

// item is a queued value and its size.
type item[T any] struct {
	value T
	bytes int
}

// Queue is a FIFO queue with limits on item count and total size. Queue is safe for concurrent use.
type Queue[T any] struct {
	policy Policy
	signal Signal

	mu       sync.Mutex
	ring     []item[T]
	head     int
	count    int
	bytes    int
	maxItems int
	maxBytes int
}

// New returns a queue with the given limits; see Limit.
func New[T any](policy Policy, maxItems, maxBytes int) *Queue[T] {
	return &Queue[T]{policy: policy, signal: NewSignal(), maxItems: maxItems, maxBytes: maxBytes}
}

// Limit changes the limits; 0 means unlimited. An empty queue accepts a single item larger than
// maxBytes. With DropOldest, Limit drops excess items immediately and returns their number.
func (q *Queue[T]) Limit(maxItems, maxBytes int) (dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.maxItems = maxItems
	q.maxBytes = maxBytes
	for q.policy == DropOldest && q.count > 1 && !q.fits(0, 0) {
		q.pop()
		dropped++
	}
	return dropped
}

// Push appends a value of the given size and wakes the consumer. Push returns the number of dropped
// values, which may include the new one.
func (q *Queue[T]) Push(value T, bytes int) (dropped int) {
	dropped = q.Put(value, bytes)
	q.Notify()
	return dropped
}

// Notify wakes the consumer.
func (q *Queue[T]) Notify() { q.signal.Notify() }

// Put is like Push but does not wake the consumer. The caller must drain the queue itself or call
// Notify.
func (q *Queue[T]) Put(value T, bytes int) (dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.count > 0 && !q.fits(1, bytes) {
		dropped++
		if q.policy == DropNewest {
			return dropped
		}
		q.pop()
	}
	if q.count == len(q.ring) {
		q.grow()
	}
	q.ring[(q.head+q.count)%len(q.ring)] = item[T]{value, bytes}
	q.count++
	q.bytes += bytes
	return dropped
}

// Ready returns a channel that signals after a Push. Signals are coalesced.
func (q *Queue[T]) Ready() <-chan struct{} { return q.signal }

// Drain appends up to maxBytes of queued values to dst, oldest first. The first value is appended
// even if it exceeds maxBytes. If values remain, Ready signals again.
func (q *Queue[T]) Drain(dst []T, maxBytes int) []T {
	q.mu.Lock()
	for drained, first := 0, true; q.count > 0; first = false {
		drained += q.ring[q.head].bytes
		if !first && drained > maxBytes {
			break
		}
		dst = append(dst, q.pop())
	}
	left := q.count
	q.mu.Unlock()
	if left > 0 {
		q.Notify()
	}
	return dst
}

// Clear drops all values and returns their number.
func (q *Queue[T]) Clear() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := q.count
	q.ring = nil
	q.head = 0
	q.count = 0
	q.bytes = 0
	return n
}

// Len returns the number of queued values.
func (q *Queue[T]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// Bytes returns the total size of the queued values.
func (q *Queue[T]) Bytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// fits reports whether the given additional items and bytes are within the limits.
func (q *Queue[T]) fits(items, bytes int) bool {
	return (q.maxItems == 0 || q.count+items <= q.maxItems) && (q.maxBytes == 0 || q.bytes+bytes <= q.maxBytes)
}

// pop removes the oldest value and zeroes its slot, so that the value can be garbage collected.
func (q *Queue[T]) pop() T {
	it := q.ring[q.head]
	q.ring[q.head] = item[T]{}
	q.head = (q.head + 1) % len(q.ring)
	q.count--
	q.bytes -= it.bytes
	return it.value
}

// grow doubles the ring's capacity.
func (q *Queue[T]) grow() {
	next := make([]item[T], max(16, 2*len(q.ring)))
	for i := range q.count {
		next[i] = q.ring[(q.head+i)%len(q.ring)]
	}
	q.ring = next
	q.head = 0
}
