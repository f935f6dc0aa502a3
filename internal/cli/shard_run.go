package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/client"
)

func shardRunCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run NAME --count N [flags] -- COMMAND [ARGUMENT...]",
		Short: "Join a group as a worker, and run a command for each owned shard",
		Long: "Join the group NAME as a worker, and run one instance of COMMAND for each shard\n" +
			"that this worker owns. All workers of a group must use the same --count. The\n" +
			"worker keeps running through outages, and rejoins after it loses its session.\n\n" +
			"Environment variables passed to COMMAND:\n" +
			"  COORDD_SHARD         shard number, from 0 to N-1\n" +
			"  COORDD_SHARD_COUNT   N\n" +
			"  COORDD_SHARD_GROUP   NAME\n" +
			"  COORDD_FENCE         fencing token; pass it to the protected resource\n" +
			"  COORDD_FENCES, COORDD_LOCK, COORDD_NAMESPACE, COORDD_DEADLINE\n" +
			"                       as for `coordd lock run`, for the shard's lock\n\n" +
			"When a shard moves, COMMAND receives SIGTERM, and SIGKILL after --drain. The shard\n" +
			"is released after COMMAND and the processes that it left behind have ended. As\n" +
			"with `coordd lock run`, they are terminated before another worker can own the\n" +
			"shard, even if coordd itself is stopped or killed. If renewals fail, COMMAND has\n" +
			"only --grace to exit, also during a drain.\n\n" +
			"If COMMAND exits, it is restarted with a new fencing token. Exit code 0 after at\n" +
			"least a second is a success. Any other exit is a failure, and is followed by a\n" +
			"backoff of 100 ms to 10 s. After three failures in a row, `coordd shard ls` shows\n" +
			"the shard's error. COMMAND has no input, and shares coordd's output.\n\n" +
			"On INT, TERM, HUP or QUIT, the worker stops its commands, hands over its shards\n" +
			"and exits. A second signal kills the commands, and their shards expire after\n" +
			"--ttl. USR1 and USR2 are forwarded to all commands.\n\n" +
			"Exit codes:\n" +
			"  0         stopped by a signal\n" +
			"  1         the group uses another --count, or another error\n" +
			"  3         a running worker has the same --worker name\n" +
			"  5         cluster unreachable at startup\n" +
			"  6         permission denied\n" +
			"  126, 127  COMMAND could not be started",
		Example: "  # Run this on every host; 64 consumers are spread over the hosts\n" +
			"  coordd shard run orders --count 64 -- ./consume\n\n" +
			"  # Pass the shard and its fencing token as arguments\n" +
			"  coordd shard run orders --count 64 -- sh -c 'exec ./consume --partition $COORDD_SHARD --fence " +
			"$COORDD_FENCE'\n\n" +
			"  # Name the worker, and publish its address\n" +
			"  coordd shard run orders --count 64 --worker \"$(hostname)\" --metadata addr=10.0.0.7:80 -- ./consume\n\n" +
			"  # Allow two minutes for a final checkpoint, and keep the shards across a restart\n" +
			"  coordd shard run orders --count 64 --worker \"$(hostname)\" --drain 2m --linger 30s -- ./consume",
		Annotations:       map[string]string{annotationInterrupt: "own", annotationRunsChild: "yes"},
		Args:              nameAndCommand,
		ValidArgsFunction: c.completeNames(shardGroupNames),
	}
	w := shardWorker{c: c}
	o := lockRunFlags{count: 1, onLost: "term"} // validates --ttl and --grace
	f := cmd.Flags()
	checkCount := addShardCount(cmd, &w.count)
	f.StringVar(&w.name, "worker", "", "worker name, unique in the group (default program, PID and host)")
	flagvalue.MetadataVar(f, &w.metadata, "metadata", "metadata to attach to the worker, such as its address")
	f.DurationVar(&o.ttl, "ttl", 15*time.Second,
		"session TTL: the worker's shards expire this long after the last renewal, 1s to 24h")
	f.DurationVar(&o.grace, "grace", 0, "time between SIGTERM and SIGKILL (default one fifth of --ttl, at most 5s)")
	f.DurationVar(&w.drain, "drain", 0,
		"time between SIGTERM and SIGKILL on a planned move or shutdown, up to 1h; may exceed --ttl (default --grace)")
	f.DurationVar(&w.linger, "linger", 0,
		"reserve the worker's shards for this long after an exit, for a restart with the same --worker, 1s to 1h")
	f.IntVar(&w.maxShards, "max-shards", 0, "maximum number of shards on this worker (default no limit)")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if err := checkCount(); err != nil {
			return err
		}
		if f.Changed("worker") && w.name == "" { // usually an unset variable in a script
			return usagef("invalid --worker: must not be empty")
		}
		if err := w.checkFlags(); err != nil {
			return err
		}
		if w.path, err = c.prepareRun(cmd, args, "group", &o); err != nil {
			return err
		}
		w.group = args[0]
		w.argv = args[1:]
		w.ttl = o.ttl
		w.grace = o.grace
		w.errOut = cmd.ErrOrStderr()
		return w.run()
	}
	return cmd
}

// shardWorker is the state of `shard run`.
type shardWorker struct {
	c           *clientFlags
	group, name string
	count       int
	metadata    map[string]string
	ttl, grace  time.Duration
	drain       time.Duration
	linger      time.Duration
	maxShards   int
	path        string
	argv        []string
	errOut      io.Writer

	pool *supervise.Pool
	stop context.CancelCauseFunc // hands over the shards; a cause other than a signal is reported
}

func (w *shardWorker) checkFlags() error {
	switch {
	case w.maxShards < 0:
		return usagef("invalid --max-shards %d: must not be negative", w.maxShards)
	case w.drain < 0 || w.drain > shard.MaxDrain:
		return usagef("invalid --drain %v: must be between 0 and 1h", w.drain)
	case w.linger != 0 && (w.linger < time.Second || w.linger > shard.MaxLinger):
		return usagef("invalid --linger %v: must be 0, or between 1s and 1h", w.linger)
	case w.linger != 0 && w.name == "":
		return usagef("--linger requires --worker, because the default name changes with each restart")
	}
	return nil
}

// run works on the group's shards until a stop signal arrives or an error occurs.
func (w *shardWorker) run() error {
	sigs := make(chan os.Signal, 64)
	signal.Notify(sigs, supervise.NotIgnored(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2)...)
	defer signal.Stop(sigs)
	run := supervise.NewRunID()
	watchdog, err := supervise.WatchdogCommand(run)
	if err != nil {
		return err
	}
	if w.pool, err = supervise.NewPool(run, watchdog); err != nil {
		return err
	}
	defer w.pool.Close()
	var ctx context.Context
	ctx, w.stop = context.WithCancelCause(context.Background())
	defer w.stop(nil)
	done := make(chan struct{})
	defer close(done)
	go w.handleSignals(sigs, done)

	err = w.work(ctx)
	if _, signaled := context.Cause(ctx).(supervise.SignalError); signaled {
		return nil
	} else if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// handleSignals stops the worker on a stop signal or when the watchdog exits.
func (w *shardWorker) handleSignals(sigs <-chan os.Signal, done <-chan struct{}) {
	var request supervise.StopRequest
	for watchdog := w.pool.WatchdogExited(); ; {
		select {
		case s := <-sigs:
			switch {
			case !supervise.IsStopSignal(s):
				w.pool.Signal(s)
			case request.Repeated():
				supervise.ExitBy(s) // the watchdog kills the commands
			default:
				w.stop(supervise.SignalError(s.(syscall.Signal)))
			}
		case <-watchdog:
			watchdog = nil // handle only once
			err := errors.New("the watchdog process exited, so commands could outlive their shards; restart the worker")
			w.stop(shard.Fault{Err: err})
		case <-done:
			return
		}
	}
}

// work connects and runs the worker until ctx ends.
func (w *shardWorker) work(ctx context.Context) error {
	withGrace := callopt.With(ctx, func(o *callopt.Options) { o.Grace = w.grace })
	cl, err := w.c.connect(withGrace, client.WithTTL(w.ttl),
		client.WithLogger(shardLogger{hclog.NewNullLogger(), w.errOut}))
	if err != nil {
		return err
	}
	defer closeWithTimeout(cl)
	opts := []client.ShardOption{client.ShardMeta(w.metadata), client.ShardCap(w.maxShards),
		client.ShardDrain(w.drain), client.ShardLinger(w.linger)}
	if w.name != "" {
		opts = append(opts, client.ShardWorker(w.name))
	}
	reporting := callopt.With(ctx, func(o *callopt.Options) {
		o.OnOutage = func(err error) { fmt.Fprintf(w.errOut, "coordd: still waiting; retrying after error: %v\n", err) }
	})
	err = cl.Shards(w.group, w.count, opts...).Run(reporting, func(ctx context.Context, n int, l *client.Lock) error {
		namespace, err := cl.Namespace(ctx)
		if err != nil {
			return err
		}
		return w.runShard(ctx, namespace, n, l)
	})
	if ctx.Err() != nil { // do not diagnose an interrupt
		return err
	}
	return w.c.clientFailure(ctx, cl, err)
}

// runShard runs the command for one shard, and returns once its processes have ended. The client
// logs the error, and restarts the shard after a backoff unless ctx has ended.
func (w *shardWorker) runShard(ctx context.Context, namespace string, number int, lock *client.Lock) error {
	warn := func(format string, args ...any) {
		fmt.Fprintf(w.errOut, "coordd: shard %d: %s\n", number, fmt.Sprintf(format, args...))
	}
	opts := supervise.Options{Noun: "shard", Path: w.path, Argv: w.argv, Grace: w.grace, Drain: w.drain, Warn: warn}
	var began time.Time // excludes the wait for other commands to start
	end, err := w.pool.Run(ctx, lock, opts, func(run string) []string {
		began = time.Now()
		set := lockVariables(lock.Name(), namespace, lock)
		set["COORDD_SHARD"] = strconv.Itoa(number)
		set["COORDD_SHARD_COUNT"] = strconv.Itoa(w.count)
		set["COORDD_SHARD_GROUP"] = w.group
		return supervise.Environ(run, set)
	})
	switch {
	case errors.Is(err, supervise.ErrNotStarted):
		if errno, _ := errors.AsType[syscall.Errno](err); isTemporaryStartError(errno) {
			// The group's record truncates errors, so the command's path could displace the cause.
			return fmt.Errorf("failed to start the command: %w", errno)
		}
		err = fmt.Errorf("shard %d: %w", number, notStarted(w.argv[0], err))
		w.stop(shard.Fault{Err: err})
		return err
	case err != nil:
		return err
	}
	return shardCommandError(end, time.Since(began), ctx.Err() != nil)
}

// shardCommandError returns the shard's error for a command that has ended, or nil if the command
// succeeded or stopped cleanly on request.
func shardCommandError(end supervise.Result, took time.Duration, stopRequested bool) error {
	const terminated = 128 + int(syscall.SIGTERM) // the command has no handler for SIGTERM
	switch {
	case !stopRequested && end.Lost:
		return fmt.Errorf("the command exited with code %d after the shard's renewals failed", end.Code)
	case !stopRequested && end.Code == 0 && took >= shard.MinWork:
		return nil
	case !stopRequested:
		return fmt.Errorf("the command exited with code %d", end.Code)
	case end.Code != 0 && end.Code != terminated:
		return fmt.Errorf("the command exited with code %d while stopping", end.Code)
	case end.Killed && end.KilledOrphans:
		return errors.New("the command's remaining processes were killed while stopping")
	}
	return nil
}

// isTemporaryStartError reports whether a command failed to start because the host is short of
// resources, or because its file is being replaced.
func isTemporaryStartError(errno syscall.Errno) bool {
	return errno == syscall.EAGAIN || errno == syscall.ENOMEM || errno == syscall.EMFILE || errno == syscall.ENFILE ||
		errno == syscall.ETXTBSY
}

// shardLogger prints the client's warnings, and discards all other messages.
type shardLogger struct {
	hclog.Logger
	out io.Writer
}

func (l shardLogger) Warn(message string, args ...any) {
	var b strings.Builder
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] != "group" { // the same in every line
			fmt.Fprintf(&b, " %v=%s", args[i], columnText(fmt.Sprint(args[i+1])))
		}
	}
	fmt.Fprintf(l.out, "coordd: %s%s\n", message, b.String())
}
