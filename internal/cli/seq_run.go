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
		Short: "Run a command with the next number from a gapless sequence",
		Long: "Reserve a number from a gapless sequence and run COMMAND with the number in\n" +
			"COORDD_NUMBER and its fencing token in COORDD_FENCE. If COMMAND exits with 0,\n" +
			"the number is confirmed. Otherwise it is returned and reissued.\n\n" +
			"As with `coordd lock run`, COMMAND is supervised: it runs in a separate process\n" +
			"group, receives forwarded signals, and is terminated before the number can be\n" +
			"reissued to another client.\n\n" +
			"The reservation can also be lost after COMMAND has finished but before the\n" +
			"number is confirmed. The system that stores the number should therefore reject\n" +
			"duplicates (a UNIQUE constraint), or reject fencing tokens lower than the\n" +
			"highest token recorded for that number.\n\n" +
			"The exit code is that of COMMAND, or:\n" +
			"  1         other error\n" +
			"  4         reservation lost, even if COMMAND finished (--lost-code)\n" +
			"  5         no leader, or cluster unreachable (--unreachable-code)\n" +
			"  6         permission denied (--denied-code)\n" +
			"  126, 127  COMMAND could not be started\n" +
			"  128+n     COMMAND was killed by signal n",
		Example: "  coordd seq create invoices --dense\n" +
			"  coordd seq run invoices -- sh -c './write-invoice --number $COORDD_NUMBER --fence $COORDD_FENCE'",
		Annotations:       map[string]string{annotationInterrupt: "own", annotationRunsChild: "yes"},
		Args:              nameAndCommand,
		ValidArgsFunction: c.completeNames(sequenceNames),
	}
	o := lockRunFlags{count: 1, onLost: "term"}
	o.addChildFlags(cmd, "reservation")
	f := cmd.Flags()
	f.DurationVar(&o.grace, "grace", 0, "time between SIGTERM and SIGKILL (default one fifth of --ttl, at most 5s)")
	f.StringVar(&o.owner, "owner", "", "session owner shown to other clients (default program, PID and host)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := c.prepareRun(cmd, args, "sequence", &o)
		if err != nil {
			return err
		}
		return c.seqRun(args[0], path, args[1:], &o, cmd.ErrOrStderr())
	}
	return cmd
}

// seqRun reserves a number, runs the command, and confirms or returns the number.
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
	// Closing the session returns an unconfirmed number.
	release := func() {
		if err := closeBeforeExpiry(r.client, r.session, sigs); err != nil {
			warn("number %d may not have been returned to sequence %q (%v); the reservation expires within %v",
				r.number.Number(), name, err, o.ttl)
		}
	}
	run := supervise.NewRunID()
	watchdog, err := supervise.WatchdogCommand(run)
	if err != nil {
		release()
		return err
	}
	if s := wait.stop(); s != nil { // a signal raced with the reservation: do not start the command
		release()
		return exitStatus(128 + int(s.(syscall.Signal)))
	}
	l := newSessionHold(r.session)
	end, err := supervise.Run(l, supervise.Options{
		Noun:        "reservation",
		Path:        path,
		Argv:        argv,
		Grace:       o.grace,
		KeepDaemons: o.keepDaemons,
		Warn:        warn,
		Watchdog:    watchdog,
		Explain:     o.explain,
		Env: supervise.Environ(run, map[string]string{
			"COORDD_NUMBER":    strconv.FormatInt(r.number.Number(), 10),
			"COORDD_FENCE":     strconv.FormatUint(r.number.Fence(), 10),
			"COORDD_SEQUENCE":  name,
			"COORDD_SESSION":   strconv.FormatUint(r.session.ID(), 10),
			"COORDD_NAMESPACE": r.session.Token().Namespace,
			"COORDD_DEADLINE":  deadlineText(l),
		}),
	}, sigs)
	switch {
	case end.Lost:
		_ = closeBeforeExpiry(r.client, r.session, sigs) // on failure, the session expires
		return exitStatus(o.lostCode)
	case err == nil && end.Code == 0:
		err = c.confirmNumber(name, r, o)
		_ = r.client.Close()
		if err != nil {
			err = o.remapExitCode(err)
			// An error with exit code 0 is not reported, so print it here.
			if exitCode(err) == exitOK {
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

// confirmNumber confirms the reserved number. The request can be retried while the session is
// alive.
func (c *clientFlags) confirmNumber(name string, r *heldNumber, o *lockRunFlags) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	err := r.number.Confirm(ctx)
	description := fmt.Sprintf("number %d of sequence %q", r.number.Number(), name)
	unknown := errors.Is(err, client.ErrOutcomeUnknown) || noLeaderResponded(err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrNotHeld), errors.Is(err, client.ErrSessionExpired) && !unknown:
		return &failure{exit: o.lostCode, code: coorddv1.CodeNotHeld,
			err: fmt.Errorf("%s was lost before it was confirmed and will be reissued; "+
				"roll back any changes that the command made with it", description)}
	case unknown:
		return fmt.Errorf("%s: the command succeeded, but the outcome of the confirmation is unknown: %w",
			description, c.clientFailure(ctx, r.client, err))
	}
	return fmt.Errorf("the command succeeded, but %s was not confirmed: %w",
		description, c.clientFailure(ctx, r.client, err))
}

// heldNumber is a reservation with its session and client.
type heldNumber struct {
	client  *client.Client
	session *client.Session
	number  *client.Reservation
}

// reserveNumber opens a session and reserves a number in it.
func (c *clientFlags) reserveNumber(ctx context.Context, name string, o *lockRunFlags) (*heldNumber, error) {
	opts := []client.Option{client.WithTTL(o.ttl)}
	if o.owner != "" {
		opts = append(opts, client.WithOwner(o.owner))
	}
	cl, err := c.connect(o.connecting(ctx), opts...)
	if err != nil {
		return nil, err
	}
	n := &heldNumber{client: cl}
	if err = requireSequence(ctx, cl.Operator(), name); err == nil {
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

// requireSequence returns an error unless name is an existing gapless sequence. The client library
// creates missing sequences, so a mistyped name would otherwise silently yield number 1.
func requireSequence(ctx context.Context, o *client.Operator, name string) error {
	r, err := getSequence(ctx, o, name)
	if err == nil && !r.GetSequence().GetDense() {
		err = &failure{exit: exitError, code: coorddv1.CodeBadRequest,
			err: fmt.Errorf("sequence %q is not gapless; use `coordd id next --seq %s`, "+
				"or create a gapless sequence with `coordd seq create --dense`", name, shellQuote(name))}
	}
	return explainSequence(err, name, " --dense")
}

// sessionHold is a reservation that lasts as long as its session.
type sessionHold struct {
	ctx     context.Context
	session *client.Session
}

func newSessionHold(s *client.Session) sessionHold {
	ctx, end := context.WithCancelCause(context.Background())
	go func() {
		<-s.Done() // the caller closes the session
		end(s.Err())
	}()
	return sessionHold{ctx, s}
}

func (h sessionHold) Context() context.Context { return h.ctx }

func (h sessionHold) Remaining() time.Duration { return h.session.Remaining() }
