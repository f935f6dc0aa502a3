package badgerlog

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// sweepKeys is the number of keys deleted per transaction. The drainer waits for at most one
	// transaction.
	sweepKeys = 3000
	// flattenIdle is how long the log must be idle before the sweeper compacts Badger's tables.
	flattenIdle = 2 * time.Second
	// flattenKeys is the number of deleted keys required to trigger a table compaction.
	flattenKeys = 50_000
	// flattenBytes is the maximum database size for flattening. Badger suspends other compactions
	// while flattening, so in a larger database new batches would fill level 0 and stall until
	// flattening completed.
	flattenBytes = 128 << 20
	// spaceRetry is the polling interval for free space on a full disk.
	spaceRetry = time.Second
)

var processStart = time.Now()

// clock returns the monotonic time since the process started.
func clock() time.Duration { return time.Since(processStart) }

// sweeper deletes the keys up to the log's base in the background. Such keys remain after Compact,
// a snapshot install, or a sweep that was interrupted by a crash. The base never moves backward, so
// the keys are never accessed again. The sweeper therefore runs without locking, and can resume
// after a crash at any point.
//
// Deletions write tombstones, which fill tables just as entries do. The sweeper pauses whenever one
// more table would make Badger stall all writes, including batches. It is not throttled otherwise,
// because the directory grows if the sweeper is slower than the appender
// (docs/internals/decisions.md, decision 0003).
type sweeper struct {
	log       *Log
	base      atomic.Uint64 // highest index to delete
	signal    chan struct{} // capacity 1
	recovered chan struct{} // capacity 1; signals the end of a recovery
	stop      chan struct{}
	done      chan struct{}
}

func startSweeper(l *Log) *sweeper {
	s := &sweeper{
		log:       l,
		signal:    make(chan struct{}, 1),
		recovered: make(chan struct{}, 1),
		stop:      make(chan struct{}),
		done:      make(chan struct{}),
	}
	if base := l.ledger.Record.Base.Last; base > 0 {
		s.notify(base)
	}
	go s.run()
	return s
}

// notify signals that a new base is durable.
func (s *sweeper) notify(base uint64) {
	for old := s.base.Load(); base > old && !s.base.CompareAndSwap(old, base); old = s.base.Load() {
	}
	signal(s.signal)
}

// end stops the sweeper and waits for it to exit.
func (s *sweeper) end() {
	close(s.stop)
	<-s.done
}

// errStopped makes the sweeper exit without reporting a failure.
var errStopped = errors.New("stopped")

func (s *sweeper) run() {
	defer close(s.done)
	defer s.log.resumeCompactors()
	rest := time.NewTicker(s.log.opt.compactorRest)
	defer rest.Stop()
	var next uint64 // all keys below this index are deleted
	removed := 0    // keys deleted since the last flatten
	ballastDue := time.After(spaceRetry)
	for {
		select {
		case <-s.stop:
			return
		case <-ballastDue:
			ballastDue = s.restoreBallast()
			continue
		case <-rest.C:
			s.log.pauseCompactors()
			continue
		case <-s.recovered:
			s.log.deleteRepairCopy()
			continue
		case <-s.signal:
		case <-s.idle(removed):
			if s.busyFor() > 0 {
				continue
			}
			s.flatten()
			removed = 0
			continue
		}
		n, err := s.sweep(&next)
		removed += n
		if err != nil {
			if !errors.Is(err, errStopped) {
				s.log.failInBackground(fmt.Errorf("failed to delete old entries: %w", err))
			}
			return
		}
	}
}

// restoreBallast recreates a ballast file that Open deleted, so that the node can start on the next
// full disk too. It returns a channel that fires when the next attempt is due, or nil.
func (s *sweeper) restoreBallast() <-chan time.Time {
	l := s.log
	retry, err := l.space.keepBallast(l.opt.BallastBytes, l.logger.Warn)
	if err != nil {
		l.logger.Warn("failed to create ballast file", "err", err)
	}
	if !retry {
		return nil
	}
	return time.After(spaceRetry)
}

// flatten compacts Badger's tables to reclaim tombstones and deleted entries. Badger writes the new
// tables before it deletes the old ones, so flatten requires space for a copy of all tables.
func (s *sweeper) flatten() {
	size := s.log.tableBytes()
	if size > flattenBytes || s.log.err() != nil {
		return
	}
	err := s.log.space.checkForCopy(size)
	if err == nil {
		s.log.resumeCompactors()
		err = s.log.db.Flatten(1)
	}
	if err != nil {
		s.log.logger.Warn("failed to compact Badger tables", "dir", s.log.opt.Dir, "err", err)
	}
}

// busyFor returns the minimum time until the log counts as idle.
func (s *sweeper) busyFor() time.Duration {
	return flattenIdle - (clock() - time.Duration(s.log.appended.Load()))
}

// idle returns a channel that fires when the log may be idle, or nil if too few keys were deleted
// to justify a flatten.
func (s *sweeper) idle(removed int) <-chan time.Time {
	if removed < flattenKeys {
		return nil
	}
	return time.After(max(s.busyFor(), time.Millisecond))
}

// sweep deletes the obsolete value log files, and then all keys up to the base in small
// transactions.
func (s *sweeper) sweep(next *uint64) (removed int, err error) {
	l := s.log
	for reclaimed := uint64(0); ; {
		base := s.base.Load()
		if base > reclaimed {
			if err := s.reclaim(base); err != nil {
				return removed, err
			}
			reclaimed = base
		}
		if err := s.mayWrite(); err != nil {
			return removed, err
		}
		n, after, err := l.sweepBatch(*next, base, min(sweepKeys, l.limits.entries/2))
		if err != nil {
			return removed, err
		}
		removed += n
		*next = after
		if n == 0 {
			*next = base + 1
			return removed, nil
		}
	}
}

// mayWrite blocks until there is enough disk space and Badger is not close to a write stall.
func (s *sweeper) mayWrite() error {
	for {
		if err := s.log.err(); err != nil {
			return errStopped // the failure has already been reported
		}
		wait := time.Duration(0)
		opt := s.log.db.Opts()
		tables := s.log.db.Levels()[0].NumTables
		if tables >= opt.NumLevelZeroTablesStall-1 {
			wait = 2 * time.Millisecond
		}
		var copied int64
		if opt.NumLevelZeroTables > levelZeroTables && tables >= opt.NumLevelZeroTables-1 {
			copied = s.log.tableBytes() // the next table starts the compaction that withoutMerges deferred
		}
		if err := s.log.space.checkForCopy(copied); err != nil {
			wait = spaceRetry
		}
		if wait == 0 {
			return nil
		}
		if err := s.sleep(wait); err != nil {
			return err
		}
	}
}

func (s *sweeper) sleep(d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-s.stop:
		return errStopped
	case <-timer.C:
		return nil
	}
}
