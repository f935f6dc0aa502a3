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
		Long: "Take a lock, run a command, release the lock. The command runs in a process group of its own and finds\n" +
			"in its environment COORDD_FENCE, COORDD_LOCK, COORDD_SESSION, COORDD_NAMESPACE and COORDD_DEADLINE (Unix\n" +
			"milliseconds, as of the start; the lock is renewed from then on). Signals go to the command. Whatever it\n" +
			"started is ended with it, before the lock is released; what another user runs (sudo) can't be, and is named.\n\n" +
			"While renewals fail the command goes on; it gets TERM when --grace is left of the lock's time and KILL\n" +
			"at its end, before anybody else can have the lock. When the lock is known to be gone both come at once.\n\n" +
			"With --once, --once-cron or --once-per, one machine runs the job of a key (COORDD_ONCE_KEY). The job is marked\n" +
			"as done if the command exits with 0 and leaves no process that has to be killed; otherwise the next caller\n" +
			"retries. A caller exits with 0 if the job is done, or if the job is running and neither --wait nor\n" +
			"--conflict-code is set. For a job that a scheduler starts, use --once-cron with the scheduler's expression.\n\n" +
			"Exit code: the command's; 128 + n if signal n ended it; 126 or 127 if it can't be started; 3 if the lock\n" +
			"was not obtained, 4 if it was lost, 5 without a leader, 6 denied (3 to 6 can be moved, see below).\n\n" +
			"INT, TERM, HUP, QUIT, USR1, USR2, ALRM, WINCH and CONT go to the command (once, where `timeout` sends two);\n" +
			"so does TSTP where there is no terminal. On one Ctrl-Z stops both: whoever stops a command for longer than\n" +
			"--ttl loses the lock and the command. It is ended in time also when coordd itself is stopped or killed (on\n" +
			"Linux all that it started).",
		Annotations: map[string]string{annotationInterrupt: "own", annotationRuns: "yes"},
		Example: "  coordd lock run billing/42 -- ./nightly-report            # at once, or exit code 3\n" +
			"  coordd lock run billing/42 --wait 10m -- ./nightly-report  # queue for it\n" +
			"  coordd lock run catalogue --shared --wait forever -- ./read-it\n" +
			"  coordd lock run builders --limit 4 --wait forever -- make\n" +
			"  coordd lock run db -- sh -c './migrate --fence $COORDD_FENCE'\n" +
			"  coordd lock run nightly --once 2026-12-22 -- ./nightly-report\n" +
			"  coordd lock run nightly --once-cron '0 2 * * *' --timezone Europe/Berlin --wait 1h --quiet -- ./nightly-report",
		Args:              nameAndCommand,
		ValidArgsFunction: c.completeNames(lockNames),
	}
	var o lockRunFlags
	f := cmd.Flags()
	o.add(cmd)
	o.once.add(f)
	f.BoolVar(&o.shared, "shared", false, "take the lock as a reader, together with other readers")
	f.IntVar(&o.limit, "limit", 0, "take permits of a semaphore that has N of them, instead of a lock")
	f.IntVar(&o.count, "count", 1, "with --limit: how many permits")
	f.DurationVar(&o.holdAtLeast, "hold-at-least", 0, "keep the lock for so long from the command's start on, however soon it ends")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if f.Changed("limit") && o.limit == 0 { // a count that came out as none is not a wish for a lock
			return usagef("--limit: 0 is not positive")
		}
		if err := o.once.check(f, &o); err != nil {
			return err
		}
		path, err := c.beforeRun(cmd, args, "lock", &o)
		if err != nil {
			return err
		}
		return c.lockRun(args[0], path, args[1:], &o, cmd.ErrOrStderr())
	}
	return cmd
}

// nameAndCommand demands a name, two dashes, and a command.
func nameAndCommand(cmd *cobra.Command, args []string) error {
	call := strings.TrimPrefix(cmd.CommandPath(), "coordd ")
	switch dash := cmd.ArgsLenAtDash(); {
	case dash < 0:
		return usagef("put -- before the command: coordd %s NAME -- COMMAND [ARGUMENT...]", call)
	case dash != 1:
		return usagef("%s takes one name before --, not %d", call, dash)
	case len(args) < 2:
		return usagef("there is no command after --")
	}
	return nil
}

// beforeRun checks what was given for something that runs a command, and finds that. Without one path is empty.
func (c *clientFlags) beforeRun(cmd *cobra.Command, args []string, what string, o *lockRunFlags) (path string, err error) {
	o.graceGiven = cmd.Flags().Changed("grace")
	if err = o.check(); err == nil {
		err = c.check()
	}
	if err == nil {
		err = checkName(what, args[0])
	}
	if err != nil || len(args) == 1 {
		return "", err
	}
	if path, err = exec.LookPath(args[1]); err != nil {
		return "", notStarted(args[1], err)
	}
	return path, nil
}

// lockRun takes the lock, runs the command and releases the lock.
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
	if late, ok := errors.AsType[jobSkipped](err); ok {
		if !o.once.quiet {
			warn("%v", late)
		}
		return nil
	} else if err != nil {
		return wait.explain(err)
	}
	stopped := wait.stop()
	if err := o.keepSecret(h.session); err != nil {
		return errors.Join(err, h.client.Close())
	}
	defer o.dropSecret()

	run := supervise.NewRunID()
	watchdog, err := supervise.WatchdogCommand(run)
	if err != nil {
		return errors.Join(err, h.client.Close())
	}
	opts := supervise.Options{Path: path, Argv: argv, Grace: o.grace, KeepOnLost: o.onLost == "ignore", KeepDaemons: o.keepDaemons, Warn: warn, Watchdog: watchdog,
		MaxHoldReached: func() bool { return o.maxHold > 0 && h.session.Remaining()-h.lock.Remaining() > 10*time.Millisecond }, // not read at one moment
		LossReason:     h.lossReason,
		Env:            runEnv(name, c.namespace, h, run)}
	var end supervise.Result
	began := time.Now()
	if stopped != nil { // a signal came when the lock did: nothing is started any more
		err = exitStatus(128 + int(stopped.(syscall.Signal)))
	} else {
		end, err = supervise.Run(h.lock, opts, sigs)
	}
	if job, ok := h.lock.(*client.Job); ok && err == nil && !end.Lost && end.Code == 0 {
		if err := markJob(job, end, sigs); err != nil {
			warn("the command ended with 0, but the job may run again: %v", err)
			end.Code = o.lostCode
		}
	}
	if end.Lost {
		acknowledgeForcedRelease(h, c.timeout)
	} else if err == nil && !end.Interrupted {
		extendHold(h.lock, o.holdAtLeast-time.Since(began), sigs)
	}
	if cErr := closeBeforeExpiry(h.client, h.session, sigs); cErr != nil && !end.Lost {
		warn("the release of %s %q is not confirmed (%v); it frees itself within %v", o.noun(), name, cErr, o.ttl)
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

// extendHold keeps a lock whose command has ended, until its time is over, it is lost, or somebody asks for the end. [The clocks of two machines
// are a second apart, and a short job that both start at two o'clock would run on each.]
func extendHold(l client.Hold, left time.Duration, sigs <-chan os.Signal) {
	over := time.NewTimer(left)
	defer over.Stop()
	for {
		select {
		case <-over.C:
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

// closeBeforeExpiry ends the session, and with it what it holds. When its time is over nobody needs the answer any more; whoever asks for the end
// while it lasts does not want it.
func closeBeforeExpiry(c *client.Client, s *client.Session, sigs <-chan os.Signal) error {
	over := time.NewTimer(s.Remaining()) // before Close, which ends the session here at once
	defer over.Stop()
	closed := make(chan error, 1)
	go func() { closed <- c.Close() }() // it ends with this process at the latest
	var stop supervise.StopRequest
	stop.Repeated() // a duplicate of the signal that led here is not a second request
	for {
		select {
		case err := <-closed:
			return err
		case s := <-sigs:
			if supervise.IsStopSignal(s) && stop.Repeated() {
				return errors.New("a second signal came first")
			}
		case <-over.C:
			return nil
		}
	}
}

// lossReason returns what the service gave as the reason of the loss of the hold, "" if it told of none. It empties the session's events.
func (h *holding) lossReason() (why string) {
	for {
		select {
		case e, open := <-h.session.Events():
			switch {
			case !open:
				return why
			case e.Kind == client.EventLost && e.Fence == h.lock.Fence():
				why = e.Reason
			}
		default:
			return why
		}
	}
}

// acknowledgeForcedRelease tells the service that nothing works any more under a lock that an operator took away; until then it keeps others
// out. It returns when that is seen to be done, or after limit: then the service waits for the end of the session.
func acknowledgeForcedRelease(h *holding, limit time.Duration) {
	if !errors.Is(context.Cause(h.lock.Context()), client.ErrForced) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_ = h.lock.Unlock(ctx) // says that it was forced
	_ = retry(ctx, func() (again bool, err error) {
		info, err := h.client.LockInfo(ctx, h.lock.Name())
		if err == nil && slices.ContainsFunc(info.Holders, func(x client.HolderInfo) bool { return x.Fence == h.lock.Fence() }) {
			return true, errors.New("still there")
		}
		return false, err
	})
}

// interruptible is a context that ends with the first signal that would end a process. What ends with it may take its time; a second request
// ends the process.
type interruptible struct {
	ctx    context.Context
	cancel context.CancelFunc
	ended  chan struct{}
	done   chan struct{}
	got    os.Signal // after ended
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
				case s == syscall.SIGTSTP: // nothing runs yet that could be stopped but we
					_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
				case !supervise.IsStopSignal(s):
				case stop.Repeated():
					supervise.ExitBy(s)
				case i.got == nil:
					i.got = s
					i.cancel()
				}
			case <-i.done:
				return
			}
		}
	}()
	return i
}

// stop ends the watch and returns the signal that ended the context, nil if none did.
func (i *interruptible) stop() os.Signal {
	select {
	case <-i.done:
	default:
		close(i.done)
	}
	<-i.ended
	i.cancel()
	return i.got
}

// explain replaces the error of something that a signal interrupted.
func (i *interruptible) explain(err error) error {
	if s := i.stop(); s != nil {
		return exitStatus(128 + int(s.(syscall.Signal)))
	}
	return err
}

// notStarted says that the command is not there (127) or is no command (126).
func notStarted(command string, err error) error {
	code := 126
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		code = 127
	}
	var f *exec.Error
	if errors.As(err, &f) {
		err = f.Err
	}
	err = fmt.Errorf("%q can't be started: %w", command, err)
	if strings.Contains(command, " ") {
		err = fmt.Errorf("%w; a command and its arguments are words of their own: leave the quotes out, or put sh -c before them", err)
	}
	return &failure{exit: code, code: "BAD_REQUEST", err: err}
}

// runEnv is the environment of a command under a lock.
func runEnv(name, namespace string, h *holding, run string) []string {
	fence := strconv.FormatUint(h.lock.Fence(), 10)
	set := map[string]string{
		"COORDD_FENCE":     fence,
		envFences:          strings.TrimPrefix(os.Getenv(envFences)+","+fence, ","),
		"COORDD_LOCK":      name,
		"COORDD_SESSION":   strconv.FormatUint(h.session.ID(), 10),
		"COORDD_NAMESPACE": namespace,
		"COORDD_DEADLINE":  deadlineText(h.lock),
	}
	if job, ok := h.lock.(*client.Job); ok {
		set["COORDD_ONCE_KEY"] = job.Key()
	}
	return supervise.Environ(run, set)
}

// deadlineText is when a hold ends if nothing renews it, in Unix milliseconds.
func deadlineText(l supervise.Hold) string {
	return strconv.FormatInt(time.Now().Add(l.Remaining()).UnixMilli(), 10)
}

// lockGuardCommand is the hidden `coordd lock guard RUN`, which runs the watchdog.
func lockGuardCommand() *cobra.Command {
	return &cobra.Command{Use: "guard RUN", Hidden: true, Args: exactly(1), PersistentPreRun: withoutSettings, RunE: func(cmd *cobra.Command, args []string) error {
		if err := supervise.RunWatchdog(cmd.InOrStdin(), args[0]); err != nil {
			return usagef("%w", err)
		}
		return nil
	}}
}
