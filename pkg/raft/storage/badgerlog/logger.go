package badgerlog

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
)

// badgerLogger forwards Badger's log messages and fails the log if a message indicates possible
// data loss (see harmlessMessages). Badger only logs many such errors: it retries a failed memtable flush
// forever, ignores a failed value log sync, and can skip a table with a bad checksum.
type badgerLogger struct {
	log    hclog.Logger
	failed atomic.Pointer[func(error)]  // failure callback; may be nil
	fields atomic.Pointer[badgerFields] // of the open database; may be nil
}

func (l *badgerLogger) onError(f func(error)) { l.failed.Store(&f) }

// Errorf also ends Badger's flush goroutine after a failure. The endless retries would otherwise
// repeat a failed sync, and block DB.Close or a failing badger.Open.
func (l *badgerLogger) Errorf(format string, args ...any) {
	l.emit(l.log.Error, format, args)
	if format != flushFailed {
		return
	}
	if fields := l.fields.Load(); fields != nil { // otherwise Open fails before the first write
		fields.skipFlushes()
	}
	runtime.Goexit()
}

func (l *badgerLogger) Warningf(format string, args ...any) { l.emit(l.log.Warn, format, args) }

func (l *badgerLogger) emit(log func(string, ...any), format string, args []any) {
	text := "badger: " + line(format, args)
	if format == flushFailed { // Badger's text announces a retry
		text = line("failed to flush Badger's memtable: %v", args)
	}
	log(text)
	if !slices.Contains(harmlessMessages, format) {
		l.report(errors.New(text))
	}
}

// report passes err to the failure callback.
func (l *badgerLogger) report(err error) {
	if f := l.failed.Load(); f != nil {
		(*f)(err)
	}
}

func (l *badgerLogger) Infof(format string, args ...any) {
	if l.log.IsDebug() {
		l.log.Debug("badger: " + line(format, args))
	}
}

func (l *badgerLogger) Debugf(format string, args ...any) {
	if l.log.IsTrace() {
		l.log.Trace("badger: " + line(format, args))
	}
}

func line(format string, args []any) string {
	return strings.ReplaceAll(strings.TrimSpace(fmt.Sprintf(format, args...)), "\n", "; ")
}

// inOneLine removes the line breaks from an error of Badger.
func inOneLine(err error) error {
	if err == nil {
		return nil
	}
	return oneLineError{err}
}

type oneLineError struct{ err error }

func (e oneLineError) Error() string { return line("%v", []any{e.err}) }
func (e oneLineError) Unwrap() error { return e.err }
