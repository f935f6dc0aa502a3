package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// onceFlags are the flags of `lock run` for run-once jobs.
type onceFlags struct {
	key            string // for per, set from the first response
	cron, timezone string
	per, keep      time.Duration
	quiet          bool
	byTime         bool

	started        time.Time // command start time; selects the scheduled run for cron
	enabled        bool
	byTimeGiven    bool
	warnings       string // all printed warnings
	exitOnConflict bool   // exit with --conflict-code if the job is already running
}

func (o *onceFlags) add(f *pflag.FlagSet) {
	f.StringVar(&o.key, "once", "",
		"run the command only if this job key is not marked done, and mark it done on success")
	f.StringVar(&o.cron, "once-cron", "",
		"cron expression, such as '0 2 * * *'; like --once, but keyed by the most recent scheduled time")
	f.StringVar(&o.timezone, "timezone", "", "time zone for --once-cron, such as Europe/Berlin (default UTC)")
	f.DurationVar(&o.per, "once-per", 0,
		"run at most once per interval (such as 1h or 1d), according to the cluster's clock")
	f.DurationVar(&o.keep, "once-keep", 0, "how long to keep the mark (default 35 days; "+
		"with --once-cron or --once-per, 10 times the interval, minimum 1h)")
	f.BoolVar(&o.quiet, "quiet", false, "print only warnings if the job is already done or running")
	f.BoolVar(&o.byTime, "once-by-time", false, "identify a run of --once-cron by its scheduled time alone, so that "+
		"a time in both an old and a new schedule runs once; set to false if several schedules share the lock")
	commandLineOnly(f, "once", "once-cron", "timezone", "once-per", "once-keep", "quiet", "once-by-time")
}

func (o *onceFlags) check(f *pflag.FlagSet, run *lockRunFlags) error {
	keyed := f.Changed("once")
	periodic := f.Changed("once-per")
	scheduled := f.Changed("once-cron")
	o.started = time.Now()
	o.enabled = keyed || periodic || scheduled
	o.byTimeGiven = f.Changed("once-by-time")
	o.exitOnConflict = f.Changed("conflict-code") || run.conflictCode != exitConflict
	switch {
	case !o.enabled && (f.Changed("once-keep") || o.quiet):
		return usagef("--once-keep and --quiet require --once, --once-cron or --once-per")
	case !scheduled && f.Changed("timezone"):
		return usagef("--timezone requires --once-cron")
	case o.byTimeGiven && !scheduled && !keyed: // --once can name a scheduled run by its key
		return usagef("--once-by-time requires --once-cron or --once")
	case !o.enabled:
	case keyed && periodic:
		return usagef("--once cannot be combined with --once-per")
	case scheduled && (keyed || periodic):
		return usagef("--once-cron cannot be combined with --once or --once-per")
	case scheduled && o.cron == "":
		return usagef("invalid --once-cron: must not be empty")
	case f.Changed("timezone") && o.timezone == "":
		return usagef("invalid --timezone: must not be empty")
	case keyed && subjects.CheckName(o.key) != nil:
		return usagef("invalid --once: key %w", subjects.CheckName(o.key))
	case periodic && (o.per < time.Second || o.per > verb.MaxPeriod || o.per%time.Second != 0):
		return usagef("invalid --once-per %v: must be a whole number of seconds between 1s and 8760h", o.per)
	case f.Changed("once-keep") && (o.keep < max(time.Second, o.per) || o.keep > verb.MaxKeep):
		return usagef("invalid --once-keep %v: must be between %v and 87600h", o.keep, max(time.Second, o.per))
	case run.shared || run.limit != 0:
		return usagef("--shared and --limit cannot be used for a run-once job, which requires an exclusive lock")
	case run.holdAtLeast != 0:
		return usagef(
			"--hold-at-least cannot be used for a run-once job: the mark already prevents a second run")
	case run.onLost == "ignore":
		return usagef("--on-lost ignore cannot be used for a run-once job: the next holder could run it concurrently")
	}
	return nil
}

// jobStarter is a session, or a client with its default session.
type jobStarter interface {
	PeriodKey(ctx context.Context, name string, period time.Duration) (string, error)
	BeginJob(ctx context.Context, name, key string, opts ...client.LockOption) (*client.Job, error)
}

// reportRejectedSession returns the error of a job whose session a quota has rejected. The client
// library records that failure, or finds that the run is already done.
func (o *onceFlags) reportRejectedSession(ctx context.Context, cl *client.Client, name string, rejection error) error {
	hold, err := o.begin(ctx, cl, name, []client.LockOption{client.Wait(0)})
	if err == nil { // the quota has room again
		err = hold.(*client.Job).Fail(ctx, commandFailure{-1, verb.StartRejected(coorddv1.CodeQuota)})
		return errors.Join(rejection, err)
	}
	if _, done := errors.AsType[*client.DoneError](err); done {
		return err
	}
	return rejection
}

// begin acquires the lock, unless the job is already done.
func (o *onceFlags) begin(
	ctx context.Context, s jobStarter, name string, opts []client.LockOption,
) (_ client.Hold, err error) {
	ctx = callopt.With(ctx, func(call *callopt.Options) {
		call.OnWarning = func(warning string) { o.warn(name, warning) }
	})
	o.warn(name, scalar.JobKeyWarning(o.key)) // a leader of 0.5.0 or earlier does not check the key
	// A retry after an outage keeps the period's key and the schedule's start time.
	if o.per != 0 && o.key == "" {
		o.key, err = s.PeriodKey(ctx, name, o.per)
		if err != nil {
			return nil, err
		}
	}
	ctx = callopt.With(ctx, func(call *callopt.Options) { call.Waited = time.Since(o.started) })
	if o.cron != "" {
		opts = append(opts, client.Cron(o.cron, o.timezone))
	}
	if o.byTimeGiven {
		opts = append(opts, client.ByTime(o.byTime))
	}
	if o.keep != 0 {
		opts = append(opts, client.KeepMark(o.keep))
	}
	j, err := s.BeginJob(ctx, name, o.key, opts...)
	if err != nil {
		return nil, err
	}
	return j, nil
}

// zoneWarning returns a warning if --once-cron defaults to UTC on a machine whose scheduler
// probably uses another zone.
func (o *onceFlags) zoneWarning() string {
	_, offset := o.started.Zone()
	_, otherSeason := o.started.AddDate(0, 6, 0).Zone()
	if o.cron == "" || o.timezone != "" || offset == 0 && otherSeason == 0 {
		return ""
	}
	return "--once-cron is evaluated in UTC, but this machine uses another time zone; " +
		"set --timezone to the zone of your scheduler"
}

// warn prints a warning once, also with --quiet.
func (o *onceFlags) warn(name, warning string) {
	if strings.Contains(o.warnings, warning) {
		return
	}
	o.warnings += warning + "\n"
	if o.per != 0 {
		fmt.Fprintf(os.Stderr, "coordd: --once-per: %s; use --once-cron\n", warning)
		return
	}
	fmt.Fprintf(os.Stderr, "coordd: warning: %s: %s\n", columnText(name), warning)
}

// jobSkipped describes why a job was skipped. It does not indicate a failure.
type jobSkipped struct{ state, remedy string }

func (l jobSkipped) Error() string { return l.state + l.remedy }

// skipped returns a jobSkipped if err means that the job is done or running elsewhere, and nil
// otherwise.
func (o *onceFlags) skipped(name string, err error) error {
	job := func(key string) string { return columnText(name) + " " + columnText(key) }
	if done, ok := errors.AsType[*client.DoneError](err); ok {
		at, layout := done.Mark.DoneAt.Local(), time.TimeOnly
		if at.Format(time.DateOnly) != time.Now().Format(time.DateOnly) {
			layout += " on " + time.DateOnly
		}
		return jobSkipped{state: fmt.Sprintf("%s: already done by %s at %s",
			job(done.Mark.Key), columnText(cmp.Or(done.Mark.Owner, unnamedOwner)), at.Format(layout))}
	}
	locked, ok := errors.AsType[*client.LockedError](err)
	running, hasKey := errors.AsType[*verb.JobError](err)
	if ok && hasKey && errors.Is(err, client.ErrRunning) && !o.exitOnConflict {
		return jobSkipped{
			state: fmt.Sprintf("%s: already being run by %s (fence %d)",
				job(running.Key), columnText(cmp.Or(locked.Holder, unnamedOwner)), locked.Fence),
			remedy: "; use --wait to take over if that run fails",
		}
	}
	return nil
}

// markJob stores the mark of a job whose command exited with 0 while holding the lock.
func markJob(j *client.Job, end supervise.Result, sigs <-chan os.Signal) error {
	// Many programs exit with 0 on a stop signal even if their work is unfinished.
	if end.Interrupted {
		return errors.New("the command was interrupted by a signal")
	}
	if end.KilledOrphans && !compat.JobOrphans.Enabled() {
		return errors.New("the command left background processes that had to be killed; " +
			"make the command wait for them, use --keep-daemons, or " + compat.JobOrphans.Hint("mark the job done"))
	}
	wait := newInterruptible(sigs) // only a second signal aborts the request
	defer wait.stop()
	return j.Done(context.Background())
}

// commandFailure is the failure report for a job's command.
type commandFailure struct {
	code   int // negative if the command has no exit code
	reason string
}

func (f commandFailure) Error() string         { return f.reason }
func (f commandFailure) FailureReason() string { return f.reason }
func (f commandFailure) ExitCode() int         { return f.code }

// commandFailureOf explains why a command with the given result did not complete its job.
func commandFailureOf(end supervise.Result, err error, maxHoldReached bool) error {
	_, signaled := errors.AsType[exitStatus](err)
	switch {
	case errors.Is(err, supervise.ErrNotStarted):
		return notStarted("", err)
	case signaled:
		return commandFailure{-1, "interrupted before the command started"}
	case err != nil:
		return commandFailure{-1, "command could not be supervised"}
	case end.Lost && maxHoldReached:
		return commandFailure{end.Code, "--max-hold reached"}
	case end.Lost:
		return commandFailure{end.Code, "lock was about to expire"}
	case end.Interrupted:
		return commandFailure{end.Code, "interrupted by a signal"}
	case end.Code == 0 && end.KilledOrphans && !compat.JobOrphans.Enabled():
		return commandFailure{0, "background processes were killed"}
	}
	return commandFailure{end.Code, "command failed"}
}

// failJob reports a failure and releases the lock, unless the job has completed.
func failJob(j *client.Job, s *client.Session, cause error, sigs <-chan os.Signal) error {
	held := j.Valid() == nil
	wait := newInterruptible(sigs) // only a second signal aborts the request
	defer wait.stop()
	ctx, cancel := context.WithTimeout(context.Background(), s.Remaining())
	defer cancel()
	if err := j.Fail(ctx, cause); held {
		return err
	}
	return nil // the loss or the rejected mark has been reported
}

const (
	// startErrorDelay lets the other hosts of a schedule acquire the lock first. A host that does not
	// wait would skip the run if it met the brief hold of a command that cannot start.
	startErrorDelay = time.Second
	// startErrorLimit bounds the time to record a command that cannot start, including the delay.
	startErrorLimit = 3 * time.Second
)

// recordStartError records a failed attempt of a job whose command cannot start. It never waits for
// the lock or through an outage, so that the exit code reaches the scheduler promptly.
func (c *clientFlags) recordStartError(name string, o *lockRunFlags, cause startError, errOut io.Writer) {
	o.waitFor = 0
	o.waitForever = false
	ctx, cancel := context.WithTimeout(context.Background(), startErrorLimit)
	defer cancel()
	result := make(chan error, 1)
	go func() { // may run until the process exits
		time.Sleep(startErrorDelay)
		h, err := c.acquire(ctx, name, o)
		if err == nil {
			err = h.lock.(*client.Job).Fail(ctx, cause)
			closeWithTimeout(h.client)
		}
		result <- err
	}()
	var err error
	select {
	case err = <-result:
	case <-time.After(startErrorLimit + time.Second): // a diagnosis or the cleanup has outlasted ctx
		err = context.DeadlineExceeded
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the cluster did not respond within %v", startErrorLimit)
	}
	if skipped, ok := errors.AsType[jobSkipped](err); ok {
		err = errors.New(skipped.state)
	}
	if err != nil {
		fmt.Fprintf(errOut, "coordd: the failure was not recorded: %v\n", err)
	}
}

func lockMarksCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "marks [PREFIX]", Short: "List the marks of run-once jobs", Args: atMost(1),
		Long: "List the marks of run-once jobs, sorted by lock name and key. A mark states that\n" +
			"the run with its key is done. PREFIX filters by lock name.",
		Example: "  coordd lock marks nightly", ValidArgsFunction: c.completeNames(markedNames)}
	var p pageFlags
	p.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return list(c, cmd, &p, &listing[*coorddv1.LockMarksReply]{
			field:   "marks",
			prefix:  strings.Join(args, ""),
			header:  []string{"NAME", "KEY", "OWNER", "FENCE", "DONE", "EXPIRES"},
			request: listMarks,
			rows: func(r *coorddv1.LockMarksReply) (rows [][]string) {
				for _, k := range r.GetMarks() {
					rows = append(rows, []string{columnText(k.GetName()), columnText(k.GetKey()),
						columnText(k.GetOwner()), strconv.FormatUint(k.GetFence(), 10),
						k.GetDoneAt().AsTime().Local().Format(time.RFC3339),
						k.GetExpiresIn().AsDuration().Round(time.Second).String()})
				}
				return rows
			},
		})
	}
	return cmd
}

func listMarks(
	ctx context.Context, o *client.Operator, prefix string, size uint32, token string,
) (*coorddv1.LockMarksReply, error) {
	return read(ctx, o, verb.LockMarks, "",
		&coorddv1.LockMarksRequest{Prefix: prefix, PageSize: size, PageToken: token}, &coorddv1.LockMarksReply{})
}

// markedNames lists the locks that have marks, for shell completion.
func markedNames(ctx context.Context, o *client.Operator, typed string) (names []string, err error) {
	r, err := listMarks(ctx, o, typed, completionPage, "")
	for _, k := range r.GetMarks() {
		names = append(names, k.GetName())
	}
	return slices.Compact(names), err
}

func lockUnmarkCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "unmark NAME [KEY]",
		Short:             "Delete a mark so that a job can run again",
		Args:              atMost(2),
		Example:           "  coordd lock unmark nightly 2026-12-22T02:00:00Z/cron/24h\n  coordd lock unmark nightly --all",
		ValidArgsFunction: c.completeNames(markedNames),
	}
	all := cmd.Flags().Bool("all", false, "delete all marks for the lock")
	byTime := cmd.Flags().Bool("by-time", false,
		"delete the marks of all cron keys with the scheduled time of KEY")
	commandLineOnly(cmd.Flags(), "all", "by-time")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || *all == (len(args) == 2) {
			return usagef("unmark requires a lock name and either a key or --all")
		}
		if *all && *byTime {
			return usagef("--by-time cannot be combined with --all")
		}
		name, key := args[0], strings.Join(args[1:], "")
		if err := checkName("lock", name); err != nil {
			return err
		}
		if err := subjects.CheckName(key); err != nil && !*all {
			return usagef("job key %w", err)
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LockUnmarkReply, error) {
			if *byTime {
				if err := rolling.RequireUnmarkByTime(ctx, o, name); err != nil {
					return nil, err
				}
			}
			req := &coorddv1.LockUnmarkRequest{Key: key, All: *all, ByTime: *byTime}
			r := &coorddv1.LockUnmarkReply{}
			return r, o.Execute(ctx, verb.LockUnmark.Name, name, req, r)
		}, func(r *coorddv1.LockUnmarkReply) error {
			// Scripts match this released text.
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "completion records deleted: %d\n", r.GetDeleted())
			return err
		})
	}
	return cmd
}
