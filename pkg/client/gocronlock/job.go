package gocronlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/client"
)

// keyBackoff is the delay between requests for a run's key during an outage.
const keyBackoff = 250 * time.Millisecond

// Job describes a scheduled job. Set either Cron or Every. All schedulers must use the same Name and
// schedule.
type Job struct {
	// Name is the name of the lock and of the gocron job.
	Name string

	// Cron has five fields, six with seconds first, or a macro such as @daily.
	Cron string
	// Timezone is the IANA name of Cron's time zone. The default is UTC, whatever the location of
	// the scheduler or the host.
	Timezone string

	// Every is an interval of whole seconds. Runs start at its multiples in UTC, regardless of when
	// the scheduler started.
	Every time.Duration

	// Task performs one run. run.Key() identifies the run, and run.Fence() is its fencing token. ctx
	// is canceled when the scheduler stops, and before another scheduler can acquire the lock. The
	// run is recorded as complete only if Task returns nil while the lock is held.
	Task func(ctx context.Context, run *client.Job) error

	// LockOptions are passed to [client.Client.BeginJob], for example [client.MaxHold].
	LockOptions []client.LockOption
}

// NewJob adds job to s, so that each scheduled run completes once across all schedulers. It sends no
// request.
//
// When a run is due, one scheduler executes it while the others wait. If the task fails, panics or
// loses its lock, the next scheduler attempts the run. After a success, the others skip the run and
// pass a *[client.DoneError] to their gocron.AfterLockError listeners, which also receive all other
// errors that prevent a run. Runs never overlap; of those that become due during a long run or an
// outage, at most the latest is executed.
//
// NewJob overrides gocron.WithName and the locker options in opts. s must not have an elector.
func NewJob(s gocron.Scheduler, c *client.Client, job Job, opts ...gocron.JobOption) (gocron.Job, error) {
	if err := job.validate(); err != nil {
		return nil, fmt.Errorf("invalid job %q: %w", job.Name, err)
	}
	if s == nil || c == nil {
		return nil, fmt.Errorf("failed to add job %q: the scheduler and the client must not be nil", job.Name)
	}
	job.LockOptions = slices.Clone(job.LockOptions)
	l := &locker{client: c, job: job, slot: make(chan struct{}, 1)}
	definition, start := job.schedule()
	added, err := s.NewJob(definition, gocron.NewTask(l.task), slices.Concat(start, opts, []gocron.JobOption{
		gocron.WithName(job.Name), gocron.WithDistributedJobLocker(l), gocron.WithDisabledDistributedJobLocker(false),
	})...)
	if errors.Is(err, gocron.ErrCronJobParse) {
		return nil, fmt.Errorf("invalid job %q: the expression %q: %w", job.Name, job.Cron, err)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to add job %q: %w", job.Name, err)
	}
	return added, nil
}

// validate rejects jobs that gocron would accept but that coordd would reject at every run.
func (j Job) validate() error {
	if err := subjects.CheckName(j.Name); err != nil {
		return fmt.Errorf("the name %w", err)
	}
	switch {
	case j.Task == nil:
		return errors.New("the task is nil")
	case (j.Cron == "") == (j.Every == 0):
		return errors.New("set exactly one of Cron and Every")
	case j.Every < 0 || j.Every%time.Second != 0:
		return fmt.Errorf("the interval %v is not a positive number of whole seconds", j.Every)
	case j.Every != 0 && j.Timezone != "":
		return errors.New("intervals are aligned in UTC; use Cron with Timezone")
	case strings.Contains(j.Cron, "TZ="):
		return fmt.Errorf("the expression %q contains a time zone; set Timezone instead", j.Cron)
	case strings.Contains(j.Cron, "@every"):
		return fmt.Errorf("the expression %q is an interval; set Every instead", j.Cron)
	case j.Timezone == "Local" || j.Timezone == "localtime":
		return fmt.Errorf("the time zone %q depends on the host; use an IANA name such as Europe/Berlin", j.Timezone)
	}
	_, err := time.LoadLocation(j.Timezone)
	return err
}

// schedule returns the gocron schedule that matches the job's keys.
func (j Job) schedule() (gocron.JobDefinition, []gocron.JobOption) {
	if j.Every == 0 {
		return gocron.CronJob("CRON_TZ="+cmp.Or(j.Timezone, "UTC")+" "+j.Cron, true), nil
	}
	// An unaligned start could lie on the boundary between two keys, where jitter skips runs.
	start := gocron.WithStartDateTimePast(time.Now().Truncate(j.Every))
	return gocron.DurationJob(j.Every), []gocron.JobOption{gocron.WithStartAt(start)}
}

// locker is the gocron.Locker and gocron.Lock of one job in one scheduler.
type locker struct {
	client *client.Client
	job    Job

	// slot is full from Lock to Unlock. gocron passes nothing from Lock to the task, so only one run
	// may be in that state, even after its lock is lost.
	slot chan struct{}
	run  atomic.Pointer[client.Job]
}

// Lock acquires the lock for the run that is due, unless that run is complete.
func (l *locker) Lock(ctx context.Context, _ string) (gocron.Lock, error) {
	select {
	case l.slot <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	run, err := l.begin(ctx)
	if err != nil {
		<-l.slot
		return nil, err
	}
	l.run.Store(run)
	return l, nil
}

// begin retries the request for the key through outages; BeginJob does so itself.
func (l *locker) begin(ctx context.Context) (*client.Job, error) {
	for {
		key, err := l.key(ctx)
		if err == nil {
			return l.client.BeginJob(ctx, l.job.Name, key, l.job.LockOptions...)
		}
		if !errors.Is(err, client.ErrNoLeader) && !errors.Is(err, client.ErrTimeout) && !errors.Is(err, client.ErrBusy) {
			return nil, err
		}
		select {
		case <-time.After(keyBackoff):
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}

func (l *locker) key(ctx context.Context) (string, error) {
	if l.job.Every != 0 {
		return l.client.PeriodKey(ctx, l.job.Name, l.job.Every)
	}
	return l.client.CronKey(ctx, l.job.Name, l.job.Cron, l.job.Timezone, 0)
}

// task runs the job's task and records its success. gocron calls Unlock afterwards, also after a
// panic.
func (l *locker) task(ctx context.Context) error {
	run := l.run.Load()
	if run == nil {
		return fmt.Errorf("job %q did not run: gocron ignores job locks in a scheduler with an elector; remove the elector, or use Elector.Task", l.job.Name)
	}
	inner, cancel := bind(ctx, run.Context())
	defer cancel()
	if inner.Err() != nil {
		return fmt.Errorf("job %q did not run: %w", l.job.Name, context.Cause(inner))
	}
	if err := l.job.Task(inner, run); err != nil {
		return errors.Join(err, run.Valid())
	}
	// Record finished work even if the scheduler is stopping.
	return run.Done(context.WithoutCancel(ctx))
}

// Unlock releases the lock, unless the task has completed and thereby released it.
func (l *locker) Unlock(ctx context.Context) error {
	defer func() { <-l.slot }()
	return l.run.Swap(nil).Unlock(ctx)
}
