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
	ready  chan struct{} // holds one token while there may be something to take
}

func newQueue[T any]() *queue[T] { return &queue[T]{ready: make(chan struct{}, 1)} }

func notify(ready chan struct{}) {
	select {
	case ready <- struct{}{}:
	default: // a token is there already
	}
}

// push adds an item; false after close.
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

// drain returns all items in order of push, and whether the queue is closed: then nothing comes any more. spare becomes the
// queue's next buffer; it has to be cleared, at once when its items are done with, or an idle node keeps what they point to.
func (q *queue[T]) drain(spare []T) (items []T, closed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, q.items = q.items, spare[:0]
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
	c  chan struct{} // nil: nobody waits
}

// wait returns a channel that the next ring closes.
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

// storeMax stores a value if it is larger than what is there.
func storeMax(v *atomic.Uint64, to uint64) {
	for {
		old := v.Load()
		if old >= to || v.CompareAndSwap(old, to) {
			return
		}
	}
}
