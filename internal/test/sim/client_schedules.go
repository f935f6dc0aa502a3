package sim

import (
	"fmt"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/client/lease"
)

// FirstScheduleSeed is the first of a million seeds in which clients run scheduled jobs. In the odd
// seeds, the members start with the command version of release 0.3.0.
const FirstScheduleSeed = 8_000_000

func isScheduleSeed(seed uint64) bool { return seed/FirstHTTPSeed == FirstScheduleSeed/FirstHTTPSeed }

// scheduleOps lists the events that must occur in a run of many such seeds.
var scheduleOps = []string{
	"jobs enabled", "jobs enabled during an attempt", "job acquired while a member is old",
	"attempt before jobs are enabled", "old leader ignored the run identity",
	"attempt completed", "attempt failed", "attempt released", "attempt closed", "attempt expired",
	"attempt force-released", "attempt resumed", "canceled grant not recorded", "skipped run not recorded",
	"attempt for an earlier time", "job history truncated", "job forgotten", "mark deleted by time",
	"run found done under another key", "waiter skipped a run", "run kept its first key",
	"repeated time reported", "two schedules completed one time", "client died during a run",
}

// schedule is one version of a job's crontab line.
type schedule struct {
	cron, zone string // empty for a periodic job
	suffix     string // of the key
	// overdue is how long after a run's time the next run must have started. The values are literal,
	// so that the observer does not share the product's formula.
	overdue time.Duration
}

var (
	cronSchedules = []schedule{
		{"*/5 * * * *", "UTC", "/cron/5m", 6 * time.Minute},
		{"0 * * * *", "Europe/Berlin", "/cron/1h", 66 * time.Minute},
		{"0 0 * * *", "", "/cron/24h", 24*time.Hour + 15*time.Minute},
	}
	hourlyPeriod = schedule{suffix: "/1h", overdue: 126 * time.Minute}
)

// Locks of the scheduled jobs.
const (
	byTimeLock   = "cron/by-time" // every caller identifies runs by time
	mixedLock    = "cron/mixed"   // old and new callers, with every setting
	periodicLock = "periodic"
)

var scheduledLocks = []string{byTimeLock, mixedLock, periodicLock}

// jobRun is the meaning of a key. The schedule and the time are zero for a manual run.
type jobRun struct {
	schedule
	key  string
	time int64
}

// matches reports whether two keys identify one run.
func (r jobRun) matches(other jobRun, byTime bool) bool {
	bothCron := r.cron != "" && other.cron != ""
	return r.key == other.key || byTime && bothCron && r.time == other.time
}

// jobCall is one invocation of a job on one host.
type jobCall struct {
	job
	schedule
	old    bool // a client of release 0.3.0, which sends only the key
	byTime *bool
}

func (c *jobCall) metadata() map[string]string {
	m := map[string]string{replicated.JobKeyMetadata: c.key}
	if !c.old && c.cron != "" {
		m[replicated.JobCronMetadata] = c.cron
		m[replicated.JobZoneMetadata] = c.zone
	}
	if c.byTime != nil && *c.byTime {
		m[replicated.JobByTimeMetadata] = "true"
	}
	return m
}

// newJobCall picks a job and its current run. Hosts disagree about the schedule, as they do while
// an edit is rolled out. A scheduled day passes in 60 client operations. All days are in the past,
// so that no wall clock fault makes a key look mistyped.
func (w *world) newJobCall() *jobCall {
	c := &jobCall{schedule: cronSchedules[w.act.intn(len(cronSchedules))]}
	c.lock = scheduledLocks[w.act.intn(len(scheduledLocks))]
	if c.lock == periodicLock {
		c.schedule = hourlyPeriod
	}
	switch kind := w.act.intn(4); {
	case kind == 0 || c.lock == byTimeLock:
		c.byTime = new(true)
	case kind == 1:
		c.byTime = new(false)
	case kind == 2:
		c.old = true
	}
	day := int(w.now / (60 * w.opt.Pace.Client))
	if w.chance(6) {
		day -= 1 + w.act.intn(3) // a late host
	}
	at := time.Date(2000, time.January, day, 0, 0, 0, 0, time.UTC)
	run := jobRun{c.schedule, at.Format(time.RFC3339) + c.suffix, at.UnixNano()}
	if w.chance(12) {
		run = jobRun{key: fmt.Sprintf("manual/%d", day)}
		c.schedule = schedule{}
	}
	c.key = run.key
	w.seen.jobs.runs[run.key] = run
	return c
}

// useSchedules starts a scheduled job on several hosts, or interferes with a job as an operator.
func (w *world) useSchedules(s *clientSession) {
	call := w.newJobCall()
	switch k := w.act.intn(32); {
	case k < 1:
		s.administerJob("forget a job", call, replicated.KindJobForget, nil)
	case k < 4:
		unmark := &replicated.Unmark{Key: call.key, ByTime: w.chance(2)}
		s.administerJob("unmark", call, replicated.KindLockUnmark, unmark)
	case k < 7:
		if fence := w.seen.holderOf(call.lock); fence != 0 {
			force := &replicated.Force{Fence: fence, Now: !w.chance(6)}
			w.sendAsOperator("forced release", call.command(replicated.KindLockForceRelease, force))
		}
	default:
		w.startJob(s, call)
		for range w.act.intn(3) {
			if c := w.anyClient(); c.session != nil && !c.paused {
				w.startJob(c.session, w.newJobCall())
			}
		}
	}
}

func (c *jobCall) command(kind replicated.Kind, body replicated.Body) replicated.Command {
	return replicated.Command{Kind: kind, Namespace: namespace, Name: c.lock, Body: body}
}

// administerJob sends a command if the cluster records jobs.
func (s *clientSession) administerJob(what string, call *jobCall, kind replicated.Kind, body replicated.Body) {
	s.lookUpRun(call, 0, func(r *runResult) {
		if r.recording && !s.c.w.idle && s.alive() {
			s.execute(what, call.command(kind, body), func(*replicated.Reply) {})
		}
	})
}

// lookUpRun sends lock.once: with the schedule at first, and with the acquired key under the lock.
func (s *clientSession) lookUpRun(call *jobCall, fence uint64, then func(*runResult)) {
	run := &policy.RunQuery{
		Namespace:    namespace,
		Name:         call.lock,
		Key:          call.key,
		FromSchedule: fence == 0 && call.cron != "",
		ByTime:       call.byTime,
	}
	s.c.request("look up a run", 0, func() (message, bool) {
		return message{read: &query{run: run, fence: fence, floor: s.c.w.oracle.highestAck}}, s.alive()
	}, func(a *response, _ lease.Instant) { then(a.seen.run) })
}

// startJob resolves a call's key, and acquires the lock unless the run is done.
func (w *world) startJob(s *clientSession, call *jobCall) {
	a := &replicated.Acquire{Mode: replicated.Exclusive}
	a.Wait, _ = w.drawWait()
	if w.chance(3) {
		a.Delay = int64(w.between(10*time.Millisecond, 100*time.Millisecond))
	}
	if w.chance(2) {
		a.MaxHold = int64(w.between(10*time.Millisecond, 200*time.Millisecond))
	}
	s.lookUpRun(call, 0, func(r *runResult) {
		if r.Done || w.idle || !s.alive() || len(s.tickets()) > mostTickets {
			return
		}
		call.key = r.Key
		a.Metadata = call.metadata()
		t := s.requestTicket("acquire for a job", call.command(replicated.KindLockAcquire, a), call.lock)
		t.call = call
		if s.c.rnd.chance(10) {
			s.cancel(t) // races with the grant
		}
	})
}

// confirmRun repeats the lookup under the lock, and runs the job unless the run is done.
func (h *hold) confirmRun() {
	c := h.s.c
	h.s.lookUpRun(h.call, h.Fence, func(r *runResult) {
		switch {
		case r.Done:
			c.w.operated("waiter skipped a run")
			h.unlock()
		case !r.mayBegin:
			h.unlock()
		case h.held():
			c.w.seen.jobs.confirmedByTime[h.Fence] = r.byTime
			h.write()
			c.later(c.rnd.between(time.Millisecond, 60*time.Millisecond), func() { h.finishRun(r.recording) })
		}
	})
}

// finishRun ends a job with a crash, a failure or success.
func (h *hold) finishRun(recording bool) {
	c := h.s.c
	if !h.s.alive() {
		return
	}
	switch k := c.rnd.intn(32); {
	case k < 1 && c.w.faulty:
		c.w.operated("client died during a run")
		c.crash()
		c.w.after(c.rnd.between(0, time.Second), c.start)
	case k < 3 && c.w.faulty:
		h.s.close()
	case k < 18 && (h.call.old || !recording):
		h.unlock()
	case k < 18:
		fail := &replicated.Fail{Fence: h.Fence, Reason: fmt.Sprintf("error %d", k)}
		if c.rnd.chance(2) {
			fail.HasExitCode = true
			fail.ExitCode = int64(k)
		}
		h.reportRun("job failure", replicated.KindLockFail, fail)
	default:
		// The mark outlasts the simulation. The seeds of client_once.go cover expiring marks.
		done := &replicated.Done{Fence: h.Fence, Key: h.call.key, Keep: replicated.MaxKeep}
		h.reportRun("job completion", replicated.KindLockDone, done)
	}
}

// reportRun sends a job's result, even if the hold is lost.
func (h *hold) reportRun(what string, kind replicated.Kind, body replicated.Body) {
	if h.held() {
		h.s.core.Leave(&h.Hold)
	}
	h.s.execute(what, h.call.command(kind, body), func(r *replicated.Reply) {
		if r.Code != replicated.OK && r.Code != replicated.CodeNotHeld {
			h.s.c.w.fail("client %d: %s returned %s, want OK or NOT_HELD", h.s.c.number, what, r.Code)
		}
	})
}
