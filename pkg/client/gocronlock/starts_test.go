package gocronlock_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

var errTask = errors.New("dependency is down")

func limit(slots uint, mode gocron.LimitMode) []gocron.SchedulerOption {
	return []gocron.SchedulerOption{gocron.WithLimitConcurrentJobs(slots, mode)}
}

func singleton(mode gocron.LimitMode) []gocron.JobOption {
	return []gocron.JobOption{gocron.WithSingletonMode(mode)}
}

// modes are the configurations in which gocron dispatches, queues or discards a start.
var modes = map[string]struct {
	scheduler []gocron.SchedulerOption
	job       []gocron.JobOption
	discards  bool // gocron discards a start while the job runs
}{
	"plain":           {},
	"singleton":       {job: singleton(gocron.LimitModeWait)},
	"dropping":        {job: singleton(gocron.LimitModeReschedule), discards: true},
	"limit":           {scheduler: limit(1, gocron.LimitModeWait)},
	"slots":           {scheduler: limit(2, gocron.LimitModeWait)},
	"reschedule":      {scheduler: limit(2, gocron.LimitModeReschedule), discards: true},
	"limit-singleton": {scheduler: limit(1, gocron.LimitModeWait), job: singleton(gocron.LimitModeWait)},
	"slots-singleton": {scheduler: limit(2, gocron.LimitModeWait), job: singleton(gocron.LimitModeWait), discards: true},
}

// Starts accumulate behind the first attempt, and all of them then select the current run.
func TestSchedulerAttemptsEachRunOnce(t *testing.T) {
	t.Parallel()
	c := connect(t, startNode(t, "app")["app"])
	var wg sync.WaitGroup
	for mode, opts := range modes {
		for kind, job := range map[string]gocronlock.Job{"cron": {Cron: "* * * * * *"}, "every": {Every: time.Second}} {
			keys := make(chan string, 1000)
			var first sync.Once
			job.Name = mode + "-" + kind
			job.Task = func(_ context.Context, run *client.Job) error {
				first.Do(func() { <-time.After(time.Until(run.ScheduledTime().Add(3200 * time.Millisecond))) })
				keys <- run.Key()
				return errTask
			}
			s := newScheduler(t, opts.scheduler...)
			_, err := gocronlock.NewJob(s, c, job, opts.job...)
			testenv.Must(t, err)
			s.Start()
			wg.Go(func() {
				for attempted := map[string]bool{}; len(attempted) < 4; {
					select {
					case key := <-keys:
						if attempted[key] {
							t.Errorf("%s: the scheduler attempted %s again, want one attempt", job.Name, key)
						}
						attempted[key] = true
					case <-time.After(testenv.Timeout):
						t.Errorf("%s: the scheduler attempted %d runs, want 4", job.Name, len(attempted))
						return
					}
				}
			})
		}
	}
	wg.Wait()
}

func TestRunNowRetriesFailedRun(t *testing.T) {
	t.Parallel()
	h := newCluster(t).start(gocronlock.Job{Cron: "@yearly", Task: func(context.Context, *client.Job) error { return errTask }})
	for range 3 {
		testenv.Must(t, h.job.RunNow())
		if err := receive(t, h.results); !errors.Is(err, errTask) {
			t.Fatalf("RunNow had the result %v, want %v", err, errTask)
		}
	}
}

func TestJobRecordsTaskThatGocronSkips(t *testing.T) {
	t.Parallel()
	c := newCluster(t).Client()
	s := newScheduler(t)
	skip := gocron.BeforeJobRunsSkipIfBeforeFuncErrors(func(uuid.UUID, string) error { return errTask })
	_, err := gocronlock.NewJob(s, c, gocronlock.Job{Name: "report", Cron: "@yearly", Task: succeed},
		gocron.WithEventListeners(skip), gocron.WithStartAt(gocron.WithStartImmediately()))
	testenv.Must(t, err)
	s.Start()
	var info client.JobInfo
	testenv.Eventually(t, "an attempt", func() bool {
		info, err = c.JobInfo(t.Context(), "report")
		return err == nil && len(info.Attempts) > 0
	})
	if got, want := info.Attempts[0].Reason, "gocron did not start the task"; got != want {
		t.Errorf("the attempt has the reason %q, want %q", got, want)
	}
}

// logLines is an io.Writer that sends each log record to a channel.
type logLines chan string

func (l logLines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestStartFarFromScheduledTimeWarnsOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	lines := make(logLines, 100)
	logger := hclog.New(&hclog.LoggerOptions{Output: lines, Level: hclog.Warn})
	results := make(chan error, 1)
	s := newScheduler(t)
	expr := c.now().UTC().Add(-5 * time.Hour).Format("4 15 * * *")
	job, err := gocronlock.NewJob(s, c.Client(client.WithLogger(logger)),
		gocronlock.Job{Name: "report", Cron: expr, Task: succeed}, listen(results))
	testenv.Must(t, err)
	s.Start()
	testenv.Must(t, job.RunNow())
	testenv.Must(t, receive(t, results))
	if count, line := len(lines), receive(t, lines); count != 1 || !strings.Contains(line, "time zone") {
		t.Errorf("the start logged %d warnings, first %q, want one about the time zone", count, line)
	}
}
