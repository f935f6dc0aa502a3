package badgerlog

import (
	"runtime"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"
)

// compactorRest is how long Badger must have had no transaction before its compactors pause.
const compactorRest = 5 * time.Second

// compactorPause suspends Badger's compactors, which otherwise wake 40 times per second to look for
// work. Badger has no API for that. However, DB.Flatten stops the compactors, logs a message, and
// starts them again when it ends. A pause is a call of Flatten that waits in the logger.
type compactorPause struct {
	paused chan struct{} // closed once the compactors have stopped
	resume chan struct{}
	ended  chan struct{}
}

// wait runs in the logger. It ends the goroutine of Flatten, which thus compacts nothing.
func (p *compactorPause) wait() {
	close(p.paused)
	<-p.resume
	runtime.Goexit()
}

// pauseCompactors pauses the compactors if they have no work, and no transaction has run since the
// last call. Only the sweeper calls it.
func (l *Log) pauseCompactors() {
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	rested := !l.compactorsNeeded
	l.compactorsNeeded = false
	due := func(level badger.LevelInfo) bool { return level.Score >= 1 }
	// A version of Badger without the message would really flatten, so that must be safe.
	if !rested || l.pause != nil || l.cannotPause || l.err() != nil || slices.ContainsFunc(l.db.Levels(), due) ||
		l.tableBytes() > flattenBytes || l.space.checkForCopy(l.tableBytes()) != nil {
		return
	}
	p := &compactorPause{paused: make(chan struct{}), resume: make(chan struct{}), ended: make(chan struct{})}
	l.pause = p
	l.badger.pause.Store(p)
	go func() {
		defer close(p.ended)
		if err := l.db.Flatten(1); err != nil {
			l.logger.Warn("failed to compact Badger tables", "dir", l.opt.Dir, "err", err)
		}
	}()
	select {
	case <-p.paused:
	case <-p.ended:
		l.cannotPause = true
		l.logger.Warn(limitedBadger, "effect", "the compactors use CPU while the log is idle",
			"cause", "DB.Flatten does not log the expected message", "remedy", badgerRemedy)
	}
	l.badger.pause.Store(nil)
}

// resumeCompactors must precede any change of the database.
func (l *Log) resumeCompactors() {
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	l.resumeCompactorsLocked()
}

func (l *Log) resumeCompactorsLocked() {
	l.compactorsNeeded = true
	if p := l.pause; p != nil {
		close(p.resume)
		<-p.ended
		l.pause = nil
	}
}
