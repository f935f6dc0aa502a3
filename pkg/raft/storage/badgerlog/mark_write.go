package badgerlog

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// markWrite is a write of the log's mark to the hard-state file. It runs without the log's mutex,
// so that a commit waits for only one disk write. Package ledger defines the rules.
type markWrite struct {
	done chan struct{}
	err  error // valid once done is closed
}

// wait blocks until the write has ended. The caller may hold the log's mutex.
func (m *markWrite) wait() error {
	<-m.done
	return m.err
}

func (m *markWrite) ended() bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

// idle runs when a mark may be due or a mark write has ended. A late or spurious call is harmless.
func (l *Log) idle() {
	l.mu.Lock()
	l.advanceMark()
	l.mu.Unlock()
	l.measure()
}

// advanceMark writes the mark of the last batch if it is due, and otherwise sets the timer. The
// caller holds mu.
func (l *Log) advanceMark() {
	if l.marking != nil && l.marking.ended() && l.awaitMark() != nil {
		return // the writer has reported its failure
	}
	at, ok := l.ledger.MarkDue()
	if !ok || l.timer == nil || l.err() != nil {
		return
	}
	switch wait := at - l.now(); {
	case wait > 0:
		l.timer.Reset(wait)
	case l.marking == nil:
		l.beginMark()
	default:
		// Without space in the WAL, the mark follows when the write in flight ends.
		err := l.markInWAL()
		if err != nil && !errors.Is(err, storage.ErrNoSpace) && !errors.Is(err, storage.ErrClosed) {
			l.failInBackground(fmt.Errorf("failed to store log position: %w", err))
		}
	}
}

// beginMark starts a mark write, unless the hard-state file already has the mark. The caller holds
// mu, and no mark write is in flight.
func (l *Log) beginMark() {
	slot, ok := l.ledger.BeginMark()
	if !ok {
		return
	}
	m := &markWrite{done: make(chan struct{})}
	l.marking = m
	go func() {
		if m.err = l.sidecar.write(slot); m.err != nil {
			l.failInBackground(m.err)
		}
		close(m.done)
		l.idle()
	}()
}

// awaitMark waits for the mark write in flight, if any, and records its result. The caller holds mu
// throughout.
func (l *Log) awaitMark() error {
	if l.marking == nil {
		return nil
	}
	if err := l.marking.wait(); err != nil {
		return err // marking stays set, so no later write retries the failed sync
	}
	l.marking = nil
	l.ledger.EndMark()
	l.publish()
	return nil
}

// markInWAL writes an empty batch, which carries the mark of the last batch, while the hard-state
// file is busy.
func (l *Log) markInWAL() error {
	at, err := l.queue.reserve(ledger.WriteExtraBytes, false)
	if err != nil {
		return err
	}
	g := l.ledger
	end := g.Record.End
	p := g.Plan(&storage.Batch{HardState: g.Record.HardState, TruncateAfter: end.Last}, end, end)
	w := p.Write()
	if err := l.wal.write(&w, at); err != nil {
		return err
	}
	g.Journaled(&p, &w, nil)
	l.publish()
	l.queue.add(part{record: g.Record, after: end.Last, inWAL: true, deferrable: true}, at, l.limits.drain)
	return nil
}
