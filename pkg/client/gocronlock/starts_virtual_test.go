package gocronlock_test

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

// The tests of this file run gocron, the adapter and the service in one virtual time.

const period = 10 * time.Second

// failingJob is a job whose attempts fail. The test starts one second after a scheduled time.
type failingJob struct {
	gocron.Scheduler
	t         *testing.T
	mode      string
	server    *coorddtest.Server
	job       gocronlock.Job
	added     gocron.Job
	firstTask func() // runs in the first attempt
	attempts  atomic.Int32
}

func inEachMode(t *testing.T, test func(*failingJob)) {
	// The race detector crashes if two CPUs check the timers of one bubble (golang/go#78156).
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for mode, opts := range modes {
		for kind, job := range map[string]gocronlock.Job{"cron": {Cron: "*/10 * * * * *"}, "every": {Every: period}} {
			t.Run(mode+"-"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(time.Until(time.Date(2030, time.January, 1, 0, 0, 1, 0, time.UTC)))
					f := &failingJob{t: t, mode: mode, job: job, server: coorddtest.New(t)}
					var clock sync.WaitGroup
					clock.Go(f.advanceServer)
					t.Cleanup(clock.Wait)
					f.Scheduler = newScheduler(t, opts.scheduler...)
					test(f)
				})
			})
		}
	}
}

// advanceServer moves the service's clock with that of the bubble.
func (f *failingJob) advanceServer() {
	const step = 500 * time.Millisecond
	for f.t.Context().Err() == nil {
		f.server.Advance(step)
		time.Sleep(step)
	}
}

func (f *failingJob) add(opts ...gocron.JobOption) {
	f.job.Name = "report"
	f.job.Task = func(context.Context, *client.Job) error {
		if f.attempts.Add(1) == 1 && f.firstTask != nil {
			f.firstTask()
		}
		return errTask
	}
	var err error
	f.added, err = gocronlock.NewJob(f, f.server.Client(), f.job, slices.Concat(modes[f.mode].job, opts)...)
	testenv.Must(f.t, err)
}

// listed returns the job's handle from Scheduler.Jobs.
func (f *failingJob) listed() gocron.Job {
	jobs := f.Jobs()
	return jobs[slices.IndexFunc(jobs, func(j gocron.Job) bool { return j.Name() == "report" })]
}

// occupy starts another job, which runs for d.
func (f *failingJob) occupy(d time.Duration) {
	_, err := f.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func(ctx context.Context) {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}))
	testenv.Must(f.t, err)
	synctest.Wait()
}

func (f *failingJob) wantAttempts(after time.Duration, least, most int32) {
	f.t.Helper()
	time.Sleep(after)
	if got := f.attempts.Load(); got < least || got > most {
		f.t.Fatalf("the scheduler made %d attempts, want %d to %d", got, least, most)
	}
}

// wantRetries checks that each RunNow causes exactly one attempt.
func (f *failingJob) wantRetries() {
	f.t.Helper()
	for _, job := range []gocron.Job{f.listed(), f.listed(), f.added} {
		want := f.attempts.Load() + 1
		testenv.Must(f.t, job.RunNow())
		f.wantAttempts(100*time.Millisecond, want, want)
	}
}

func TestRunNowRetriesScheduledRun(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		f.add()
		time.Sleep(3 * period) // these scheduled times have no start
		f.Start()
		f.wantAttempts(period-900*time.Millisecond, 1, 1)
		f.wantRetries()
		f.wantAttempts(period, 5, 5)
	})
}

func TestRunNowRetriesFromErrorListener(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		if modes[f.mode].discards {
			return
		}
		f.add(gocron.WithEventListeners(gocron.AfterJobRunsWithError(func(uuid.UUID, string, error) {
			if f.attempts.Load() < 3 {
				testenv.Must(f.t, f.listed().RunNow())
			}
		})))
		f.Start()
		f.wantAttempts(period+time.Second, 3, 3)
	})
}

func TestRunNowRetriesAfterLongAttempt(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		f.firstTask = func() { time.Sleep(3*period + 300*time.Millisecond) }
		f.add()
		f.Start()
		f.wantAttempts(4*period, 1, 2)
		f.wantRetries()
	})
}

func TestRunNowRetriesAfterLongWait(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		rival, err := f.server.Client().Lock(f.t.Context(), "report")
		testenv.Must(f.t, err)
		f.add()
		f.Start()
		f.wantAttempts(4*period, 0, 0)
		testenv.Must(f.t, rival.Unlock(f.t.Context()))
		f.wantAttempts(time.Second, 1, 1)
		f.wantRetries()
	})
}

// With Every, the immediate start attempts the upcoming run, whose timer then finds no free slot.
func TestRunNowRetriesAfterBusySlots(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		time.Sleep(period - 3*time.Second)
		f.add(gocron.WithStartAt(gocron.WithStartImmediately()))
		f.Start()
		f.wantAttempts(1500*time.Millisecond, 1, 1)
		f.occupy(time.Second)
		f.occupy(time.Second)
		most := int32(2)
		if f.job.Every != 0 {
			most = 1
		}
		f.wantAttempts(3*time.Second, 1, most)
		f.wantRetries()
	})
}

func TestRunNowRetriesBehindOtherJobs(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		if f.mode == "reschedule" {
			return
		}
		f.firstTask = func() { time.Sleep(3*period + 300*time.Millisecond) }
		f.add()
		time.Sleep(2 * period)
		f.Start()
		time.Sleep(4*period - 900*time.Millisecond)
		for range 4 { // these jobs keep the queue filled
			var other gocron.Job
			other, err := f.NewJob(gocron.DurationJob(time.Hour), gocron.NewTask(func() {
				_ = other.RunNow() // fails at the shutdown
				time.Sleep(10 * time.Millisecond)
			}))
			testenv.Must(f.t, err)
			if modes[f.mode].scheduler != nil {
				testenv.Must(f.t, other.RunNow())
			}
		}
		f.wantAttempts(time.Second, 1, 2)
		f.wantRetries()
	})
}

func TestImmediateStartRetriesAfterRestart(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		f.add(gocron.WithStartAt(gocron.WithStartImmediately()))
		f.Start()
		f.wantAttempts(100*time.Millisecond, 1, 1)
		testenv.Must(f.t, f.StopJobs())
		synctest.Wait()
		f.Start()
		f.wantAttempts(100*time.Millisecond, 2, 2)
		f.wantRetries()
	})
}

func TestStartsBehindOtherJobsAttemptOnce(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		if modes[f.mode].scheduler == nil || modes[f.mode].discards {
			return
		}
		f.Start()
		if f.mode == "slots" {
			f.occupy(time.Hour)
		}
		f.occupy(4 * period)
		f.add(gocron.WithStartAt(gocron.WithStartImmediately()))
		f.wantAttempts(4*period+time.Second, 1, 1)
		f.wantRetries()
	})
}

func TestRunNowRetriesAfterStopDiscardsQueue(t *testing.T) {
	inEachMode(t, func(f *failingJob) {
		if f.mode != "singleton" {
			return
		}
		f.firstTask = func() { time.Sleep(3*period + 300*time.Millisecond) }
		f.add(gocron.WithEventListeners(gocron.AfterJobRunsWithError(func(uuid.UUID, string, error) {
			if f.attempts.Load() == 2 {
				time.Sleep(time.Second) // two starts are queued during the stop
			}
		})))
		f.Start()
		f.wantAttempts(4*period, 2, 2)
		testenv.Must(f.t, f.StopJobs())
		synctest.Wait()
		f.Start()
		f.wantRetries()
	})
}
