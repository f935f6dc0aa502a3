package gocronlock_test

import (
	"context"
	"errors"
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

// cluster is a coordd service in virtual time.
type cluster struct {
	*coorddtest.Server
	t      *testing.T
	origin time.Time // the service's wall time at virtual time 0
}

// newCluster returns a cluster whose clock is 20 seconds past a full hour in the future.
func newCluster(t *testing.T) *cluster {
	c := &cluster{Server: coorddtest.New(t), t: t}
	probe := c.Client()
	for range 2 { // the second call returns the record, which has the service's time
		r, err := probe.Once(t.Context(), "origin", "key", func(context.Context, *client.Lock) error { return nil })
		testenv.Must(t, err)
		if r.Mark != nil {
			c.origin = r.Mark.DoneAt.Add(-c.Now())
		}
	}
	testenv.Must(t, probe.Close())
	c.advanceTo(c.now().Truncate(time.Hour).Add(2*time.Hour + 20*time.Second))
	return c
}

func (c *cluster) now() time.Time         { return c.origin.Add(c.Now()) }
func (c *cluster) advanceTo(at time.Time) { c.Advance(at.Sub(c.now())) }

// marks returns the fencing tokens of the job's marks, by key.
func (c *cluster) marks() map[string]uint64 { return marks(c.t, c.Client()) }

func marks(t *testing.T, c *client.Client) map[string]uint64 {
	all := map[string]uint64{}
	for m, err := range c.ListMarks(t.Context(), "report") {
		testenv.Must(t, err)
		all[m.Key] = m.Fence
	}
	return all
}

// host is a gocron scheduler with its own client and clock.
type host struct {
	gocron.Scheduler
	t       *testing.T
	client  *client.Client
	clock   *clockwork.FakeClock
	job     gocron.Job
	results chan error // one per run that was due: nil, or the error that a listener received
}

// listen returns an option that sends the result of each run to results.
func listen(results chan<- error) gocron.JobOption {
	failed := func(_ uuid.UUID, _ string, err error) { results <- err }
	return gocron.WithEventListeners(
		gocron.AfterJobRuns(func(uuid.UUID, string) { results <- nil }),
		gocron.AfterJobRunsWithError(failed),
		gocron.AfterLockError(failed),
		gocron.AfterJobRunsWithPanic(func(uuid.UUID, string, any) {})) // makes gocron recover
}

func newScheduler(t *testing.T, opts ...gocron.SchedulerOption) gocron.Scheduler {
	s, err := gocron.NewScheduler(append(opts, gocron.WithStopTimeout(testenv.Timeout))...)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, s.Shutdown()) })
	return s
}

// start starts a scheduler that has one job, named "report".
func (c *cluster) start(job gocronlock.Job, opts ...gocron.SchedulerOption) *host {
	h := &host{t: c.t, client: c.Client(), clock: clockwork.NewFakeClockAt(c.now()), results: make(chan error, 100)}
	h.Scheduler = newScheduler(c.t, append(opts, gocron.WithClock(h.clock))...)
	job.Name = "report"
	var err error
	h.job, err = gocronlock.NewJob(h, h.client, job, listen(h.results))
	testenv.Must(c.t, err)
	h.Start()
	return h
}

// fire checks that the next run is due at the given time, and moves the scheduler's clock there.
func (h *host) fire(due time.Time) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), testenv.Timeout)
	defer cancel()
	testenv.Must(h.t, h.clock.BlockUntilContext(ctx, 1))
	testenv.Must(h.t, testenv.Poll("a run at "+due.String(), func() error {
		next, err := h.job.NextRun()
		if err == nil && !next.Equal(due) {
			err = errors.New("the next run is at " + next.String())
		}
		return err
	}))
	h.clock.Advance(due.Sub(h.clock.Now()))
}

func receive[T any](t *testing.T, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(testenv.Timeout):
		t.Fatalf("timed out waiting for a value of type %T", &v)
	}
	return v
}

func skipped(err error) bool {
	_, done := errors.AsType[*client.DoneError](err)
	return done
}

func jobInfo(t *testing.T, c *client.Client) client.JobInfo {
	info, err := c.JobInfo(t.Context(), "report")
	testenv.Must(t, err)
	return info
}
