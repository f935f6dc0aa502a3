package gocronlock_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/go-co-op/gocron/v2"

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
	c.Advance(2 * time.Minute)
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
		"the name is empty":      {Cron: "@daily", Task: succeed},
		"the task is nil":        {Name: "a", Cron: "@daily"},
		"exactly one":            {Name: "a", Task: succeed},
		"one of Cron and Every":  {Name: "a", Cron: "@daily", Every: time.Hour, Task: succeed},
		"1.5s is not":            {Name: "a", Every: 1500 * time.Millisecond, Task: succeed},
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
