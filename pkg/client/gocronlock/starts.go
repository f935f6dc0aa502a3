package gocronlock

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
)

const (
	// timerSlack allows for a timer that fires early by the wall clock. coordd tolerates this much
	// for every schedule.
	timerSlack = 100 * time.Millisecond
	// dispatchLimit is how long the start of a timer is expected if gocron has no queue for it.
	dispatchLimit = time.Second
	// maxTimers exceeds the capacity of gocron's queues.
	maxTimers = 1024
)

var errAttempted = errors.New("this scheduler has already attempted the run")

// pendingRun identifies the run that a scheduler is waiting to execute.
type pendingRun struct {
	started   time.Time
	nextDue   time.Time // when a later run supersedes this one
	periodKey string    // for an interval job, once resolved
	manual    bool      // from RunNow or WithStartImmediately, so the start may retry a failed run
}

func (p *pendingRun) superseded() bool { return !time.Now().Before(p.nextDue) }

// startLog follows the starts of one job in one scheduler. gocron does not tell a locker why or for
// which time it starts a job, and a start can wait in gocron's queue for many runs.
//
// The log therefore expects one start for each timer and each resumed standby. Every other start
// comes from RunNow. The log stops expecting a start that gocron may have discarded, because a
// RunNow would be rejected in its place.
type startLog struct {
	timetable timetable

	mu        sync.Mutex
	due       time.Time // the latest scheduled time since the job was added, or zero
	nextDue   time.Time
	expected  []time.Time // in ascending order: a timer's time, or zero for a standby
	lastTimer time.Time
	stopped   <-chan struct{} // closed when the scheduler stops, which can discard its queue
	failed    time.Time       // scheduled time of the latest attempt, unless that attempt succeeded
}

func newStartLog(table timetable) *startLog {
	return &startLog{timetable: table, nextDue: table.next(time.Now())}
}

// recordTimers expects a start for each timer that has fired. NextRuns includes these timers until
// Lock returns. Unlike the timetable, it omits the times at which the scheduler was stopped or paused.
func (l *locker) recordTimers(ctx context.Context, queue startQueue) {
	job := l.added.Load()
	horizon := time.Now().Add(timerSlack)
	for count := 1; job != nil && ctx.Err() == nil && count <= maxTimers; count *= 4 {
		times, _ := (*job).NextRuns(count) // on failure, a scheduled start passes for RunNow
		for _, at := range times {
			if at.After(horizon) {
				return
			}
			l.starts.expectTimer(at)
		}
		if queue.mode == noQueue || len(times) < count {
			return
		}
	}
}

// forgetIfRestarted stops expecting the starts from before a restart of the scheduler.
func (s *startLog) forgetIfRestarted(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.stopped:
		s.expected = nil
	default:
	}
	s.stopped = ctx.Done()
}

func (s *startLog) expectTimer(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.After(s.lastTimer) {
		s.lastTimer = at
		s.expected = append(s.expected, at)
	}
}

func (s *startLog) expectResume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expected = slices.Insert(s.expected, 0, time.Time{})
}

// forgetDiscarded stops expecting the starts until the given time that cannot be in the queue.
func (s *startLog) forgetDiscarded(until time.Time, queue startQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.expected) > queue.atMost {
		at := s.expected[queue.atMost]
		if at.After(until) || at.After(time.Now()) {
			return
		}
		s.expected = s.expected[1:]
	}
}

// begin returns the run of a new start.
func (s *startLog) begin(queue startQueue) pendingRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	run := s.currentLocked(now)
	if len(s.expected) == 0 {
		run.started = now
		run.manual = true
		return run
	}
	at := s.expected[0]
	s.expected = s.expected[1:]
	if !at.IsZero() && !s.failed.IsZero() {
		immediate := !s.timetable.next(at.Add(-time.Nanosecond)).Equal(at)
		discarded := queue.mode == gocron.LimitModeReschedule && now.Sub(at) > dispatchLimit
		run.manual = immediate || discarded
	}
	return run
}

// current returns the run that is due, for a start that has waited until now.
func (s *startLog) current() pendingRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.currentLocked(time.Now())
}

func (s *startLog) currentLocked(now time.Time) pendingRun {
	for !now.Add(timerSlack).Before(s.nextDue) {
		s.due = s.nextDue
		s.nextDue = s.timetable.next(s.due)
	}
	run := pendingRun{started: now, nextDue: s.timetable.next(now.Add(timerSlack))}
	// The leader warns about a late start, but not about a long wait. Across a change of daylight
	// saving time, gocron and coordd can have a run that the timetable lacks.
	late := !s.due.IsZero() && now.Sub(s.due) > min(s.nextDue.Sub(s.due)/3, time.Minute)
	if late && s.timetable.sameOffset(s.due, now) {
		run.started = s.due
	}
	return run
}

func (s *startLog) setFailed(scheduled time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = scheduled
}

// recentFailure returns the scheduled time of a failed run that may still be due, or the zero time.
func (s *startLog) recentFailure() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed.IsZero() || !time.Now().Before(s.timetable.next(s.failed)) {
		return time.Time{}
	}
	return s.failed
}
