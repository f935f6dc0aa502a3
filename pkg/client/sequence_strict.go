package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/stall"
	"github.com/coordd/coordd/pkg/idgen/alloc"
)

// strictQueue issues timestamps or the numbers of a strict sequence. It caches nothing, and calls
// that arrive while a request is in flight share the next request. A call's numbers therefore come
// after the numbers of every call that returned before it started.
type strictQueue struct {
	lease    alloc.Fetch
	maxCount int64 // maximum numbers per request

	mu      sync.Mutex
	waiting []*strictCall
	ctx     context.Context // for requests; created lazily
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	running bool
	closed  bool
	lastErr error // of the last request
}

type strictCall struct {
	n         int
	got       []int64
	err       error
	abandoned bool          // guarded by the queue's mutex
	done      chan struct{} // closed at the end; receives a value when the request of earlier calls fails
}

// allocate returns n numbers.
func (q *strictQueue) allocate(ctx context.Context, n int) ([]int64, error) {
	if n == 0 {
		return nil, nil
	}
	c := &strictCall{n: n, done: make(chan struct{}, 1)}
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return nil, ErrClosed
	}
	q.waiting = append(q.waiting, c)
	if !q.running {
		q.running = true
		if q.ctx == nil {
			q.ctx, q.cancel = context.WithCancel(context.Background())
		}
		q.wg.Go(q.run)
	}
	q.mu.Unlock()
	if err := q.wait(ctx, c); err != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		c.abandoned = true
		return nil, fmt.Errorf("waiting for numbers: %w", err)
	}
	return c.got, c.err
}

// wait blocks until c ends. The time behind a failed request counts toward the timeout. While
// requests succeed, the timeout applies to each of them, because a large call needs many.
func (q *strictQueue) wait(ctx context.Context, c *strictCall) error {
	began := time.Now()
	var limit stall.Limit
	for {
		select {
		case _, delayed := <-c.done:
			if !delayed {
				return nil
			}
			limit = stall.Behind(q.lastError(), began)
		case <-limit.Expired:
			if q.lastError() != nil {
				return limit.Err
			}
		case <-ctx.Done():
			return contextError(ctx)
		}
	}
}

func (q *strictQueue) lastError() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lastErr
}

// run serves the queue until it is empty.
func (q *strictQueue) run() {
	for {
		calls, total := q.next()
		if len(calls) == 0 {
			return
		}
		r, err := q.lease(q.ctx, total, 1)
		if err != nil && q.ctx.Err() != nil {
			err = ErrClosed
		}
		q.serve(calls, r, err)
	}
}

// next dequeues the calls that the next request will serve.
func (q *strictQueue) next() (calls []*strictCall, total int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := 0
	for ; i < len(q.waiting) && (total < q.maxCount || q.maxCount <= 0); i++ {
		if c := q.waiting[i]; !c.abandoned {
			calls = append(calls, c)
			total += int64(c.n - len(c.got))
		}
	}
	q.waiting = q.waiting[i:]
	if len(calls) == 0 {
		q.running = false
		q.waiting = nil
	}
	if q.maxCount > 0 {
		total = min(total, q.maxCount)
	}
	return calls, total
}

// serve distributes a range to calls in FIFO order, and requeues the calls that still need more.
func (q *strictQueue) serve(calls []*strictCall, r Range, err error) {
	var incomplete []*strictCall
	i := int64(0)
	for _, c := range calls {
		if err != nil {
			c.got = nil
			c.err = err
			close(c.done)
			continue
		}
		for ; len(c.got) < c.n && i < r.Count; i++ {
			c.got = append(c.got, r.Lo+i*r.Step)
		}
		if len(c.got) == c.n {
			close(c.done)
		} else {
			incomplete = append(incomplete, c)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(incomplete, q.waiting...)
	q.lastErr = err
	if err == nil {
		return
	}
	for _, c := range q.waiting {
		select {
		case c.done <- struct{}{}:
		default:
		}
	}
}

func (q *strictQueue) close() {
	q.mu.Lock()
	q.closed = true
	if q.cancel != nil {
		q.cancel()
	}
	q.mu.Unlock()
	q.wg.Wait()
}
