package service

import (
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
)

// turnLength is how long a job runs before other flows get a turn. One response can take longer.
const turnLength = time.Millisecond

// job holds responses or events of one flow.
type job struct {
	calls  []*call
	events []machine.Event
}

// flowKey identifies the jobs that stay in order: those of one tenant and class.
type flowKey struct {
	tenant string
	class  handler.Class
}

// jobQueue divides one goroutine among flows. The work queues bound its length, so put never blocks.
type jobQueue struct {
	mu     sync.Mutex
	flows  fair.Queue[flowKey, job]
	closed bool
	signal chan struct{}
}

func (q *jobQueue) put(key flowKey, j job) {
	q.mu.Lock()
	q.flows.Flow(key).Push(j)
	q.mu.Unlock()
	notify(q.signal)
}

// run gives turns to jobs until the queue is closed and empty. turn returns the rest of the job.
func (q *jobQueue) run(turn func(j job, began time.Time) job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		f := q.flows.Next()
		if f == nil && q.closed {
			return
		}
		if f == nil {
			q.mu.Unlock()
			<-q.signal
			q.mu.Lock()
			continue
		}
		first := *f.First()
		q.mu.Unlock()
		began := time.Now()
		rest := turn(first, began)
		took := time.Since(began)
		q.mu.Lock()
		*f.First() = rest
		if len(rest.calls)+len(rest.events) == 0 {
			f.Pop()
		}
		q.flows.Charge(f, int64(took))
	}
}

func (q *jobQueue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	notify(q.signal)
}
