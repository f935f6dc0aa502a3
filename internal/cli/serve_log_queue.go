package cli

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon"
)

const (
	// queuedLines is the number of log lines buffered for a slow reader. Further lines are dropped.
	queuedLines = 4096
	// flushLimit is the timeout for flushing the log queue at shutdown.
	flushLimit = time.Second
)

// logQueue decouples a node from its log reader. A blocked pipe (a hung log driver, a paused `|
// less`) stalls only the queue's goroutine; without the queue, the node would stall and miss
// elections. Each Write is one line.
type logQueue struct {
	out   io.Writer
	lines chan []byte
	ended chan struct{}

	mu     sync.Mutex
	lost   int
	closed bool
}

func newLogQueue(out io.Writer, json bool) *logQueue {
	q := &logQueue{out: &serialWriter{out: out}, lines: make(chan []byte, queuedLines), ended: make(chan struct{})}
	go q.run(json)
	return q
}

// serialWriter lets the queue and the audit log share an output.
type serialWriter struct {
	mu  sync.Mutex
	out io.Writer
}

func (w *serialWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(line)
}

var _ daemon.QueuedWriter = (*logQueue)(nil)

// Unqueued returns a writer that blocks instead of dropping lines.
func (q *logQueue) Unqueued() io.Writer { return q.out }

// Write queues a line, or drops it if the queue is full. It never blocks or fails.
func (q *logQueue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return len(line), nil
	}
	select {
	case q.lines <- append([]byte(nil), line...):
	default:
		q.lost++
	}
	return len(line), nil
}

func (q *logQueue) run(json bool) {
	defer close(q.ended)
	for line := range q.lines {
		_, _ = q.out.Write(line) // a failed log write cannot be reported
		if n := q.drainLost(); n > 0 {
			q.reportLost(n, json)
		}
	}
}

// reportLost writes the number of dropped lines. A text line would stop a reader of JSON records.
func (q *logQueue) reportLost(n int, json bool) {
	message := fmt.Sprintf("dropped %d log lines: the log reader is too slow", n)
	if json {
		hclog.New(&hclog.LoggerOptions{Name: "coordd", Output: q.out, JSONFormat: true}).Warn(message)
		return
	}
	_, _ = fmt.Fprintln(q.out, message)
}

// drainLost returns and resets the number of dropped lines. It returns 0 while the queue is not
// empty.
func (q *logQueue) drainLost() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) > 0 {
		return 0
	}
	n := q.lost
	q.lost = 0
	return n
}

// Close flushes the queue, waiting at most flushLimit. Later lines are dropped.
func (q *logQueue) Close() {
	q.mu.Lock()
	if !q.closed {
		q.closed = true
		close(q.lines)
	}
	q.mu.Unlock()
	select {
	case <-q.ended:
	case <-time.After(flushLimit):
	}
}
