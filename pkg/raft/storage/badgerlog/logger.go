package badgerlog

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
)

// badgerLogger passes on what Badger says, and takes for a failure what means that data may be lost (losesData): much of that
// Badger only logs. A memtable that can't be flushed is tried again for ever, a failed sync of the value log is forgotten, a
// table with a wrong checksum can be left out, and a compaction that failed runs again at once, and with it a sync of the
// MANIFEST that has failed.
type badgerLogger struct {
	log       hclog.Logger
	failed    atomic.Pointer[func(error)] // nil: at the moment nobody cares (while closing)
	abandoned atomic.Bool                 // Badger was left open after a failure: what it says is of no use
}

func (l *badgerLogger) onError(f func(error)) {
	if f == nil {
		l.failed.Store(nil)
		return
	}
	l.failed.Store(&f)
}

func (l *badgerLogger) Errorf(format string, args ...any)   { l.emit(l.log.Error, format, args) }
func (l *badgerLogger) Warningf(format string, args ...any) { l.emit(l.log.Warn, format, args) }

func (l *badgerLogger) emit(log func(string, ...any), format string, args []any) {
	if l.abandoned.Load() {
		return
	}
	text := "badger: " + line(format, args)
	log(text)
	if f := l.failed.Load(); f != nil && losesData(format, args) {
		(*f)(errors.New(text))
	}
}

func (l *badgerLogger) Infof(format string, args ...any) {
	if l.log.IsDebug() && !l.abandoned.Load() {
		l.log.Debug("badger: " + line(format, args))
	}
}

func (l *badgerLogger) Debugf(format string, args ...any) {
	if l.log.IsTrace() && !l.abandoned.Load() {
		l.log.Trace("badger: " + line(format, args))
	}
}

func line(format string, args []any) string {
	return strings.TrimSpace(fmt.Sprintf(format, args...))
}
