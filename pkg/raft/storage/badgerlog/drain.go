package badgerlog

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

const (
	// drainDelay is the maximum time that Badger lags behind the WAL, provided that the disk keeps up.
	// Writes within this interval share one transaction.
	drainDelay = 500 * time.Millisecond
	// deferredDelay replaces drainDelay for the entries of Options.Deferrable. Even the smallest
	// transaction writes several pages.
	deferredDelay = 5 * time.Minute
)

// drainer copies WAL writes to Badger in the background. It syncs each transaction before the WAL
// blocks are reused, because a database-wide sync would cover only Badger's active memtable.
type drainer struct {
	log  *Log
	stop chan struct{}
	done chan struct{}
	buf  transaction
}

func startDrainer(l *Log) *drainer {
	d := &drainer{log: l, stop: make(chan struct{}), done: make(chan struct{})}
	go d.run()
	return d
}

func (d *drainer) run() {
	defer close(d.done)
	deferred := time.NewTicker(deferredDelay)
	defer deferred.Stop()
	for last := false; !last; {
		select {
		case <-d.stop:
			last = true
			d.log.queue.markAllDue()
		case <-d.log.queue.filled:
			last = d.wait(drainDelay)
		case <-d.log.queue.urgent:
		case <-deferred.C:
			d.log.queue.markAllDue()
		}
		for err := d.drain(); err != nil; err = d.drain() {
			if !errors.Is(err, storage.ErrNoSpace) {
				d.log.failInBackground(fmt.Errorf("failed to move entries from the WAL to Badger: %w", err))
				d.log.queue.end(d.log.err())
				return
			}
			d.log.queue.full(err)
			if last {
				return
			}
			last = d.wait(spaceRetry)
		}
	}
}

// wait blocks until the next drain is due and reports whether the drainer is stopping.
func (d *drainer) wait(wait time.Duration) (last bool) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-d.log.queue.urgent:
		return false
	case <-d.stop:
		last = true
	case <-timer.C:
	}
	d.log.queue.markAllDue()
	return last
}

// drain writes the parts that are due to Badger. It may use half of the disk reserve, because log
// compactions, which free space, also pass through the queue.
func (d *drainer) drain() error {
	q := d.log.queue
	for q.due(d.log.limits.drain) {
		parts := q.next(d.log.limits)
		if err := d.log.err(); err != nil {
			return err
		}
		if err := d.log.space.checkForShrink(); err != nil {
			return err
		}
		d.buf.fill(parts)
		if err := d.log.commit(&d.buf); err != nil {
			return err
		}
		q.done(len(parts))
	}
	return nil
}

// end drains the remaining parts, stops the drainer and reports whether the queue is empty. After a
// failure it drains nothing and reports false.
func (d *drainer) end() bool {
	close(d.stop)
	<-d.done
	d.log.queue.end(storage.ErrClosed)
	return d.log.err() == nil && len(d.log.queue.next(d.log.limits)) == 0
}

// transaction holds reusable buffers for a Badger transaction. Badger references the keys only
// until the commit.
type transaction struct {
	keys, record []byte
	entries      []badger.Entry
}

// fill populates the transaction with the combined result of parts.
func (t *transaction) fill(parts []part) {
	first, values := combine(parts)
	t.set(first, values, &parts[len(parts)-1].record)
}

// combine returns the entries that parts write, from index first. It omits the entries that a later
// part truncates.
func combine(parts []part) (first uint64, values [][]byte) {
	for i := range parts {
		p := &parts[i]
		at := p.after + 1
		if i == 0 || p.install || at < first || at > first+uint64(len(values)) {
			first, values = at, values[:0]
		}
		values = append(values[:at-first], p.values...)
	}
	return first, values
}

// set populates the transaction with the record and the entry values, starting at index first.
func (t *transaction) set(first uint64, values [][]byte, r *ledger.Record) {
	t.keys = t.keys[:0]
	t.entries = t.entries[:0]
	for i, value := range values {
		t.keys = ledger.AppendEntryKey(t.keys, first+uint64(i))
		t.entries = append(t.entries, badger.Entry{Value: value})
	}
	for i := range t.entries {
		t.entries[i].Key = t.keys[i*ledger.EntryKeyBytes : (i+1)*ledger.EntryKeyBytes]
	}
	t.record = ledger.AppendRecord(t.record[:0], r)
	t.entries = append(t.entries, badger.Entry{Key: ledger.RecordKey, Value: t.record})
}

// commit makes a transaction durable, after which the WAL may drop its contents.
func (l *Log) commit(t *transaction) error {
	l.dbMu.RLock()
	defer l.dbMu.RUnlock()
	defer clear(t.entries) // let the values be garbage collected
	l.adviseReadahead(t.entries)
	rest := t.entries
	if slices.ContainsFunc(rest, func(e badger.Entry) bool { return inValueLog(e.Value) }) {
		// The pointers become durable before their values. The record therefore follows separately:
		// without it, Open replays the entries from the WAL.
		record := len(rest) - 1
		if err := l.update(rest[:record]); err != nil {
			return err
		}
		if err := l.syncValues(); err != nil {
			return err
		}
		rest = rest[record:]
	}
	return l.update(rest)
}

// update persists entries in one Badger transaction, unless the log has failed.
func (l *Log) update(entries []badger.Entry) error {
	if err := l.err(); err != nil {
		return err
	}
	txn := l.db.NewTransaction(true)
	defer txn.Discard()
	for i := range entries {
		if err := txn.SetEntry(&entries[i]); err != nil {
			return fmt.Errorf("failed to add entry to transaction: %w", err)
		}
	}
	if err := l.commitTxn(txn); err != nil {
		return fmt.Errorf("failed to commit transaction: %w", err)
	}
	return l.syncBadgerDir()
}

// commitTxn commits txn, unless the log has failed.
func (l *Log) commitTxn(txn *badger.Txn) error {
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	if err := l.err(); err != nil {
		return err
	}
	err := inOneLine(txn.Commit())
	if err != nil { // Badger may log the error only after Commit has returned
		l.badger.report(fmt.Errorf("failed to commit Badger transaction: %w", err))
	}
	return err
}

// syncBadgerDir persists the names of new memtable and value log files, which Badger does not sync
// (docs/internals/decisions.md, decision 0010).
func (l *Log) syncBadgerDir() error {
	if err := l.opt.syncDir(l.dbDir); err != nil {
		err = fmt.Errorf("failed to sync Badger's directory: %w", err)
		l.badger.report(err) // before the sweeper can flush
		return err
	}
	return nil
}
