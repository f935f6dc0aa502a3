package gocronlock

import (
	"errors"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"
)

const (
	// timerSlack allows for a timer that fires early by the wall clock. coordd tolerates this much
	// for every schedule.
	timerSlack = 100 * time.Millisecond
	// queueGap exceeds the time that gocron needs to pass from one queued start to the next.
	queueGap = time.Second
)

var errAttempted = errors.New("this scheduler has already attempted the run")

// pendingRun identifies the run that a scheduler is waiting to execute.
type pendingRun struct {
	started   time.Time
	nextDue   time.Time // when a later run supersedes this one
	periodKey string    // for an interval job, once resolved
	manual    bool      // RunNow requested the start, which may therefore retry a failed run
}

func (p *pendingRun) superseded() bool { return !time.Now().Before(p.nextDue) }

// startLog follows the starts of one job in one scheduler. gocron does not tell a locker why or for
// which time it starts a job, and a start can wait in gocron's queue for many runs.
type startLog struct {
	timetable timetable

	mu        sync.Mutex
	due       time.Time // the latest scheduled time since the job was added, or zero
	nextDue   time.Time
	requested int       // calls of RunNow whose start has not arrived
	active    int       // starts that have not ended
	lastEnd   time.Time // of the latest start
	failed    time.Time // scheduled time of the latest attempt, unless that attempt succeeded
}

func newStartLog(table timetable) *startLog {
	return &startLog{timetable: table, nextDue: table.next(time.Now())}
}

// begin returns the run of a new start. The caller must call end.
func (s *startLog) begin(limited bool) pendingRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	// The jobs of Scheduler.Jobs bypass manualJob, but neither a timer nor a queue explains their start.
	idle := !limited && s.active == 0 && now.Sub(s.lastEnd) > queueGap
	manual := s.requested > 0 || idle && now.Add(timerSlack).Before(s.nextDue)
	s.requested = max(s.requested-1, 0)
	s.active++
	run := s.currentLocked(now)
	if manual {
		run.started = now
		run.manual = true
	}
	return run
}

func (s *startLog) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active--
	s.lastEnd = time.Now()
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

func (s *startLog) addRequests(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requested = max(s.requested+n, 0)
}

// manualJob is a gocron.Job that reports the calls of RunNow.
type manualJob struct {
	gocron.Job
	starts *startLog
}

// RunNow starts the current run, even if the scheduler's attempt at that run has failed.
func (j manualJob) RunNow() error {
	j.starts.addRequests(1)
	err := j.Job.RunNow()
	if err != nil {
		j.starts.addRequests(-1)
	}
	return err
}
