package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/scalar"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func workerCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "worker", Short: "Manage worker pools for snowflake IDs",
		Long: "Inspect the worker pools that issue snowflake IDs, and unblock them after a\n" +
			"restore or a clock jump.\n\n" +
			"A lease grants exclusive use of a worker ID for a time window. A\n" +
			"worker's floor is the end of its last window. The next window never starts\n" +
			"before the floor, regardless of clock changes.\n\n" +
			"accept-clock and confirm require operator permission (the subjects\n" +
			"coord.admin.v1.worker.*)." +
			""}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(workerListCommand(c), workerGetCommand(c), workerAcceptClockCommand(c), workerConfirmCommand(c))
	return cmd
}

func workerListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List worker pools", Args: atMost(1),
		ValidArgsFunction: c.completeNames(poolNames),
		Long: "List the worker pools in a namespace, with the size of each pool and the number\n" +
			"of leased worker IDs. The cluster's latest recorded wall-clock time, which is\n" +
			"used for leases, is printed to stderr.",
		Example: "  coordd worker ls\n  coordd worker ls -o json | jq -r .clock_seen",
	}
	var p pageFlags
	p.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix := strings.Join(args, "")
		return list(c, cmd, &p, &listing[*coorddv1.WorkerPoolListReply]{
			field: "pools", prefix: prefix, header: []string{"NAME", "WORKERS", "LEASED", "RESTORED"},
			request: listPools,
			rows: func(r *coorddv1.WorkerPoolListReply) (rows [][]string) {
				for _, w := range r.GetPools() {
					rows = append(rows, []string{columnText(w.GetName()), fmt.Sprint(w.GetWorkers()),
						fmt.Sprint(w.GetLeased()), strconv.FormatBool(w.GetRestored())})
				}
				return rows
			},
			end: func(last *coorddv1.WorkerPoolListReply) {
				if last.GetClockSeen() != "" {
					fmt.Fprintf(cmd.ErrOrStderr(), "coordd: latest recorded time: %s\n", last.GetClockSeen())
				}
			},
		})
	}
	return cmd
}

func listPools(
	ctx context.Context, o *client.Operator, prefix string, size uint32, token string,
) (*coorddv1.WorkerPoolListReply, error) {
	return read(ctx, o, verb.WorkerList, "",
		&coorddv1.WorkerPoolListRequest{Prefix: prefix, PageSize: size, PageToken: token},
		&coorddv1.WorkerPoolListReply{})
}

// poolNames lists pool names for shell completion.
func poolNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	r, err := listPools(ctx, o, typed, completionPage, "")
	return namesIn(r.GetPools()), err
}

func workerGetCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use:               "get POOL",
		Short:             "Show a worker pool and its workers",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(poolNames),
		Long: "Show a worker pool and every worker ID that has been leased from it.\n\n" +
			"FLOOR is the earliest start of the worker's next window. UNTIL is the cluster\n" +
			"time (seconds since the cluster was created) when the worker ID becomes\n" +
			"available to other clients.",
		Example: "  coordd worker get default\n\n" +
			"  # Print the highest floor\n" +
			"  coordd worker get default | awk 'NR > 2 {print $3}' | sort | tail -1",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("pool", args[0]); err != nil {
				return err
			}
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.WorkerPoolReply, error) {
				return read(ctx, o, verb.WorkerGet, args[0], &coorddv1.WorkerPoolRequest{}, &coorddv1.WorkerPoolReply{})
			}, func(r *coorddv1.WorkerPoolReply) error { return printPool(cmd, r.GetPool()) })
		},
	}
}

func printPool(cmd *cobra.Command, p *coorddv1.WorkerPool) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "pool %q has %d workers, %d leased\n", p.GetName(), p.GetWorkers(), p.GetLeased())
	if p.GetRestored() {
		fmt.Fprintf(out, "the pool was restored from a snapshot and is blocked until you run "+
			"`coordd worker confirm %s`\n", shellQuote(p.GetName()))
	}
	if len(p.GetSlots()) == 0 {
		return nil
	}
	var rows [][]string
	for _, s := range p.GetSlots() {
		row := []string{fmt.Sprint(s.GetWorker()), fmt.Sprint(s.GetLease()), milliText(s.GetFloor()),
			strconv.FormatBool(s.GetLeased()), "", "", ""}
		if s.GetSession() != 0 {
			row[4] = fmt.Sprint(s.GetSession())
			row[5] = columnText(s.GetOwner())
		}
		if s.GetUntil() != 0 {
			row[6] = fmt.Sprintf("%.3fs", time.Duration(s.GetUntil()).Seconds())
		}
		rows = append(rows, row)
	}
	return table(out, []string{"WORKER", "LEASE", "FLOOR", "LEASED", "SESSION", "OWNER", "UNTIL"}, rows)
}

// milliText formats Unix milliseconds as RFC 3339 in UTC. scalar.UnixMillis accepts the result.
func milliText(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

func workerAcceptClockCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use: "accept-clock", Short: "Accept the leader's clock after a forward jump or a restore", Args: exactly(0),
		Long: "Confirm that the leader's clock is correct.\n\n" +
			"The cluster rejects a worker lease with TIME_OVERFLOW if the leader's clock is\n" +
			"more than an hour ahead of the latest recorded time, because an incorrect\n" +
			"clock would move all future leases forward. Run this command if the jump is\n" +
			"legitimate: the earlier clock was wrong, or a single node was down for over a\n" +
			"week. After other outages, the leader accepts a clock that a quorum confirms.\n\n" +
			"The command also unblocks `coordd id timestamp` after a restore, and\n" +
			"`coordd lock run --once-per` after the leader's clock jumps.\n\n" +
			"The clocks of the leader and this host must be within one minute of each other.\n" +
			"Synchronize both with NTP first.",
		Example: "  coordd worker accept-clock",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runRequest(c,
				cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.WorkerAcceptClockReply, error) {
					return o.AcceptClock(ctx, time.Now())
				}, func(r *coorddv1.WorkerAcceptClockReply) error {
					_, err := fmt.Fprintf(cmd.OutOrStdout(), "latest recorded time set to %s\n", r.GetClockSeen())
					return err
				})
		},
	}
}

func workerConfirmCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "confirm POOL --floor TIME --old-cluster-stopped",
		Short:             "Unblock a worker pool after a restore",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(poolNames),
		Long: "Allow a worker pool to lease worker IDs again after a restore.\n\n" +
			"Snowflake IDs do not include the ID domain, and the old cluster may have leased\n" +
			"windows after the snapshot was taken. Stop the old cluster and all clients that\n" +
			"generate IDs from it, then set --floor to a time after its last window ends.\n\n" +
			"Use one of these values:\n" +
			"  - the highest FLOOR in `coordd worker get` across all of the old cluster's\n" +
			"    pools, if the old cluster is still reachable\n" +
			"  - two minutes after the old cluster stopped, if its clocks were correct and\n" +
			"    no client leased worker IDs in a loop\n" +
			"  - one hour and five minutes after it stopped, which is always safe\n\n" +
			"All workers in the pool start at that floor, and leases from before the\n" +
			"restore are invalid. The first confirmation, for any pool name, also allows new\n" +
			"pools to be created; they start at the highest confirmed floor.",
		Example: "  coordd worker confirm default --floor 2026-01-31T12:05:00Z --old-cluster-stopped\n" +
			"  coordd worker confirm default --floor $(date -u -d '+2 minutes' +%Y-%m-%dT%H:%M:%SZ) --old-cluster-stopped",
	}
	var floor string
	var stopped bool
	f := cmd.Flags()
	f.StringVar(&floor, "floor", "", "earliest start of new windows, as RFC 3339 or Unix milliseconds")
	f.BoolVar(&stopped, "old-cluster-stopped", false,
		"confirm that the old cluster and its ID-generating clients are stopped")
	commandLineOnly(f, "floor", "old-cluster-stopped")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("pool", args[0]); err != nil {
			return err
		}
		if floor == "" {
			return usagef("confirm requires --floor, a time after the end of the old cluster's last leased window")
		}
		ms, err := scalar.UnixMillis(floor)
		if err != nil {
			return usagef("invalid --floor: %q %w", floor, err)
		}
		if !stopped {
			return usagef("confirm requires --old-cluster-stopped: if the old cluster is still running, " +
				"it can lease the same worker IDs (nothing was changed)")
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.WorkerPoolReply, error) {
			return o.ConfirmPool(ctx, args[0], time.UnixMilli(ms))
		}, func(*coorddv1.WorkerPoolReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "pool %q confirmed; new windows start at %s\n",
				args[0], milliText(ms))
			return err
		})
	}
	return cmd
}
