package badgerlog

import (
	"slices"
	"sync"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// queueBytes limits how far the WAL may be ahead of Badger. At the limit Append blocks, which the
// caller observes as a disk stall. Doubling the queue and the transactions gains up to 10 %, but
// the queue would then need all of the disk reserve that the drainer may use.
const queueBytes = 4 << 20

// part is a log update that has not been written to Badger yet.
type part struct {
	record  ledger.Record // state of the log after this part
	after   uint64        // the entries follow this index and replace any later entries
	install bool          // the part replaces the whole log
	values  [][]byte      // encoded entries
	bytes   int           // size of values as calculated by Badger
	inWAL   bool          // set if the part was written to the WAL
	blocks  int64         // bytes that the part occupies in the WAL; set by the queue

	deferrable bool // see Options.Deferrable
}

// queue holds the tail of the log that is durable in the WAL but not yet in Badger, and serves
// reads of that tail. The queue owns its bytes and never modifies them, so readers may retain them.
type queue struct {
	filled chan struct{} // capacity 1; signaled when a part is added that is not deferrable
	urgent chan struct{} // capacity 1; signaled when a caller is blocked or a transaction is full

	mu            sync.Mutex
	stateChanged  sync.Cond // broadcast when the drain state changes
	parts         []part
	bytes         int
	blocks        int64
	ring          ledger.Ring
	drained       uint64
	added         uint64
	flushTarget   uint64 // number of parts to drain even if they do not fill a transaction
	spaceErr      error  // set while a full disk blocks draining
	waitsCanceled bool   // set once waiting for disk space has been canceled
	ended         error  // set when draining has stopped permanently

	tail
}

// tail is the readers' view of the log. Entries at or above index from must be read from values,
// because Badger may hold stale entries at those indexes that appear valid.
type tail struct {
	record ledger.Record
	from   uint64
	values [][]byte
	// generation is incremented whenever entries are removed from either end of the log, which may
	// invalidate earlier views of Badger.
	generation uint64
}

func newQueue(r ledger.Record, g ledger.Ring) *queue {
	q := &queue{
		filled: make(chan struct{}, 1),
		urgent: make(chan struct{}, 1),
		ring:   g,
		tail:   tail{record: r, from: r.End.Last + 1},
	}
	q.stateChanged.L = &q.mu
	return q
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a signal is already pending
	}
}

// view returns the current tail. Its values are immutable.
func (q *queue) view() tail {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tail
	return t
}

// reserve blocks until both the WAL and the queue have space for a write of n bytes. If draining is
// blocked by a full disk and waitForSpace is false, it returns ErrNoSpace.
func (q *queue) reserve(n int, waitForSpace bool) (ledger.Span, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		if q.ended != nil {
			return ledger.Span{}, q.ended
		}
		if s, ok := q.ring.Place(n); ok && (q.bytes < queueBytes || len(q.parts) == 0) {
			return s, nil
		}
		if err := q.waitError(waitForSpace); err != nil {
			return ledger.Span{}, err
		}
		q.flushTarget = q.added
		signal(q.urgent)
		q.stateChanged.Wait()
	}
}

// add queues a part that has been persisted in the WAL at span s. A part that bypasses the WAL has
// a zero span. enough is the size of a full transaction.
func (q *queue) add(p part, s ledger.Span, enough int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.inWAL {
		q.ring.Take(s)
	}
	p.blocks = s.To - s.From
	q.blocks += p.blocks
	q.parts = append(q.parts, p)
	q.bytes += p.bytes
	q.added++
	q.updateView(&p)
	if !p.deferrable {
		signal(q.filled)
	}
	if q.isDue(enough) {
		signal(q.urgent)
	}
}

// isDue reports whether a transaction must start now. Each transaction costs several syncs that
// delay the WAL's writes, so the parts wait until they fill one, or half of the WAL.
func (q *queue) isDue(enough int) bool {
	return q.drained < q.flushTarget || q.bytes >= enough || q.blocks >= q.ring.Size/2
}

// due is like isDue, for the drainer. It signals filled if it leaves parts that are not deferrable.
func (q *queue) due(enough int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	due := q.isDue(enough)
	if !due && slices.ContainsFunc(q.parts, func(p part) bool { return !p.deferrable }) {
		signal(q.filled)
	}
	return due
}

// markAllDue makes all currently queued parts due.
func (q *queue) markAllDue() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flushTarget = q.added
}

// updateView applies a part to the readers' view.
func (q *queue) updateView(p *part) {
	t := &q.tail
	if p.install || p.after < t.record.End.Last || p.record.Base != t.record.Base {
		t.generation++
	}
	t.record = p.record
	end := t.from + uint64(len(t.values)) // index after the last value
	switch {
	case p.install || p.after+1 < t.from || p.after+1 > end:
		t.from = p.after + 1
		t.values = nil
	case p.after+1 < end: // copy, because readers may hold the old slice
		t.values = append([][]byte(nil), t.values[:p.after+1-t.from]...)
	}
	t.values = append(t.values, p.values...)
}

// next returns as many parts from the head of the queue as fit in one transaction, and at least one
// unless the queue is empty. The parts stay in the queue.
func (q *queue) next(l limits) []part {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := l.fit(q.parts)
	return q.parts[:n:n]
}

// done removes the first n parts after Badger has stored them.
func (q *queue) done(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	writes := 0
	for i := range q.parts[:n] {
		if q.parts[i].inWAL {
			writes++
		}
		q.bytes -= q.parts[i].bytes
		q.blocks -= q.parts[i].blocks
	}
	q.parts = append([]part(nil), q.parts[n:]...)
	q.ring.Free(writes)
	q.drained += uint64(n)
	q.spaceErr = nil
	t := &q.tail
	from := t.record.End.Last + 1
	for i := range q.parts {
		from = min(from, q.parts[i].after+1)
	}
	if from > t.from {
		t.values = t.values[min(from-t.from, uint64(len(t.values))):]
		t.from = from
		if len(t.values) == 0 {
			t.values = nil
		}
	}
	q.stateChanged.Broadcast()
}

// full records that a full disk blocks draining, and wakes the waiters so that they can fail.
func (q *queue) full(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.spaceErr = err
	q.stateChanged.Broadcast()
}

// waitError returns the error that aborts a wait while the disk is full, or nil to keep waiting.
func (q *queue) waitError(waitForSpace bool) error {
	switch {
	case q.spaceErr == nil:
		return nil
	case q.waitsCanceled:
		return storage.ErrClosed
	case waitForSpace:
		return nil
	}
	return q.spaceErr
}

// cancelWaits cancels all operations that are waiting for disk space, even if the caller set
// waitForSpace.
func (q *queue) cancelWaits() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waitsCanceled = true
	q.stateChanged.Broadcast()
}

// flush waits until Badger has stored all currently queued parts. If waitForSpace is set, flush
// also waits for disk space.
func (q *queue) flush(waitForSpace bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flushTarget = q.added
	for all := q.added; q.drained < all; q.stateChanged.Wait() {
		if q.ended != nil {
			return q.ended
		}
		if err := q.waitError(waitForSpace); err != nil {
			return err
		}
		signal(q.urgent)
	}
	return nil
}

// end records that draining has stopped permanently and fails all waiters.
func (q *queue) end(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended == nil {
		q.ended = err
	}
	q.stateChanged.Broadcast()
}
