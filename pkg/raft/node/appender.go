package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// diskFullRetryInterval is the retry interval for a write that failed because the disk is full.
const diskFullRetryInterval = 200 * time.Millisecond

// errInterrupted indicates that the node stopped while an operation was waiting, for example for
// disk space.
var errInterrupted = errors.New("node stopped before the operation completed")

// written reports to the loop that a batch and all earlier batches are durable. If full is set, it
// instead reports that writes are blocked until disk space is available.
type written struct {
	seq, term, last uint64 // from the last batch; seq is 0 if the write had no batch
	probed          bool   // the write included a probe
	full            error  // the next write failed for lack of space and is being retried
}

// appender is the only writer of the log. It merges all queued batches into one durable write, and
// then sends the messages that were waiting for those batches.
type appender struct {
	log      storage.Log
	queue    *queue[pipeline.Item]
	writer   pipeline.Writer
	send     func([]raft.Message)
	report   func(written)
	fail     func(error)
	observer Observer
	now      func() time.Duration

	wrote     signal        // broadcast after each write
	committed atomic.Uint64 // commit index persisted in the log
}

// run writes until the queue is closed and drained, or until a write fails. Nothing is written
// after a failure (rule 14). ErrNoSpace does not count as a failure, because it leaves the log
// unmodified.
func (a *appender) run() {
	var spare []pipeline.Item
	for range a.queue.ready {
		items, closed := a.queue.drain(spare)
		for rest := items; len(rest) > 0; {
			n, err := a.write(rest)
			if errors.Is(err, errInterrupted) {
				return // safe because nothing was acknowledged, as in a crash before the write
			}
			if err != nil {
				a.fail(err)
			}
			if err != nil {
				return
			}
			rest = rest[n:]
		}
		clear(items)
		spare = items
		if closed {
			return
		}
	}
}

// write persists as many items as fit into one write, sends their ThenSend messages in order and
// reports the completion. It returns the number of items consumed.
func (a *appender) write(items []pipeline.Item) (count int, err error) {
	batch, count, err := a.writer.Join(items)
	if err != nil {
		return count, err
	}
	if batch.Any {
		elapsed, err := a.store(&batch.Write)
		if err != nil {
			return count, fmt.Errorf("failed to append to the log after index %d: %w", batch.Write.TruncateAfter, err)
		}
		storeMax(&a.committed, batch.Committed())
		a.wrote.broadcast()
		a.observer.Appended(elapsed.Seconds(), len(batch.Write.Entries), batch.Bytes)
	}
	if len(batch.Send) > 0 {
		a.send(batch.Send)
	}
	a.report(written{seq: batch.Seq, term: batch.Term, last: batch.Last, probed: batch.Probed})
	return count, nil
}

// store writes one batch and returns the duration of the write. If the disk is full, store retries
// until space is available. Meanwhile the node continues work that does not require the disk, and
// holds back messages that depend on the write.
func (a *appender) store(b *storage.Batch) (elapsed time.Duration, err error) {
	for waited := false; ; waited = true {
		start := a.now()
		err := a.log.Append(*b)
		if !errors.Is(err, storage.ErrNoSpace) {
			return a.now() - start, err
		}
		if !waited {
			a.report(written{full: err})
		}
		if a.endedWithin(diskFullRetryInterval) {
			return 0, errInterrupted
		}
	}
}

// endedWithin waits for up to d and reports whether the queue was closed.
func (a *appender) endedWithin(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	defer notify(a.queue.ready) // let run see items pushed during the wait
	for {
		if a.queue.isClosed() {
			return true
		}
		select {
		case <-a.queue.ready:
		case <-timer.C:
			return false
		}
	}
}

// isClosed reports whether the queue is closed.
func (q *queue[T]) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}
