package missed

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/schedule"
)

const (
	// maxCountedRuns bounds the work for one span. Earlier runs are estimated from their average
	// interval, which is exact for a regular schedule.
	maxCountedRuns = 100
	// maxPendingSpans bounds the work of one call of Counter.Total.
	maxPendingSpans = 256
)

// Runs returns the latest runs of the spans, newest first, and the number of all their runs.
func Runs(spans []machine.RunSpan) (latest []machine.ScheduledRun, count uint64) {
	for _, span := range spans {
		runs, n := runsOf(span)
		latest = append(latest, runs...)
		count += n
	}
	slices.SortStableFunc(latest, func(a, b machine.ScheduledRun) int { return cmp.Compare(b.Time, a.Time) })
	return latest[:min(len(latest), machine.MaxJobAttempts)], count
}

func runsOf(span machine.RunSpan) (latest []machine.ScheduledRun, count uint64) {
	if span.IsEmpty() {
		return nil, 0
	}
	s := scheduleOf(span)
	if s == nil {
		count = regularCount(span)
		for i := range min(count, machine.MaxJobAttempts) {
			run := span.First
			run.Time += int64(count-1-i) * run.Length
			latest = append(latest, run)
		}
		return latest, count
	}
	var last int64 // the end of the latest run
	at := span.End
	for ; at > span.First.Time && count < maxCountedRuns; count++ {
		due, end := s.Previous(time.Unix(0, at))
		at = due.UnixNano()
		last = max(last, end.UnixNano())
		if count < machine.MaxJobAttempts {
			latest = append(latest, machine.ScheduledRun{Time: at, Length: int64(end.Sub(due)), Cron: true})
		}
	}
	interval := (last - at) / int64(count)
	return latest, count + uint64((max(at-span.First.Time, 0)+interval/2)/interval)
}

// scheduleOf returns nil if the span has no expression, or one that contradicts the span's keys.
func scheduleOf(span machine.RunSpan) *schedule.Schedule {
	if span.Cron == "" {
		return nil
	}
	s, err := schedule.Parse(span.Cron, span.Zone)
	if err != nil { // the expression is the caller's metadata, which nothing has validated
		return nil
	}
	if due, _ := s.Previous(time.Unix(0, span.First.Time+1)); due.UnixNano() != span.First.Time {
		return nil
	}
	return s
}

func regularCount(span machine.RunSpan) uint64 {
	return uint64((span.End-span.First.Time-1)/span.First.Length + 1)
}

// Next implements [machine.NextRun].
func Next(cron, zone string, after int64) (int64, bool) {
	s, err := schedule.Parse(cron, zone)
	if err != nil {
		return 0, false
	}
	return s.Next(time.Unix(0, after)).UnixNano(), true
}

// Counter counts missed runs. It defers the evaluation of expressions to Total, so that Add does not
// delay the applier. Its methods are safe for concurrent use.
type Counter struct {
	mu      sync.Mutex
	pending []machine.RunSpan
	total   uint64
}

// Add counts the runs of the spans. While too many spans are pending, Add assumes regular schedules.
func (c *Counter) Add(spans []machine.RunSpan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, span := range spans {
		if span.Cron != "" && len(c.pending) < maxPendingSpans {
			c.pending = append(c.pending, span)
		} else {
			c.total += regularCount(span)
		}
	}
}

// Total returns the number of runs that were added.
func (c *Counter) Total() uint64 {
	c.mu.Lock()
	pending := c.pending
	c.pending = nil
	c.mu.Unlock()

	_, count := Runs(pending)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.total += count
	return c.total
}
