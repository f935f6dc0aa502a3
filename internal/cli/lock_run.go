package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client"
)

func lockRunCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run NAME [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command while holding a lock", SuggestFor: []string{"acquire", "take", "obtain", "hold"},
		Long: "Acquire a lock, run COMMAND, and release the lock when COMMAND exits. The lock\n" +
			"is renewed while COMMAND runs. Without --wait, exit immediately if it is held.\n\n" +
			"COMMAND runs in a separate process group. Processes that it leaves behind are\n" +
			"terminated before the lock is released. Processes owned by another user (sudo)\n" +
			"cannot be terminated and are reported instead.\n\n" +
			"Environment variables passed to COMMAND:\n" +
			"  COORDD_FENCE      fencing token; pass it to the protected resource\n" +
			"  COORDD_FENCES     comma-separated tokens of nested runs, outermost first\n" +
			"  COORDD_LOCK       lock name\n" +
			"  COORDD_NAMESPACE  namespace of the lock\n" +
			"  COORDD_SESSION    session ID\n" +
			"  COORDD_DEADLINE   initial lock expiry, in Unix milliseconds; renewals\n" +
			"                    extend the lock but do not update this value\n" +
			"  COORDD_ONCE_KEY   job key, for run-once jobs\n" +
			"  COORDD_ONCE_TIME  scheduled time of a cron or period job (RFC 3339, UTC)\n\n" +
			"If renewals fail, COMMAND receives SIGTERM shortly before the lock expires (see\n" +
			"--grace) and SIGKILL at expiry, before another client can acquire the lock. If\n" +
			"the lock has already been lost, COMMAND receives both signals immediately. It is\n" +
			"terminated by the time the lock expires, even if coordd itself is stopped or\n" +
			"killed. On Linux, this also applies to its descendants.\n\n" +
			"With --once, --once-cron or --once-per, only one host runs the job for each key.\n" +
			"The job is marked done if COMMAND exits with 0 and no leftover processes had to\n" +
			"be killed. Otherwise the next invocation retries it. coordd exits with 0 if the\n" +
			"job is done, or if it is running and neither --wait nor --conflict-code is set.\n" +
			"For a scheduled job, pass the scheduler's expression to --once-cron.\n" +
			"`coordd job get` shows the recent attempts. A COMMAND that cannot be started is\n" +
			"recorded as a failed attempt if that is possible within 3s, whatever --wait is.\n\n" +
			"The signals INT, TERM, HUP, QUIT, USR1, USR2, ALRM, WINCH and CONT are forwarded\n" +
			"to COMMAND. Duplicate stop signals, such as those from timeout(1), are ignored.\n" +
			"TSTP is forwarded only if there is no terminal. On a terminal, Ctrl-Z suspends\n" +
			"both coordd and COMMAND. If they stay suspended for longer than --ttl, the lock\n" +
			"expires and COMMAND is killed.\n\n" +
			"The exit code is that of COMMAND, or:\n" +
			"  3         lock not acquired (--conflict-code)\n" +
			"  4         lock lost (--lost-code)\n" +
			"  5         no leader, or cluster unreachable (--unreachable-code)\n" +
			"  6         permission denied (--denied-code)\n" +
			"  126, 127  COMMAND could not be started\n" +
			"  128+n     COMMAND was killed by signal n",
		Annotations: map[string]string{annotationInterrupt: "own", annotationRunsChild: "yes"},
		Example: "  # Run now, or exit with code 3 if the lock is held\n" +
			"  coordd lock run orders/42 -- ./nightly-report\n\n" +
			"  # Wait up to ten minutes for the lock\n" +
			"  coordd lock run orders/42 --wait 10m -- ./nightly-report\n\n" +
			"  # Share the lock with other readers\n" +
			"  coordd lock run catalogue --shared --wait forever -- ./read-it\n\n" +
			"  # Allow at most four concurrent builds\n" +
			"  coordd lock run builders --limit 4 --wait forever -- make\n\n" +
			"  # Pass the fencing token to the protected resource\n" +
			"  coordd lock run db -- sh -c './migrate --fence $COORDD_FENCE'\n\n" +
			"  # Run a job once per key\n" +
			"  coordd lock run nightly --once 2026-12-22 -- ./nightly-report\n\n" +
			"  # Run a cron job on only one of several hosts; add --timezone unless they use UTC\n" +
			"  coordd lock run nightly --once-cron '0 2 * * *' --once-by-time " +
			"--max-hold 1h --wait 2h --quiet -- ./nightly-report",
		Args:              nameAndCommand,
		ValidArgsFunction: c.completeNames(lockNames),
	}
	var o lockRunFlags
	f := cmd.Flags()
	o.add(cmd)
	o.once.add(f)
	f.BoolVar(&o.shared, "shared", false, "acquire the lock in shared (read) mode")
	f.IntVar(&o.limit, "limit", 0, "use a semaphore with this many permits instead of a lock")
	f.IntVar(&o.count, "count", 1, "number of permits to acquire; requires --limit")
	f.DurationVar(&o.holdAtLeast, "hold-at-least", 0,
		"hold the lock for at least this long after the command starts, even if it exits sooner")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// Reject an explicit 0, so that a script that computes the limit does not silently get a
		// plain lock.
		if f.Changed("limit") && o.limit == 0 {
			return usagef("invalid --limit 0: must be positive")
		}
		if err := o.once.check(f, &o); err != nil {
			return err
		}
		path, err := c.prepareRun(cmd, args, "lock", &o)
		if cause, ok := errors.AsType[startError](err); ok && o.once.enabled {
			c.recordStartError(args[0], &o, cause, cmd.ErrOrStderr())
		}
		if err != nil {
			return err
		}
		return c.lockRun(args[0], path, args[1:], &o, cmd.ErrOrStderr())
	}
	return cmd
}

// nameAndCommand requires arguments of the form NAME -- COMMAND.
func nameAndCommand(cmd *cobra.Command, args []string) error {
	call := strings.TrimPrefix(cmd.CommandPath(), "coordd ")
	switch dash := cmd.ArgsLenAtDash(); {
	case dash < 0:
		return usagef("missing -- before the command: coordd %s NAME%s -- COMMAND [ARGUMENT...]",
			call, requiredFlags(cmd))
	case dash != 1:
		return usagef("%s requires exactly one name before --, got %d", call, dash)
	case len(args) < 2:
		return usagef("missing command after --")
	}
	return nil
}

// prepareRun validates the flags and the name, and resolves the command's path. The path is empty
// if no command was given.
func (c *clientFlags) prepareRun(
	cmd *cobra.Command, args []string, noun string, o *lockRunFlags,
) (path string, err error) {
	o.graceGiven = cmd.Flags().Changed("grace")
	if err = o.check(); err == nil {
		err = c.check()
	}
	if err == nil {
		err = checkName(noun, args[0])
	}
	if err != nil || len(args) == 1 {
		return "", err
	}
	if path, err = exec.LookPath(args[1]); err != nil {
		return "", notStarted(args[1], err)
	}
	return path, nil
}

// lockRun acquires the lock, runs the command and releases the lock.
func (c *clientFlags) lockRun(name, path string, argv []string, o *lockRunFlags, errOut io.Writer) error {
	warn := func(format string, args ...any) { fmt.Fprintf(errOut, "coordd: "+format+"\n", args...) }
	sigs := make(chan os.Signal, 64)
	signal.Notify(sigs, supervise.ForwardedSignals()...)
	defer signal.Stop(sigs)

	if warning := o.once.zoneWarning(); warning != "" {
		warn("%s", warning)
	}
	wait := newInterruptible(sigs)
	defer wait.stop()
	h, err := c.acquire(wait.ctx, name, o)
	if skipped, ok := errors.AsType[jobSkipped](err); ok {
		if !o.once.quiet {
			warn("%v", skipped)
		}
		return nil
	} else if err != nil {
		return wait.explain(err)
	}
	stopped := wait.stop()
	if err := o.writeSecretFile(h.session); err != nil {
		return errors.Join(err, h.client.Close())
	}
	defer o.removeSecretFile()

	run := supervise.NewRunID()
	watchdog, err := supervise.WatchdogCommand(run) // an error takes the path of a failed command
	opts := supervise.Options{
		Path:        path,
		Argv:        argv,
		Grace:       o.grace,
		KeepOnLost:  o.onLost == "ignore",
		KeepDaemons: o.keepDaemons,
		Warn:        warn,
		Watchdog:    watchdog,
		// Allow 10 ms of slack, because the two Remaining calls are not simultaneous.
		MaxHoldReached: func() bool {
			return o.maxHold > 0 && h.session.Remaining()-h.lock.Remaining() > 10*time.Millisecond
		},
		LossReason: h.lossReason,
		Explain:    o.explain,
		Env:        runEnv(name, h, run),
	}
	var end supervise.Result
	began := time.Now()
	if stopped != nil { // a signal raced with the grant: do not start the command
		err = exitStatus(128 + int(stopped.(syscall.Signal)))
	} else if err == nil {
		end, err = supervise.Run(h.lock, opts, sigs)
	}
	if job, ok := h.lock.(*client.Job); ok {
		cause := commandFailureOf(end, err, opts.MaxHoldReached())
		if err == nil && !end.Lost && end.Code == 0 {
			if err := markJob(job, end, sigs); err != nil {
				warn("the command succeeded, but the job was not marked done and may run again: %v", err)
				end.Code = o.lostCode
			}
		}
		if err := failJob(job, h.session, cause, sigs); err != nil {
			warn("failed to record the job's exit code: %v", err)
		}
	} else if err == nil && !end.Lost && h.verifyLost(sigs, errOut) {
		end.Lost = true
		warn("%s %q was lost before its release: %s",
			o.noun(), name, supervise.LossCause(h.lock.Context(), h.lossReason()))
	}
	if end.Lost {
		acknowledgeForcedRelease(h, c.timeout)
	} else if err == nil && !end.Interrupted {
		extendHold(h.lock, o.holdAtLeast-time.Since(began), sigs)
	}
	if cErr := h.close(sigs); cErr != nil && !end.Lost {
		warn("failed to confirm the release of %s %q (%v); it expires within %v", o.noun(), name, cErr, o.ttl)
	}
	switch {
	case errors.Is(err, supervise.ErrNotStarted):
		return notStarted(argv[0], err)
	case err != nil:
		return err
	case end.Lost && !opts.KeepOnLost:
		return exitStatus(o.lostCode)
	}
	return exitStatus(end.Code)
}

// extendHold implements --hold-at-least: it waits until left has elapsed, the lock is lost, or a
// stop signal arrives. This prevents a short job from running twice when it is scheduled on two
// hosts with slightly different clocks.
func extendHold(l client.Hold, left time.Duration, sigs <-chan os.Signal) {
	timer := time.NewTimer(left)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return
		case <-l.Context().Done():
			return
		case s := <-sigs:
			if supervise.IsStopSignal(s) {
				return
			}
		}
	}
}

// verifyLost reports whether the lock was lost before the work ended. The event of a forced release
// can be late or missing, and closing the session does not reveal the loss.
func (h *heldLock) verifyLost(sigs <-chan os.Signal, errOut io.Writer) bool {
	leaseEnd := time.Now().Add(h.lock.Remaining())
	if h.lock.Valid() != nil {
		return true
	}
	err := runBeforeExpiry(h.session, sigs, func() error { return h.lock.Verify(context.Background()) })
	switch {
	case errors.Is(err, errSecondSignal):
		h.abandoned = true
	case h.lock.Valid() != nil:
		return time.Now().Before(leaseEnd) // an expiry during the check does not affect the work
	case err != nil:
		fmt.Fprintf(errOut, "coordd: the work ended within its lease, but a forced release is not ruled out: %v\n", err)
	}
	return false
}

// close releases the lock, unless the user has already interrupted the cleanup.
func (h *heldLock) close(sigs <-chan os.Signal) error {
	if h.abandoned {
		return errSecondSignal
	}
	return closeBeforeExpiry(h.client, h.session, sigs)
}

var errSecondSignal = errors.New("interrupted by a second signal")

// closeBeforeExpiry closes the client's session, which releases its locks. It stops waiting for the
// response when the session expires or a second stop signal arrives.
func closeBeforeExpiry(c *client.Client, s *client.Session, sigs <-chan os.Signal) error {
	return runBeforeExpiry(s, sigs, c.Close)
}

// runBeforeExpiry returns the result of request, or nil if the session expires first.
func runBeforeExpiry(s *client.Session, sigs <-chan os.Signal, request func() error) error {
	// Read the remaining time first, because Close immediately invalidates the local session.
	timer := time.NewTimer(s.Remaining())
	defer timer.Stop()
	result := make(chan error, 1)
	go func() { result <- request() }() // may run until the process exits
	var stop supervise.StopRequest
	stop.Repeated() // record the first stop signal, so that duplicates are ignored
	for {
		select {
		case err := <-result:
			return err
		case s := <-sigs:
			if supervise.IsStopSignal(s) && stop.Repeated() {
				return errSecondSignal
			}
		case <-timer.C:
			return nil
		}
	}
}

// lossReason drains the session's events and returns the server's reason for the lock loss, or ""
// if none was reported.
func (h *heldLock) lossReason() (reason string) {
	for {
		select {
		case e, open := <-h.session.Events():
			switch {
			case !open:
				return reason
			case e.Kind == client.EventLost && e.Fence == h.lock.Fence():
				reason = e.Reason
			}
		default:
			return reason
		}
	}
}

// acknowledgeForcedRelease notifies the server that work under a force-released lock has stopped,
// which makes the lock available again. It waits up to limit for the release to complete.
// Otherwise, the server keeps the lock unavailable until the session would have expired.
func acknowledgeForcedRelease(h *heldLock, limit time.Duration) {
	if !errors.Is(context.Cause(h.lock.Context()), client.ErrForced) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_ = h.lock.Unlock(ctx) // returns ErrForced
	_ = retry(ctx, func() (retryable bool, err error) {
		info, err := h.client.LockInfo(ctx, h.lock.Name())
		if err == nil &&
			slices.ContainsFunc(info.Holders, func(x client.HolderInfo) bool { return x.Fence == h.lock.Fence() }) {
			return true, errors.New("lock is still held")
		}
		return false, err
	})
}

// interruptible provides a context that is canceled by the first stop signal. Cleanup has no time
// limit, but a second stop signal exits the process.
type interruptible struct {
	ctx      context.Context
	cancel   context.CancelFunc
	ended    chan struct{}
	done     chan struct{}
	received os.Signal // valid once ended is closed
}

func newInterruptible(sigs <-chan os.Signal) *interruptible {
	i := &interruptible{ended: make(chan struct{}), done: make(chan struct{})}
	i.ctx, i.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(i.ended)
		for stop := (supervise.StopRequest{}); ; {
			select {
			case s := <-sigs:
				switch {
				case s == syscall.SIGTSTP: // no command is running yet, so suspend this process
					_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
				case !supervise.IsStopSignal(s):
				case stop.Repeated():
					supervise.ExitBy(s)
				case i.received == nil:
					i.received = s
					i.cancel()
				}
			case <-i.done:
				return
			}
		}
	}()
	return i
}

// stop stops watching for signals. It returns the signal that canceled the context, or nil.
func (i *interruptible) stop() os.Signal {
	select {
	case <-i.done:
	default:
		close(i.done)
	}
	<-i.ended
	i.cancel()
	return i.received
}

// explain replaces err with exit code 128+n if signal n interrupted the operation.
func (i *interruptible) explain(err error) error {
	if s := i.stop(); s != nil {
		return exitStatus(128 + int(s.(syscall.Signal)))
	}
	return err
}

// notStarted returns the error for a command that was not found (exit code 127) or is not
// executable (126).
func notStarted(command string, err error) error {
	code := 126
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		code = 127
	}
	if f, ok := errors.AsType[*exec.Error](err); ok {
		err = f.Err
	}
	err = fmt.Errorf("failed to start %q: %w", command, err)
	if strings.Contains(command, " ") {
		err = fmt.Errorf("%w; pass the command and its arguments as separate words, or use sh -c", err)
	}
	return &failure{exit: code, code: "BAD_REQUEST", err: startError{err, code}}
}

// startError is the failure of a command that could not be started.
type startError struct {
	error
	code int
}

func (e startError) Unwrap() error         { return e.error }
func (e startError) FailureReason() string { return "command could not be started" }
func (e startError) ExitCode() int         { return e.code }

// runEnv returns the environment for a command that runs under a lock.
func runEnv(name string, h *heldLock, run string) []string {
	set := lockVariables(name, h.session.Token().Namespace, h.lock)
	set["COORDD_SESSION"] = strconv.FormatUint(h.session.ID(), 10)
	if job, ok := h.lock.(*client.Job); ok {
		set["COORDD_ONCE_KEY"] = job.Key()
		set["COORDD_ONCE_TIME"] = "" // hides the time of an enclosing job
		if at := job.ScheduledTime(); !at.IsZero() {
			set["COORDD_ONCE_TIME"] = at.Format(time.RFC3339)
		}
	}
	return supervise.Environ(run, set)
}

// lockVariables returns the environment variables that describe a held lock.
func lockVariables(name, namespace string, l client.Hold) map[string]string {
	fence := strconv.FormatUint(l.Fence(), 10)
	return map[string]string{
		"COORDD_FENCE":     fence,
		envFences:          strings.TrimPrefix(os.Getenv(envFences)+","+fence, ","),
		"COORDD_LOCK":      name,
		"COORDD_NAMESPACE": namespace,
		"COORDD_DEADLINE":  deadlineText(l),
	}
}

// deadlineText returns a lock's current expiry time in Unix milliseconds.
func deadlineText(l supervise.Hold) string {
	return strconv.FormatInt(time.Now().Add(l.Remaining()).UnixMilli(), 10)
}

// lockGuardCommand returns the hidden command `coordd lock guard RUN`, which runs the watchdog.
func lockGuardCommand() *cobra.Command {
	return &cobra.Command{
		Use:              "guard RUN",
		Hidden:           true,
		Args:             exactly(1),
		PersistentPreRun: withoutSettings,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := supervise.RunWatchdog(cmd.InOrStdin(), args[0]); err != nil {
				return usagef("%w", err)
			}
			return nil
		},
	}
}
