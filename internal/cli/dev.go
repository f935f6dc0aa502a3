package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/cli/devcluster"
	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/client"
)

const (
	devNATSPort = 4222
	devHTTPPort = 8411
)

func devCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster for development",
		Long: "Run a development cluster on the loopback interface, with one process per node.\n" +
			"The cluster is ready within seconds. A node that exits is restarted after 2\n" +
			"seconds, so you can kill nodes to try out failover.\n\n" +
			"Data is temporary unless --data-dir is set. Once all nodes are ready, their\n" +
			"addresses and PIDs are written to dev.json in the data directory. If an\n" +
			"earlier release created the directory, dev finishes the upgrade, after which\n" +
			"that release rejects the directory.\n\n" +
			"All nodes stop when this process exits for any reason, including Ctrl-C or a\n" +
			"closed terminal.",
		Example: "  # Start three nodes with temporary data\n" +
			"  coordd dev\n\n" +
			"  # Start five nodes and keep their data\n" +
			"  coordd dev --nodes 5 --data-dir cluster",
		Args:        exactly(0),
		Annotations: map[string]string{annotationInterrupt: "own"},
	}
	var o devcluster.Options
	f := cmd.Flags()
	f.IntVar(&o.Nodes, "nodes", 3, "number of nodes, 1 to 9")
	f.StringVar(&o.DataDir, "data-dir", "", "data directory (default a temporary directory that is removed on exit)")
	f.IntVar(&o.NATSPort, "nats-port", devNATSPort,
		"NATS port of the first node; the other nodes use consecutive ports")
	f.IntVar(&o.HTTPPort, "http-port", devHTTPPort,
		"HTTP port of the first node; the other nodes use consecutive ports")
	f.BoolVar(&o.NoRestart, "no-restart", false, "do not restart nodes that exit")
	f.StringVar(&o.LogLevel, "log-level", "info", "log level of the nodes: trace, debug, info, warn, error or off")
	f.StringVar(&o.Transport, "peer-transport", "tcp", "transport between the nodes: tcp, udp or http")
	completeValues(cmd, "peer-transport", config.PeerTransports...)
	completeValues(cmd, "log-level", config.Choices["log-level"]...)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !slices.Contains(config.PeerTransports, o.Transport) {
			return usagef("invalid --peer-transport %q: must be one of tcp, udp, http", o.Transport)
		}
		o.NATSPortFixed = f.Changed("nats-port")
		o.HTTPPortFixed = f.Changed("http-port")
		if o.Nodes < 1 || o.Nodes > 9 {
			return usagef("invalid --nodes %d: must be between 1 and 9", o.Nodes)
		}
		if devcluster.Overlap(o.NATSPort, o.HTTPPort, o.Nodes) {
			return usagef("--nats-port %d and --http-port %d overlap: %d nodes use consecutive ports, "+
				"so the values must be at least %d apart",
				o.NATSPort, o.HTTPPort, o.Nodes, o.Nodes)
		}
		ctx, stop := devSignals(cmd.Context())
		defer stop()
		out := cmd.OutOrStdout()
		err := devcluster.Run(ctx, o, out, func(plan *devcluster.Plan, pids map[string]int) {
			printDev(out, plan, pids, devRoles(ctx, plan), o.DataDir == "")
		})
		if _, ok := errors.AsType[devcluster.UsageError](err); ok {
			return usagef("%w", err)
		}
		return err
	}
	return cmd
}

// devSignals cancels the context on the first stop signal. Under `go run`, which does not forward
// signals, it also cancels the context when the go command exits. A second stop signal exits the
// process immediately; the nodes then detect the closed pipe and exit too.
func devSignals(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	sigs := make(chan os.Signal, 4)
	signal.Notify(sigs, supervise.NotIgnored(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)...)
	// A closed stdout (dev | head) must not kill this process before it stops the nodes.
	pipe := make(chan os.Signal, 1)
	signal.Notify(pipe, syscall.SIGPIPE)
	var orphaned <-chan time.Time
	parent := os.Getppid()
	tick := time.NewTicker(200 * time.Millisecond)
	if startedByGoRun() {
		orphaned = tick.C
	}
	done := make(chan struct{})
	go func() {
		for w := (supervise.StopRequest{}); ; {
			select {
			case s := <-sigs:
				if w.Repeated() {
					supervise.ExitBy(s)
				}
				cancel(context.Canceled)
			case <-orphaned:
				if os.Getppid() != parent {
					orphaned = nil
					cancel(context.Canceled)
				}
			case <-done:
				return
			}
		}
	}()
	return ctx, func() {
		signal.Stop(sigs)
		signal.Stop(pipe)
		tick.Stop()
		close(done)
		cancel(nil)
	}
}

// printDev prints the nodes' addresses and some commands to try.
func printDev(out io.Writer, plan *devcluster.Plan, pids map[string]int, roles map[string]string, temporary bool) {
	location := plan.Dir
	if temporary {
		location += " (temporary)"
	}
	fmt.Fprintf(out, "\n%d %s ready, data in %s\n\n",
		len(plan.Nodes), plural(len(plan.Nodes), "node is", "nodes are"), location)
	var rows [][]string
	var httpURLs []string
	for _, n := range plan.Nodes {
		httpURLs = append(httpURLs, n.HTTPURL())
		rows = append(rows, []string{n.Name, fmt.Sprint(pids[n.Name]), roles[n.Name], n.NATSURL(), n.HTTPURL() + "/"})
	}
	// The cluster keeps running if stdout is closed.
	_ = table(out, []string{"NAME", "PID", "ROLE", "NATS", "CONSOLE"}, rows)
	fmt.Fprintln(out)
	if plan.Nodes[0].NATSPort != devNATSPort || plan.Nodes[0].HTTPPort != devHTTPPort {
		fmt.Fprintf(out, "This cluster does not use the default ports. To connect to it, run:\n\n"+
			"export COORDD_NATS_URL=%s\nexport COORDD_HTTP_URL=%s\n\n", plan.NATSURLs(), strings.Join(httpURLs, ","))
	}
	fmt.Fprintf(out, "Try:\n\n")
	self := invocation()
	for _, l := range []string{`lock run demo -- sh -c 'echo $COORDD_FENCE'`, `id next --count 3 --format uuid`, `status`} {
		fmt.Fprintln(out, self+" "+l)
	}
	fmt.Fprintf(out, "\nPress Ctrl-C to stop the cluster.\n")
}

// devRoles returns the Raft role of each node, omitting nodes that do not respond.
func devRoles(ctx context.Context, plan *devcluster.Plan) map[string]string {
	roles := make(map[string]string)
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	cl, err := client.Connect(ctx, plan.NATSURLs(), client.WithTimeout(time.Second))
	if err != nil {
		return roles
	}
	defer closeWithTimeout(cl)
	// Retry, because a node's subscriptions reach the other servers only shortly after the node
	// becomes ready.
	_ = retry(ctx, func() (retryable bool, err error) { // on timeout, the missing roles stay empty
		nodes, err := cl.Operator().Nodes(ctx)
		for _, n := range nodes {
			roles[n.GetName()] = n.GetRole()
		}
		if err == nil && len(roles) < len(plan.Nodes) {
			err = errors.New("some nodes have not responded")
		}
		return true, err
	})
	return roles
}
