package gocronlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jonboulle/clockwork"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

// campaign runs an elector until stop is called or the test ends. stop returns the result of Run.
func campaign(t *testing.T, c *client.Client) (e *gocronlock.Elector, stop func() error) {
	e = gocronlock.NewElector(c.Election("report"))
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		defer close(result)
		result <- e.Run(ctx, nil)
	}()
	stop = func() error {
		cancel()
		return <-result
	}
	t.Cleanup(func() { _ = stop() })
	return e, stop
}

func awaitLeader(t *testing.T, e *gocronlock.Elector) {
	t.Helper()
	testenv.Must(t, testenv.Poll("the election", func() error { return e.IsLeader(t.Context()) }))
}

// skips is a gocron.Monitor that reports skipped runs, for which gocron has no listener.
type skips struct {
	results chan<- error
}

var errSkipped = errors.New("skipped")

func (s skips) IncrementJob(_ uuid.UUID, _ string, _ []string, status gocron.JobStatus) {
	if status == gocron.Skip {
		s.results <- errSkipped
	}
}

func (skips) RecordJobTiming(time.Time, time.Time, uuid.UUID, string, []string) {}

func TestElectorRunsJobsOnLeaderOnly(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	var (
		hosts    []*host
		electors []*gocronlock.Elector
		stops    []func() error
	)
	fences := make(chan uint64, 100)
	for i := range 3 {
		h := &host{t: t, client: c.Client(), clock: clockwork.NewFakeClockAt(c.now()), results: make(chan error, 100)}
		e, stop := campaign(t, h.client)
		h.Scheduler = newScheduler(t, gocron.WithClock(h.clock), gocron.WithDistributedElector(e), gocron.WithMonitor(skips{results: h.results}))
		var err error
		h.job, err = h.NewJob(gocron.CronJob("* * * * *", false), e.Task(func(ctx context.Context, l *client.Leadership) error {
			fences <- l.Fence()
			return l.Verify(ctx)
		}), listen(h.results))
		testenv.Must(t, err)
		h.Start()
		if i == 0 {
			awaitLeader(t, e)
		}
		c.AwaitQueued("report", i)
		hosts, electors, stops = append(hosts, h), append(electors, e), append(stops, stop)
	}
	due, last := c.now().Truncate(time.Minute), uint64(0)
	expectLeader := func(leader int) {
		t.Helper()
		awaitLeader(t, electors[leader])
		due = due.Add(time.Minute)
		for i, h := range hosts {
			h.fire(due)
			if err := receive(t, h.results); i == leader && err != nil || i != leader && err != errSkipped {
				t.Fatalf("scheduler %d: got %v while %d leads", i, err, leader)
			}
		}
		fence := receive(t, fences)
		if fence <= last || len(fences) != 0 {
			t.Fatalf("got fence %d after %d, and %d more runs", fence, last, len(fences))
		}
		last = fence
	}
	expectLeader(0)
	c.PauseClient(hosts[0].client, 25*time.Second)
	expectLeader(1)
	for i := 1; i <= 2; i++ {
		if err := stops[i](); !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v, want context.Canceled", err)
		}
		expectLeader((i + 1) % 3) // finally the first scheduler, in a new session
	}
}

func TestElectorResignsAfterItsTasks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	e, stop := campaign(t, c.Client())
	awaitLeader(t, e)
	if err := e.Run(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "already running") {
		t.Errorf("second Run: got %v", err)
	}
	s, started, results, stopped := newScheduler(t, gocron.WithDistributedElector(e)), make(chan bool), make(chan error, 1), make(chan error, 1)
	_, err := s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), e.Task(func(ctx context.Context, l *client.Leadership) error {
		close(started)
		<-ctx.Done()
		if err := e.IsLeader(ctx); !errors.Is(err, client.ErrNotHeld) {
			t.Errorf("IsLeader while stopping: got %v, want ErrNotHeld", err)
		}
		c.Advance(time.Minute)
		return l.Verify(context.WithoutCancel(ctx))
	}), listen(results))
	testenv.Must(t, err)
	s.Start()
	receive(t, started)
	go func() { stopped <- stop() }()
	testenv.Must(t, receive(t, results))
	receive(t, stopped)
	if l, err := c.Client().Election("report").Leader(t.Context()); err != nil || l.Fence != 0 {
		t.Errorf("got leader %+v, %v after Run, want none", l, err)
	}
}

func TestElectorTaskReportsCloseButNotResignation(t *testing.T) {
	t.Parallel()
	for action, want := range map[string]error{"Close": client.ErrLockLost, "Resign": nil} {
		t.Run(action, func(t *testing.T) {
			t.Parallel()
			leader := newCluster(t).Client()
			e, _ := campaign(t, leader)
			awaitLeader(t, e)
			task := e.Task(func(ctx context.Context, l *client.Leadership) error {
				if action == "Close" {
					return leader.Close()
				}
				return l.Resign(context.WithoutCancel(ctx))
			})
			s := newScheduler(t, gocron.WithDistributedElector(e))
			results := make(chan error, 1)
			_, err := s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), task, listen(results))
			testenv.Must(t, err)
			s.Start()
			if err := receive(t, results); !errors.Is(err, want) {
				t.Errorf("the task returned %v after %s, want %v", err, action, want)
			}
		})
	}
}

func TestJobFailsInSchedulerWithElector(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	e, _ := campaign(t, c.Client())
	awaitLeader(t, e)
	h := c.start(gocronlock.Job{Cron: "@daily", Task: func(context.Context, *client.Job) error {
		t.Error("the task ran without its lock")
		return nil
	}}, gocron.WithDistributedElector(e))
	testenv.Must(t, h.job.RunNow())
	if err := receive(t, h.results); err == nil || !strings.Contains(err.Error(), "remove the elector") {
		t.Errorf("got %v, want an error that names the elector", err)
	}
}

func TestElectorDecidesStartupJobsByFirstCampaign(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		lostReplies int
		want        error
	}{
		"leader":                   {},
		"leader after an outage":   {lostReplies: 30},
		"follower":                 {want: errSkipped},
		"follower after an outage": {lostReplies: 30, want: errSkipped},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			if tc.want != nil {
				other, _ := campaign(t, c.Client())
				awaitLeader(t, other)
			}
			if tc.lostReplies > 0 {
				c.DropReply(tc.lostReplies, coorddtest.Verb("session.open"))
			}
			e := gocronlock.NewElector(c.Client().Election("report"))
			results := make(chan error, 1)
			s := newScheduler(t, gocron.WithDistributedElector(e), gocron.WithMonitor(skips{results: results}))
			once := gocron.OneTimeJob(gocron.OneTimeJobStartImmediately())
			_, err := s.NewJob(once, gocron.NewTask(func() {}), listen(results))
			testenv.Must(t, err)
			s.Start()
			stopped := make(chan error, 1)
			go func() { stopped <- e.Run(t.Context(), nil) }()
			t.Cleanup(func() { receive(t, stopped) })
			testenv.Eventually(t, "the job's result", func() bool {
				c.Advance(time.Second)
				return len(results) > 0
			})
			if err := <-results; !errors.Is(err, tc.want) {
				t.Errorf("the startup job reported %v, want %v", err, tc.want)
			}
		})
	}
}
