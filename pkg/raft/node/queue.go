package node

import (
	"sync"
	"sync/atomic"
)

// queue connects many producers to one consumer, which waits on ready and drains all items at once.
type queue[T any] struct {
	mu     sync.Mutex
	items  []T
	closed bool
	ready  chan struct{} // holds a token while items may be pending
}

func newQueue[T any]() *queue[T] { return &queue[T]{ready: make(chan struct{}, 1)} }

func notify(ready chan struct{}) {
	select {
	case ready <- struct{}{}:
	default: // already signaled
	}
}

// push adds an item. It returns false if the queue is closed.
func (q *queue[T]) push(item T) bool {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return false
	}
	q.items = append(q.items, item)
	q.mu.Unlock()
	notify(q.ready)
	return true
}

// drain returns all items in push order, and whether the queue is closed. spare becomes the queue's
// next buffer. The caller must clear the buffer after processing the items, so that an idle node
// does not retain the memory that they reference.
func (q *queue[T]) drain(spare []T) (items []T, closed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items = q.items
	q.items = spare[:0]
	return items, q.closed
}

// close lets the consumer exit after draining the remaining items.
func (q *queue[T]) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	notify(q.ready)
}

// signal wakes all goroutines that wait for a condition. A waiter gets the channel, checks the
// condition, and then waits on the channel.
type signal struct {
	mu sync.Mutex
	c  chan struct{} // nil if no goroutine is waiting
}

// wait returns a channel that the next broadcast closes.
func (b *signal) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c == nil {
		b.c = make(chan struct{})
	}
	return b.c
}

func (b *signal) broadcast() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c != nil {
		close(b.c)
		b.c = nil
	}
}

// storeMax atomically sets v to the maximum of v and to.
func storeMax(v *atomic.Uint64, to uint64) {
	for {
		old := v.Load()
		if old >= to || v.CompareAndSwap(old, to) {
			return
		}
	}
}
