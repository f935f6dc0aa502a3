package badgerlog

import (
	"sync"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// queueBytes is how much the journal may be ahead of Badger. Then an Append waits, and who watches the disk sees it stall.
const queueBytes = 4 << 20

// part is one step of the log that Badger lacks.
type part struct {
	record  ledger.Record // of the log behind it
	after   uint64        // the entries stand behind this index; what stood there is cut
	install bool          // nothing of the log before it stays
	values  [][]byte      // of the entries
	bytes   int           // of them, as Badger counts
	inWAL   bool          // it is a write of the journal, too
}

// queue is the end of the log that the journal has made durable and Badger does not have yet. It is what readers see of that
// end, and it owns its bytes: whoever has read some of them may keep them.
type queue struct {
	filled chan struct{} // holds one: there is something in it
	urgent chan struct{} // holds one: somebody waits for room, or there is enough for a transaction

	mu            sync.Mutex
	moved         sync.Cond // something was drained, or it ends
	parts         []part
	bytes         int
	ring          ledger.Ring
	drained       uint64
	added         uint64
	short         error // why nothing is drained at the moment: the disk is full
	waitsCanceled bool  // nobody waits for room on the disk any more
	ended         error // nothing is drained any more

	tail
}

// tail is the log as readers see it. From the index from on, only values counts: what Badger has there is older, and
// looks as valid.
type tail struct {
	record ledger.Record
	from   uint64
	values [][]byte
	// generation is raised whenever something of the log goes, at either end: what was seen of Badger before may not fit.
	generation uint64
}

func newQueue(r ledger.Record, g ledger.Ring) *queue {
	q := &queue{filled: make(chan struct{}, 1), urgent: make(chan struct{}, 1), ring: g, tail: tail{record: r, from: r.End.Last + 1}}
	q.moved.L = &q.mu
	return q
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // it will see this one, too
	}
}

// view returns the log as it is. Its values never change.
func (q *queue) view() tail {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tail
	return t
}

// reserve waits until there is room for a write of n bytes in the journal, and for what it holds in memory. ErrNoSpace: that
// waits for room on the disk, and waitForSpace is false.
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
		signal(q.urgent)
		q.moved.Wait()
	}
}

// add takes a part that is durable in the journal at s, or, with the zero span, one that is nowhere yet. enough is what a
// transaction takes.
func (q *queue) add(p part, s ledger.Span, enough int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.inWAL {
		q.ring.Take(s)
	}
	q.parts = append(q.parts, p)
	q.bytes += p.bytes
	q.added++
	q.follow(&p)
	if signal(q.filled); q.bytes >= enough {
		signal(q.urgent)
	}
}

// follow changes what readers see.
func (q *queue) follow(p *part) {
	t := &q.tail
	if p.install || p.after < t.record.End.Last || p.record.Base != t.record.Base {
		t.generation++
	}
	t.record = p.record
	end := t.from + uint64(len(t.values)) // behind the last one
	switch {
	case p.install || p.after+1 < t.from || p.after+1 > end:
		t.from, t.values = p.after+1, nil
	case p.after+1 < end: // readers may have the old ones
		t.values = append([][]byte(nil), t.values[:p.after+1-t.from]...)
	}
	t.values = append(t.values, p.values...)
}

// next returns the parts at the front that fit into one transaction, at least one. They stay in the queue.
func (q *queue) next(l limits) []part {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := l.fit(q.parts)
	return q.parts[:n:n]
}

// done takes the first n parts out, because Badger has them.
func (q *queue) done(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	writes := 0
	for i := range q.parts[:n] {
		if q.parts[i].inWAL {
			writes++
		}
		q.bytes -= q.parts[i].bytes
	}
	q.parts = append([]part(nil), q.parts[n:]...)
	q.ring.Free(writes)
	q.drained += uint64(n)
	q.short = nil
	t := &q.tail
	from := t.record.End.Last + 1
	for i := range q.parts {
		from = min(from, q.parts[i].after+1)
	}
	if from > t.from {
		t.values = t.values[min(from-t.from, uint64(len(t.values))):]
		if t.from = from; len(t.values) == 0 {
			t.values = nil
		}
	}
	q.moved.Broadcast()
}

// full notes that nothing is drained until there is room on the disk, and lets nobody wait for it who need not.
func (q *queue) full(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.short = err
	q.moved.Broadcast()
}

// waitError says why a waiter gives up while the disk is full; nil: it waits on.
func (q *queue) waitError(waitForSpace bool) error {
	switch {
	case q.short == nil:
		return nil
	case q.waitsCanceled:
		return storage.ErrClosed
	case waitForSpace:
		return nil
	}
	return q.short
}

// cancelWaits ends all waits for disk space, including those of callers that set waitForSpace.
func (q *queue) cancelWaits() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waitsCanceled = true
	q.moved.Broadcast()
}

// flush waits until Badger has stored all parts that are queued now. With waitForSpace, flush also
// waits for disk space.
func (q *queue) flush(waitForSpace bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for all := q.added; q.drained < all; q.moved.Wait() {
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

// end lets nobody wait any more, because nothing is drained from here on.
func (q *queue) end(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended == nil {
		q.ended = err
	}
	q.moved.Broadcast()
}
