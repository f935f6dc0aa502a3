package audit

import (
	"crypto/rand"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/base/loglimit"
)

// Class is a share of the queue. Records of one class cannot displace those of another.
type Class uint8

// The classes, by the permission that is needed to cause a record.
const (
	Admin     Class = iota // admin permission, or access to the node's files
	Tenant                 // any login
	Anonymous              // none
	classCount
)

const (
	// Capacity is the number of queued records per class.
	Capacity = 4096
	// anonymousPerSecond limits the rate at which callers without a login can grow the log.
	anonymousPerSecond = 100

	timeFormat = "2006-01-02T15:04:05.000Z07:00"
)

// The results that are not error codes.
const (
	OK      = "OK"
	Unknown = "UNKNOWN" // the command may or may not take effect
)

// Log is an audit log. All methods are safe for concurrent use.
type Log struct {
	out      hclog.Logger
	dropped  func()
	disabled atomic.Bool

	mu        sync.Mutex
	queue     []record
	queued    [classCount]int
	drained   chan struct{} // closed when the writer exits; nil if no writer is running
	inFlight  map[*Request]struct{}
	anonymous loglimit.Limiter
}

type record struct {
	class   Class
	message string
	fields  Fields
}

// New returns a log that writes to out, and calls dropped for each lost record.
func New(out hclog.Logger, dropped func()) *Log {
	return &Log{
		out:       out,
		dropped:   dropped,
		inFlight:  make(map[*Request]struct{}),
		anonymous: loglimit.Limiter{Window: time.Second, Lines: anonymousPerSecond},
	}
}

// NewLogger returns the logger coordd.audit, which calls failed after each failed write.
func NewLogger(out io.Writer, json bool, failed func()) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name:       "coordd.audit",
		Level:      hclog.Info,
		Output:     checkedWriter{out, failed},
		JSONFormat: json,
		TimeFormat: timeFormat,
	})
}

// checkedWriter reports the write errors that hclog ignores.
type checkedWriter struct {
	out    io.Writer
	failed func()
}

func (w checkedWriter) Write(line []byte) (int, error) {
	n, err := w.out.Write(line)
	if err != nil {
		w.failed()
	}
	return n, err
}

// SetDisabled sets whether the log ignores new records.
func (l *Log) SetDisabled(disabled bool) { l.disabled.Store(disabled) }

// Record queues a record, or drops the record if its class is over a limit.
func (l *Log) Record(class Class, message string, fields Fields) {
	if l.disabled.Load() {
		return
	}
	now := time.Now()
	// The logger's own timestamp is late if the output was blocked.
	fields = slices.Concat(fields, Fields{"time", now.UTC().Format(timeFormat)})
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queued[class] >= Capacity || class == Anonymous && !l.anonymous.Allow(now) {
		l.dropped()
		return
	}
	l.queued[class]++
	l.queue = append(l.queue, record{class, message, fields})
	if l.drained == nil {
		l.drained = make(chan struct{})
		go l.write()
	}
}

// write writes records until the queue is empty.
func (l *Log) write() {
	for r, ok := l.next(); ok; r, ok = l.next() {
		// The logger of an embedding program may have a higher level than Info.
		if level := max(hclog.Info, l.out.GetLevel()); level != hclog.Off {
			l.out.Log(level, r.message, r.fields...)
		}
	}
}

// next dequeues a record. If next returns false, the writer must exit.
func (l *Log) next() (record, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		l.queue = nil
		close(l.drained)
		l.drained = nil
		return record{}, false
	}
	r := l.queue[0]
	l.queue[0] = record{}
	l.queue = l.queue[1:]
	l.queued[r.class]--
	return r, true
}

// Close completes the requests in flight as Unknown, and waits up to timeout for the queue to drain.
func (l *Log) Close(timeout time.Duration) {
	l.mu.Lock()
	inFlight := maps.Clone(l.inFlight)
	l.mu.Unlock()
	for r := range inFlight {
		r.Complete(Unknown, 0)
	}
	l.mu.Lock()
	drained := l.drained
	l.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(timeout):
	}
}

// Request is a command that has a "requested" record.
type Request struct {
	log    *Log
	class  Class
	fields Fields
}

// Begin records a command before its execution. The caller must call Complete.
func (l *Log) Begin(class Class, fields Fields) *Request {
	r := &Request{log: l, class: class, fields: slices.Concat(Fields{"request_id", rand.Text()}, fields)}
	l.Record(class, "requested", r.fields)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight[r] = struct{}{}
	return r
}

// Complete records the result, and the log index or 0. Later calls have no effect.
func (r *Request) Complete(result string, index uint64) {
	l := r.log
	l.mu.Lock()
	_, first := l.inFlight[r]
	delete(l.inFlight, r)
	l.mu.Unlock()
	if first {
		l.Record(r.class, "completed", append(r.fields, "result", result, "index", index))
	}
}
