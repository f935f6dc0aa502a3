package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client"
)

func seqRunCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run NAME [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command with the next number of a dense sequence; confirm it if the command succeeds",
		Long: "Reserve a number of a dense sequence, run a command that finds it in COORDD_NUMBER and its fence in COORDD_FENCE, and\n" +
			"confirm it if the command ends with code 0. Otherwise the number goes back, and is the next one that goes out.\n\n" +
			"The command runs as under `coordd lock run`: in a process group of its own, with signals passed on, and ended in time\n" +
			"before the number could go to somebody else: then the exit code is 4. It is 4 too, with the command's work done, if\n" +
			"the number was lost before it could be confirmed. Let whatever stores the number refuse one that it has (UNIQUE), or\n" +
			"one whose fence is lower than one that it has seen for it.\n\n" +
			"Exit code: the command's; 128 + n if signal n ended it; 126 or 127 if it can't be started; 4 if the number was lost,\n" +
			"5 without a leader, 6 denied (4 to 6 can be moved, see below), 1 for other errors.",
		Example:           "  coordd seq create invoices --dense\n  coordd seq run invoices -- sh -c './write-invoice --number $COORDD_NUMBER --fence $COORDD_FENCE'",
		Annotations:       map[string]string{annotationInterrupt: "own", annotationRuns: "yes"},
		Args:              nameAndCommand,
		ValidArgsFunction: c.completeNames(sequenceNames),
	}
	o := lockRunFlags{count: 1, onLost: "term"}
	o.addRunning(cmd, "reservation")
	f := cmd.Flags()
	f.DurationVar(&o.grace, "grace", 0, "between TERM and KILL (default a fifth of --ttl, at most 5s)")
	f.StringVar(&o.owner, "owner", "", "who others see as the session's owner (default this program, process and host)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := c.beforeRun(cmd, args, "sequence", &o)
		if err != nil {
			return err
		}
		return c.seqRun(args[0], path, args[1:], &o, cmd.ErrOrStderr())
	}
	return cmd
}

// seqRun reserves a number, runs the command, and confirms the number or gives it back.
func (c *clientFlags) seqRun(name, path string, argv []string, o *lockRunFlags, errOut io.Writer) error {
	warn := func(format string, args ...any) { fmt.Fprintf(errOut, "coordd: "+format+"\n", args...) }
	sigs := make(chan os.Signal, 64)
	signal.Notify(sigs, supervise.ForwardedSignals()...)
	defer signal.Stop(sigs)

	wait := newInterruptible(sigs)
	defer wait.stop()
	r, err := c.reserveNumber(wait.ctx, name, o)
	if err != nil {
		return wait.explain(o.remapExitCode(err))
	}
	// What is not confirmed when the session closes comes back.
	release := func() {
		if err := closeBeforeExpiry(r.client, r.session, sigs); err != nil {
			warn("that number %d of sequence %q goes back is not confirmed (%v); it does within %v", r.number.Number(), name, err, o.ttl)
		}
	}
	run := supervise.NewRunID()
	watchdog, err := supervise.WatchdogCommand(run)
	if err != nil {
		release()
		return err
	}
	if s := wait.stop(); s != nil { // a signal came when the number did: nothing is started any more
		release()
		return exitStatus(128 + int(s.(syscall.Signal)))
	}
	l := holdOf(r.session)
	end, err := supervise.Run(l, supervise.Options{Noun: "reservation", Path: path, Argv: argv, Grace: o.grace, KeepDaemons: o.keepDaemons, Warn: warn, Watchdog: watchdog,
		Env: supervise.Environ(run, map[string]string{
			"COORDD_NUMBER":    strconv.FormatInt(r.number.Number(), 10),
			"COORDD_FENCE":     strconv.FormatUint(r.number.Fence(), 10),
			"COORDD_SEQUENCE":  name,
			"COORDD_SESSION":   strconv.FormatUint(r.session.ID(), 10),
			"COORDD_NAMESPACE": c.namespace,
			"COORDD_DEADLINE":  deadlineText(l),
		})}, sigs)
	switch {
	case end.Lost:
		_ = closeBeforeExpiry(r.client, r.session, sigs) // it ends by itself, if it has not yet
		return exitStatus(o.lostCode)
	case err == nil && end.Code == 0:
		err = c.confirmNumber(name, r, o)
		_ = r.client.Close()
		if err != nil {
			err = o.remapExitCode(err)
			if exitCode(err) == exitOK { // nothing else would say what became of the command's work
				warn("%v", err)
			}
		}
		return err
	}
	release()
	switch {
	case errors.Is(err, supervise.ErrNotStarted):
		return notStarted(argv[0], err)
	case err != nil:
		return err
	}
	return exitStatus(end.Code)
}

// confirmNumber says that the number is used for good. As long as the session lives it may be tried again.
func (c *clientFlags) confirmNumber(name string, r *numbered, o *lockRunFlags) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	err := r.number.Confirm(ctx)
	what := fmt.Sprintf("number %d of sequence %q", r.number.Number(), name)
	unknown := errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, client.ErrTimeout) || errors.Is(err, client.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrNotHeld), errors.Is(err, client.ErrSessionExpired) && !unknown:
		return &failure{exit: o.lostCode, code: coorddv1.CodeNotHeld,
			err: fmt.Errorf("%s was lost before it was confirmed, and goes to somebody else: take back what the command did with it", what)}
	case unknown:
		return fmt.Errorf("%s: the command has ended well, and whether its number is confirmed is not known: %w", what, c.clientFailure(ctx, r.client, err))
	}
	return fmt.Errorf("%s is not confirmed: %w", what, c.clientFailure(ctx, r.client, err))
}

// numbered is what a command with a number runs under.
type numbered struct {
	client  *client.Client
	session *client.Session
	number  *client.Reservation
}

// reserveNumber opens a session and reserves a number in it.
func (c *clientFlags) reserveNumber(ctx context.Context, name string, o *lockRunFlags) (*numbered, error) {
	opts := []client.Option{client.WithTTL(o.ttl)}
	if o.owner != "" {
		opts = append(opts, client.WithOwner(o.owner))
	}
	cl, err := c.connect(ctx, opts...)
	if err != nil {
		return nil, err
	}
	n := &numbered{client: cl}
	if err = c.requireSequence(ctx, cl.Operator(), name); err == nil {
		n.session, err = cl.NewSession(ctx)
	}
	if err == nil {
		var seq *client.DenseSequence
		if seq, err = n.session.DenseSequence(ctx, name); err == nil {
			n.number, err = seq.Reserve(ctx)
		}
	}
	if err != nil {
		return nil, c.acquireFailure(ctx, cl, err)
	}
	return n, nil
}

// requireSequence refuses a name of which there is no sequence: the library would make one, and number 1 of a name that was
// mistyped is not what anybody wants.
func (c *clientFlags) requireSequence(ctx context.Context, o *client.Operator, name string) error {
	r, err := getSequence(ctx, o, name)
	if err == nil && !r.GetSequence().GetDense() {
		err = &failure{exit: exitError, code: coorddv1.CodeBadRequest,
			err: fmt.Errorf("sequence %q is not dense: draw from it with `coordd id next --seq %s`, or make a dense one with `coordd seq create --dense`", name, shellQuote(name))}
	}
	return c.explainSequence(err, name, " --dense")
}

// sessionHold is a hold that lasts as long as its session.
type sessionHold struct {
	ctx     context.Context
	session *client.Session
}

func holdOf(s *client.Session) sessionHold {
	ctx, end := context.WithCancelCause(context.Background())
	go func() {
		<-s.Done() // whoever opened it closes it
		end(s.Err())
	}()
	return sessionHold{ctx, s}
}

func (h sessionHold) Context() context.Context { return h.ctx }

func (h sessionHold) Remaining() time.Duration { return h.session.Remaining() }
