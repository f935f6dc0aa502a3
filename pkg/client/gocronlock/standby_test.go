package gocronlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/gocronlock"
)

// holdRun begins the current run of the yearly job "report" with a new client.
func (c *cluster) holdRun() *client.Job {
	run, err := c.Client().BeginJob(c.t.Context(), "report", "", client.Cron("@yearly", ""))
	testenv.Must(c.t, err)
	return run
}

// standBy starts a scheduler with one slot, which finds the yearly job running.
func (c *cluster) standBy(mode gocron.LimitMode, opts ...client.LockOption) *host {
	c.t.Helper()
	queued := c.Queued("report")
	job := gocronlock.Job{Cron: "@yearly", Task: succeed, LockOptions: opts}
	h := c.start(job, gocron.WithLimitConcurrentJobs(1, mode))
	testenv.Must(c.t, h.job.RunNow())
	if err := receive(c.t, h.results); !errors.Is(err, gocronlock.ErrStandby) {
		c.t.Fatalf("the start returned %v, want ErrStandby", err)
	}
	c.AwaitQueued("report", queued+1)
	return h
}

// occupy fills the scheduler's slot with another job until release is called.
func (h *host) occupy() (release func()) {
	busy, release := context.WithCancel(h.t.Context())
	started, start := context.WithCancel(context.Background())
	other, err := h.NewJob(gocron.DurationJob(time.Hour), gocron.NewTask(func() {
		start()
		<-busy.Done()
	}))
	testenv.Must(h.t, err)
	testenv.Eventually(h.t, "the other job", func() bool { return other.RunNow() == nil && started.Err() != nil })
	return release
}

func TestStandbyFreesSlotAndTakesOver(t *testing.T) {
	t.Parallel()
	modes := map[string]gocron.LimitMode{"wait": gocron.LimitModeWait, "reschedule": gocron.LimitModeReschedule}
	for name, mode := range modes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			run := c.holdRun()
			h := c.standBy(mode)
			release := h.occupy()
			testenv.Must(t, run.Unlock(t.Context()))
			release()
			testenv.Must(t, receive(t, h.results))
			if got := c.marks(); got[run.Key()] <= run.Fence() {
				t.Errorf("ListMarks returned %v, want %s with a fence above %d", got, run.Key(), run.Fence())
			}
		})
		t.Run(name+"/idle scheduler first", func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			run := c.holdRun()
			busy := c.standBy(mode)
			idle := c.standBy(mode)
			release := busy.occupy()
			testenv.Must(t, run.Unlock(t.Context()))
			testenv.Must(t, receive(t, idle.results))
			release()
			if err := receive(t, busy.results); !skipped(err) {
				t.Errorf("the busy scheduler reported %v, want a DoneError", err)
			}
			if got := jobInfo(t, idle.client).Attempts; len(got) != 2 {
				t.Errorf("JobInfo returned the attempts %+v, want one failure and one success", got)
			}
		})
	}
}

func TestStandbyHonorsWaitOption(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.holdRun()
	h := c.standBy(gocron.LimitModeWait, client.Wait(time.Minute))
	c.Advance(2 * time.Minute)
	if err := receive(t, h.results); !errors.Is(err, client.ErrWaitTimeout) || errors.Is(err, gocronlock.ErrStandby) {
		t.Errorf("the standby ended with %v, want ErrWaitTimeout alone", err)
	}
}

func TestStandbyEndsWithItsJob(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.holdRun()
	h := c.standBy(gocron.LimitModeWait)
	testenv.Must(t, h.RemoveJob(h.job.ID()))
	testenv.Eventually(t, "an empty queue", func() bool { return c.Queued("report") == 0 })
}

func TestStandbyOutlastsOutage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	h := c.start(gocronlock.Job{Cron: "@yearly", Task: succeed}, gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait))
	c.DropReply(30, coorddtest.Verb("lock.once")) // more than fit in one client timeout
	testenv.Must(t, h.job.RunNow())
	next := func() error {
		testenv.Eventually(t, "a result", func() bool {
			c.Advance(time.Second)
			return len(h.results) > 0
		})
		return <-h.results
	}
	err := next()
	if !errors.Is(err, gocronlock.ErrStandby) {
		t.Fatalf("the start returned %v, want ErrStandby", err)
	}
	for errors.Is(err, gocronlock.ErrStandby) {
		err = next()
	}
	testenv.Must(t, err)
}
