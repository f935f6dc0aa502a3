package gocronlock_test

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/go-co-op/gocron/v2"
	"github.com/hashicorp/go-hclog"
	"github.com/jonboulle/clockwork"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

func succeed(context.Context, *client.Job) error { return nil }

// The schedulers start at different times, and fire before and after each boundary on the service's
// clock. Each finds the lock free, so a plain lock would run the job three times.
func TestJobRunsOncePerPeriodDespiteSkew(t *testing.T) {
	t.Parallel()
	for suffix, job := range map[string]gocronlock.Job{"/cron/1m": {Cron: "* * * * *"}, "/1m": {Every: time.Minute}} {
		t.Run(suffix, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			runs := make(chan *client.Job, 100)
			job.Task = func(ctx context.Context, run *client.Job) error {
				runs <- run
				return run.Verify(ctx)
			}
			var hosts []*host
			for range 3 {
				hosts = append(hosts, c.start(job))
				c.Advance(9300 * time.Millisecond)
			}
			due, want, fence := c.now().Truncate(time.Minute), map[string]uint64{}, uint64(0)
			for period := range 10 {
				due = due.Add(time.Minute)
				for i, skew := range []time.Duration{-4 * time.Second, 0, 20 * time.Second} {
					h := hosts[(period+i)%len(hosts)]
					c.advanceTo(due.Add(skew))
					h.fire(due)
					if err := receive(t, h.results); i == 0 && err != nil || i > 0 && !skipped(err) {
						t.Fatalf("period %d, skew %v: got %v; want only the first scheduler to run", period, skew, err)
					}
				}
				run := receive(t, runs)
				if len(runs) != 0 || run.Fence() <= fence {
					t.Fatalf("period %d: got %d runs and fence %d after %d", period, 1+len(runs), run.Fence(), fence)
				}
				fence = run.Fence()
				want[due.UTC().Format(time.RFC3339)+suffix] = fence
			}
			if got := c.marks(); !maps.Equal(got, want) {
				t.Errorf("got records %v, want %v", got, want)
			}
		})
	}
}

func TestJobIgnoresSchedulerLocation(t *testing.T) {
	t.Parallel()
	// Kathmandu is 5:45 ahead of UTC.
	for zone, minute := range map[string]time.Duration{"": 10, "Asia/Kathmandu": 25} {
		c := newCluster(t)
		due := c.now().Truncate(time.Hour).Add(minute * time.Minute)
		var hosts []*host
		for _, offset := range []int{0, 30 * 60} {
			hosts = append(hosts, c.start(gocronlock.Job{Cron: "10 * * * *", Timezone: zone, Task: succeed}, gocron.WithLocation(time.FixedZone("host", offset))))
		}
		c.advanceTo(due)
		hosts[1].fire(due)
		testenv.Must(t, receive(t, hosts[1].results))
		hosts[0].fire(due)
		if err := receive(t, hosts[0].results); !skipped(err) || c.marks()[due.UTC().Format(time.RFC3339)+"/cron/1h"] == 0 {
			t.Errorf("zone %q: got %v and records %v, want one run at %v", zone, err, c.marks(), due)
		}
	}
}

func TestJobFailureIsRetriedByWaitingScheduler(t *testing.T) {
	t.Parallel()
	failure := errors.New("failure")
	for name, tc := range map[string]struct {
		task func(context.Context) error
		end  func(*cluster, *host)
		opts []client.LockOption
		want error
	}{
		"error":        {task: func(context.Context) error { return failure }, want: failure},
		"panic":        {task: func(context.Context) error { panic(failure) }, want: gocron.ErrPanicRecovered},
		"lost session": {end: func(c *cluster, h *host) { c.PauseClient(h.client, 25*time.Second) }, want: client.ErrSessionExpired},
		"MaxHold":      {end: func(c *cluster, _ *host) { c.Advance(10 * time.Second) }, opts: []client.LockOption{client.MaxHold(5 * time.Second)}, want: client.ErrLockLost},
		"shutdown": {
			task: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			end:  func(c *cluster, h *host) { testenv.Must(c.t, h.StopJobs()) },
			want: context.Canceled,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			runs, queued, retry := make(chan *client.Job, 10), make(chan struct{}), make(chan struct{})
			first := c.start(gocronlock.Job{Cron: "* * * * *", LockOptions: tc.opts, Task: func(ctx context.Context, run *client.Job) error {
				runs <- run
				<-queued
				if tc.task != nil {
					return tc.task(ctx)
				}
				<-ctx.Done()
				return nil // too late to count as a success
			}})
			second := c.start(gocronlock.Job{Cron: "* * * * *", Task: func(_ context.Context, run *client.Job) error {
				runs <- run
				<-retry
				return nil
			}})
			due := c.now().Truncate(time.Minute).Add(time.Minute)
			c.advanceTo(due)
			first.fire(due)
			failed := receive(t, runs)
			second.fire(due)
			c.AwaitQueued("report", 1)
			close(queued)
			if tc.end != nil {
				tc.end(c, first)
			}
			if err := receive(t, first.results); !errors.Is(err, tc.want) {
				t.Errorf("got %v, want %v", err, tc.want)
			}
			retried := receive(t, runs)
			if got := c.marks(); len(got) != 0 {
				t.Errorf("the failed run was recorded: %v", got)
			}
			close(retry)
			testenv.Must(t, receive(t, second.results))
			if got := c.marks(); got[failed.Key()] != retried.Fence() || retried.Fence() <= failed.Fence() {
				t.Errorf("got records %v, want %s with fence %d, above %d", got, failed.Key(), retried.Fence(), failed.Fence())
			}
		})
	}
}

// The first task outlives its lock, so only the adapter can keep the next run from overlapping it.
func TestJobCoalescesRunsBehindStuckTask(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	runs, release := make(chan *client.Job, 10), make(chan struct{})
	h := c.start(gocronlock.Job{Cron: "* * * * *", LockOptions: []client.LockOption{client.MaxHold(10 * time.Second)},
		Task: func(_ context.Context, run *client.Job) error {
			runs <- run
			<-release
			return nil
		}})
	due := c.now().Truncate(time.Minute).Add(time.Minute)
	c.advanceTo(due)
	h.fire(due)
	receive(t, runs)
	c.Advance(time.Minute)
	h.fire(due.Add(time.Minute))
	c.Advance(2*time.Minute + 45*time.Second) // the adapter subtracts the real time that the run has waited
	close(release)
	if err := receive(t, h.results); !errors.Is(err, client.ErrLockLost) {
		t.Errorf("stuck run: got %v, want ErrLockLost", err)
	}
	testenv.Must(t, receive(t, h.results))
	if got, want := receive(t, runs).Key(), due.Add(3*time.Minute).UTC().Format(time.RFC3339)+"/cron/1m"; got != want || len(c.marks()) != 1 {
		t.Errorf("got run %s and records %v, want only %s", got, c.marks(), want)
	}
}

func TestJobWaitsThroughOutage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	h := c.start(gocronlock.Job{Cron: "@hourly", Task: succeed})
	due := c.now().Truncate(time.Hour).Add(time.Hour)
	c.advanceTo(due)
	c.DropReply(30, coorddtest.Verb("lock.once")) // more than fit in one client timeout
	h.fire(due)
	testenv.Eventually(t, "the run", func() bool {
		c.Advance(time.Second)
		return len(h.results) > 0
	})
	testenv.Must(t, <-h.results)
	if late := c.now().Sub(due); late < 5*time.Second || len(c.marks()) != 1 {
		t.Errorf("got records %v after %v, want one after the client timeout", c.marks(), late)
	}
}

func TestJobPassesContextValuesAndKeepsName(t *testing.T) {
	t.Parallel()
	type key struct{}
	s, results := newScheduler(t), make(chan error, 10)
	job, err := gocronlock.NewJob(s, coorddtest.New(t).Client(), gocronlock.Job{Name: "report", Cron: "@yearly", Task: func(ctx context.Context, run *client.Job) error {
		if ctx.Value(key{}) != "value" || run.Name() != "report" {
			t.Errorf("got value %v and lock %q", ctx.Value(key{}), run.Name())
		}
		return nil
	}}, listen(results), gocron.WithName("other"), gocron.WithDisabledDistributedJobLocker(true), gocron.WithContext(context.WithValue(t.Context(), key{}, "value")))
	testenv.Must(t, err)
	s.Start()
	testenv.Must(t, job.RunNow())
	testenv.Must(t, receive(t, results))
	testenv.Must(t, job.RunNow())
	if err := receive(t, results); !skipped(err) || job.Name() != "report" {
		t.Errorf("second RunNow of %q: got %v, want a skipped run", job.Name(), err)
	}
}

func TestNewJobRejectsInvalidJobs(t *testing.T) {
	t.Parallel()
	s, c := newScheduler(t), coorddtest.New(t).Client()
	for want, job := range map[string]gocronlock.Job{
		"name must not be empty": {Cron: "@daily", Task: succeed},
		"the task is nil":        {Name: "a", Cron: "@daily"},
		"exactly one":            {Name: "a", Task: succeed},
		"one of Cron and Every":  {Name: "a", Cron: "@daily", Every: time.Hour, Task: succeed},
		"1.5s is not":            {Name: "a", Every: 1500 * time.Millisecond, Task: succeed},
		"longer than 365 days":   {Name: "a", Every: 366 * 24 * time.Hour, Task: succeed},
		"use an IANA name":       {Name: "a", Cron: "@daily", Timezone: "Europe//Berlin", Task: succeed},
		"a field has no value":   {Name: "a", Cron: "0 0 , * 1", Task: succeed},
		"-1s is not":             {Name: "a", Every: -time.Second, Task: succeed},
		"use Cron with Timezone": {Name: "a", Every: time.Hour, Timezone: "UTC", Task: succeed},
		"set Timezone instead":   {Name: "a", Cron: "CRON_TZ=UTC 0 2 * * *", Task: succeed},
		"set Every instead":      {Name: "a", Cron: "@every 1h", Task: succeed},
		"depends on the host":    {Name: "a", Cron: "@daily", Timezone: "Local", Task: succeed},
		"unknown time zone":      {Name: "a", Cron: "@daily", Timezone: "Mars/Olympus", Task: succeed},
		`"61 * * * *": gocron`:   {Name: "a", Cron: "61 * * * *", Task: succeed},
	} {
		if _, err := gocronlock.NewJob(s, c, job); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := gocronlock.NewJob(s, nil, gocronlock.Job{Name: "a", Cron: "@daily", Task: succeed}); err == nil || len(s.Jobs()) != 0 {
		t.Errorf("nil client: got %v and %d jobs, want an error and no job", err, len(s.Jobs()))
	}
}

func TestJobRecordsScheduleAndFailure(t *testing.T) {
	t.Parallel()
	for reason, task := range map[string]func(context.Context, *client.Job) error{
		"*fs.PathError": func(context.Context, *client.Job) error { return &fs.PathError{Err: fs.ErrNotExist} },
		"panic":         func(context.Context, *client.Job) error { panic("secret") },
	} {
		h := newCluster(t).start(gocronlock.Job{Cron: "0 0/24 * * *", Timezone: "Europe/Berlin", Task: task})
		testenv.Must(t, h.job.RunNow())
		receive(t, h.results)
		info := jobInfo(t, h.client)
		if info.Cron != "0 0 * * *" || info.Timezone != "Europe/Berlin" {
			t.Errorf("JobInfo returned %q in %q, want 0 0 * * * in Europe/Berlin", info.Cron, info.Timezone)
		}
		if len(info.Attempts) != 1 || info.Attempts[0].Reason != reason {
			t.Errorf("JobInfo returned the attempts %+v, want one with the reason %q", info.Attempts, reason)
		}
	}
}

func TestJobWithEditedScheduleSkipsOrWarns(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	due := c.now().Truncate(time.Hour)
	run := func(expr string, opts ...client.LockOption) (logged string, err error) {
		var log strings.Builder
		logger := hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		task := func(_ context.Context, run *client.Job) error {
			if got := run.ScheduledTime(); !got.Equal(due) {
				t.Errorf("ScheduledTime returned %v, want %v", got, due)
			}
			return nil
		}
		results := make(chan error, 1)
		s := newScheduler(t, gocron.WithClock(clockwork.NewFakeClockAt(c.now())))
		_, err = gocronlock.NewJob(s, c.Client(client.WithLogger(logger)),
			gocronlock.Job{Name: "report", Cron: expr, Task: task, LockOptions: opts},
			listen(results), gocron.WithStartAt(gocron.WithStartImmediately()))
		testenv.Must(t, err)
		s.Start()
		err = receive(t, results)
		return log.String(), err
	}
	_, err := run("0 * * * *")
	testenv.Must(t, err)
	logged, err := run("0,30 * * * *", client.ByTime(true))
	if !skipped(err) || logged != "" {
		t.Errorf("the start with ByTime returned %v and logged %q, want a DoneError and no warning", err, logged)
	}
	logged, err = run("0,30 * * * *")
	if err != nil || !strings.Contains(logged, "schedule") {
		t.Errorf("the start without ByTime returned %v and logged %q, want a run and a warning", err, logged)
	}
}

// The schedule and the policy are those of ExampleNewJob.
func TestJobStartsAtSkippedTimeWithPolicy(t *testing.T) {
	t.Parallel()
	change := time.Date(2027, 3, 28, 1, 0, 0, 0, time.UTC)
	s := newScheduler(t, gocron.WithClock(clockwork.NewFakeClockAt(change.Add(-24*time.Hour))))
	job, err := gocronlock.NewJob(s, coorddtest.New(t).Client(),
		gocronlock.Job{Name: "report", Cron: "0 2 * * *", Timezone: "Europe/Berlin", Task: succeed},
		gocron.WithDaylightSavingsTimePolicy(gocron.DaylightSavingsTimeRunAfterTransition))
	testenv.Must(t, err)
	s.Start()
	if next, err := job.NextRun(); err != nil || !next.Equal(change) {
		t.Errorf("NextRun returned %v and %v, want %v", next, err, change)
	}
}

// Later starts must not inherit the offset of the first start, which here is a period boundary.
func TestJobStaysAlignedAfterImmediateStart(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	due := c.now().Truncate(time.Hour).Add(time.Hour)
	c.advanceTo(due.Add(-151 * time.Second))
	h := &host{t: t, clock: clockwork.NewFakeClockAt(c.now()), results: make(chan error, 100)}
	h.Scheduler = newScheduler(t, gocron.WithClock(h.clock))
	var err error
	h.job, err = gocronlock.NewJob(h, c.Client(), gocronlock.Job{Name: "report", Every: time.Hour, Task: succeed},
		listen(h.results), gocron.WithStartAt(gocron.WithStartImmediately()))
	testenv.Must(t, err)
	h.Start()
	testenv.Must(t, receive(t, h.results))

	c.advanceTo(due)
	h.fire(due)
	testenv.Must(t, receive(t, h.results))
	if got := c.marks(); len(got) != 2 {
		t.Errorf("ListMarks returned %v, want the marks of two periods", got)
	}
}

func TestJobStartsInRepeatedHour(t *testing.T) {
	t.Parallel()
	berlin, err := time.LoadLocation("Europe/Berlin")
	testenv.Must(t, err)
	first := time.Date(2026, 10, 25, 0, 0, 0, 0, time.UTC) // 02:00 in summer time
	for _, tc := range []struct {
		job  gocronlock.Job
		want time.Duration
	}{
		{gocronlock.Job{Name: "every", Every: time.Hour}, time.Hour},
		// The manual states that gocron omits this start.
		{gocronlock.Job{Name: "cron", Cron: "0 * * * *", Timezone: "Europe/Berlin"}, 2 * time.Hour},
	} {
		clock := clockwork.NewFakeClockAt(first.Add(-time.Minute))
		s := newScheduler(t, gocron.WithClock(clock), gocron.WithLocation(berlin))
		tc.job.Task = succeed
		job, err := gocronlock.NewJob(s, coorddtest.New(t).Client(), tc.job,
			gocron.WithStartAt(gocron.WithStartDateTime(first.In(berlin))))
		testenv.Must(t, err)
		s.Start()
		runs, err := job.NextRuns(2)
		testenv.Must(t, err)
		if got := runs[1].Sub(first); got != tc.want {
			t.Errorf("NextRuns of %q returned a gap of %v, want %v", tc.job.Name, got, tc.want)
		}
	}
}
