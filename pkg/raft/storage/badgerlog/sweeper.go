package badgerlog

import (
	"errors"
	"fmt"
	"time"
)

// spaceRetry is the polling interval for free space on a full disk.
const spaceRetry = time.Second

var processStart = time.Now()

// clock returns the monotonic time since the process started.
func clock() time.Duration { return time.Since(processStart) }

// sweeper frees disk space in the background, after Compact, a snapshot install or a start.
// Correctness does not depend on its progress.
type sweeper struct {
	log       *Log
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
	if l.ledger.Record.Base.Last > 0 {
		s.notify()
	}
	go s.run()
	return s
}

// notify signals that a new base is durable.
func (s *sweeper) notify() { signal(s.signal) }

// end stops the sweeper and waits for it to exit.
func (s *sweeper) end() {
	close(s.stop)
	<-s.done
}

// errStopped makes the sweeper exit without reporting a failure.
var errStopped = errors.New("stopped")

func (s *sweeper) run() {
	defer close(s.done)
	ballastDue := time.After(spaceRetry)
	for {
		select {
		case <-s.stop:
			return
		case <-ballastDue:
			ballastDue = s.restoreBallast()
		case <-s.recovered:
			s.log.deleteRepairCopy()
		case <-s.signal:
			if err := s.reclaim(); err != nil {
				if !errors.Is(err, errStopped) {
					s.log.failInBackground(fmt.Errorf("failed to delete old entries: %w", err))
				}
				return
			}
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
