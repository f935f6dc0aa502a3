package gocronlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/client"
)

// maxEvery is the longest period that coordd accepts.
const maxEvery = 365 * 24 * time.Hour

// zoneName matches the time zone names that coordd accepts.
var zoneName = regexp.MustCompile(`^[A-Z][\w+-]*(/[\w+-]+)*$`)

// Job describes a scheduled job. Set either Cron or Every. All schedulers must use the same Name and
// schedule.
type Job struct {
	// Name is the name of the lock and of the gocron job.
	Name string

	// Cron has five fields, six with seconds first, or a macro such as @daily, in gocron's dialect.
	Cron string
	// Timezone is the IANA name of Cron's time zone. The default is UTC, whatever the location of
	// the scheduler or the host.
	Timezone string

	// Every is an interval of whole seconds, up to 365 days. Runs start at its multiples in UTC,
	// regardless of when the scheduler started.
	Every time.Duration

	// Task performs one run. run.Key() identifies the run, run.ScheduledTime() is its time, and
	// run.Fence() is its fencing token. ctx is canceled when the scheduler stops, and before another
	// scheduler can acquire the lock. The run gets its mark only if Task returns nil while
	// the lock is held. Any other result is recorded as a failed attempt.
	Task func(ctx context.Context, run *client.Job) error

	// LockOptions are passed to [client.Client.BeginJob], for example [client.ByTime] and
	// [client.MaxHold].
	LockOptions []client.LockOption
}

// NewJob adds job to s, so that each scheduled run completes once across all schedulers. It sends no
// request.
//
// When a run is due, one scheduler executes it while the others wait. If the task fails, panics or
// loses its lock, the next scheduler attempts the run. Each scheduler makes one attempt, unless RunNow
// requests another. After a success, the others skip the run and pass a *[client.DoneError] to their
// gocron.AfterLockError listeners, which also receive all other errors that prevent a run. Runs never
// overlap; of those that become due during a long run or an outage, at most the latest is executed.
// For a scheduler with a job limit, see [ErrStandby].
//
// NewJob returns an error for a job with Cron if the program links a cron library whose results
// could change the job keys.
//
// NewJob overrides gocron.WithName and the locker options in opts. s must not have an elector.
func NewJob(s gocron.Scheduler, c *client.Client, job Job, opts ...gocron.JobOption) (gocron.Job, error) {
	if err := job.validate(); err != nil {
		return nil, fmt.Errorf("invalid job %q: %w", job.Name, err)
	}
	if s == nil || c == nil {
		return nil, fmt.Errorf("failed to add job %q: the scheduler and the client must not be nil", job.Name)
	}
	if job.Cron != "" {
		if err := libraryError(); err != nil {
			return nil, fmt.Errorf("failed to add job %q: %w", job.Name, err)
		}
	}
	warnIfLimitIsUndetectable()
	job.LockOptions = slices.Clone(job.LockOptions)
	table, err := newTimetable(job)
	if err != nil {
		return nil, fmt.Errorf("invalid job %q: the expression %q: %w", job.Name, job.Cron, err)
	}
	l := &locker{client: c, scheduler: s, job: job, timetable: table, starts: newStartLog(table),
		active: make(chan struct{}, 1)}
	definition, opts := job.schedule(opts)
	added, err := s.NewJob(definition, gocron.NewTask(l.task), slices.Concat(opts, []gocron.JobOption{
		gocron.WithName(job.Name), gocron.WithDistributedJobLocker(l), gocron.WithDisabledDistributedJobLocker(false),
	})...)
	if err != nil {
		return nil, fmt.Errorf("failed to add job %q: %w", job.Name, err)
	}
	l.added.Store(&added)
	return added, nil
}

// validate rejects jobs that gocron would accept but that coordd would reject at every run.
func (j Job) validate() error {
	if err := subjects.CheckName(j.Name); err != nil {
		return fmt.Errorf("name %w", err)
	}
	switch {
	case j.Task == nil:
		return errors.New("the task is nil")
	case (j.Cron == "") == (j.Every == 0):
		return errors.New("set exactly one of Cron and Every")
	case j.Every < 0 || j.Every%time.Second != 0:
		return fmt.Errorf("the interval %v is not a positive number of whole seconds", j.Every)
	case j.Every > maxEvery:
		return fmt.Errorf("the interval %v is longer than 365 days", j.Every)
	case j.Every != 0 && j.Timezone != "":
		return errors.New("intervals are aligned in UTC; use Cron with Timezone")
	case strings.Contains(j.Cron, "TZ="):
		return fmt.Errorf("the expression %q contains a time zone; set Timezone instead", j.Cron)
	case strings.Contains(j.Cron, "@every"):
		return fmt.Errorf("the expression %q is an interval; set Every instead", j.Cron)
	case j.Timezone == "Local" || j.Timezone == "localtime":
		return fmt.Errorf("the time zone %q depends on the host; use an IANA name such as Europe/Berlin", j.Timezone)
	case j.Timezone != "" && !zoneName.MatchString(j.Timezone):
		return fmt.Errorf("unknown time zone %q; use an IANA name such as Europe/Berlin", j.Timezone)
	}
	_, err := time.LoadLocation(j.Timezone)
	return err
}

// schedule returns the gocron schedule that matches the job's keys, and opts with the options that
// this schedule requires.
func (j Job) schedule(opts []gocron.JobOption) (gocron.JobDefinition, []gocron.JobOption) {
	if j.Every == 0 {
		return gocron.CronJob(j.zonedCron(), true), opts
	}
	// gocron.WithStartAtGrace measures from this start time.
	start := gocron.WithStartAt(gocron.WithStartDateTimePast(time.Now().Truncate(j.Every)))
	opts = append([]gocron.JobOption{start}, opts...)
	opts = append(opts, gocron.WithCronImplementation(alignedInterval(j.Every)))
	return gocron.CronJob("@every "+j.Every.String(), false), opts
}

// alignedInterval is a gocron.Cron for the multiples of an interval. A gocron.DurationJob keeps the
// offset of its first start, which can be the boundary between two keys, where jitter skips runs.
type alignedInterval time.Duration

// IsValid accepts any expression, because the expression is only a label.
func (alignedInterval) IsValid(string, *time.Location, time.Time) error { return nil }

// Next returns the first multiple after last. The result keeps last's UTC offset, because gocron
// omits a start whose local time repeats at the end of daylight saving time.
func (a alignedInterval) Next(last time.Time) time.Time {
	table := timetable{every: time.Duration(a)}
	return table.next(last).In(time.FixedZone(last.Zone()))
}

func (j Job) zonedCron() string { return "CRON_TZ=" + cmp.Or(j.Timezone, "UTC") + " " + j.Cron }
