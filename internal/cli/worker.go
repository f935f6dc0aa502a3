package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

func workerCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "worker", Short: "Look at worker pools; let them go on after a restore or a jump of the clock",
		Long: "Snowflake IDs come from worker pools. A lease of a worker is a rectangle: the worker's number, and a window of time in\n" +
			"which nobody else has it. A worker's next window begins where its last one ended, its floor, whatever any clock says.\n\n" +
			"accept-clock and confirm are for operators (subjects coord.admin.v1.worker.…)."}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(workerListCommand(c), workerGetCommand(c), workerAcceptClockCommand(c), workerConfirmCommand(c))
	return cmd
}

func workerListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List the worker pools", Args: atMost(1),
		ValidArgsFunction: c.completeNames(poolNames),
		Long: "List the worker pools of the namespace: how many workers each has, and how many are leased now. On stderr it says the\n" +
			"highest clock that the cluster has seen, which is the one that leases are measured by.",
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
					rows = append(rows, []string{columnText(w.GetName()), fmt.Sprint(w.GetWorkers()), fmt.Sprint(w.GetLeased()), strconv.FormatBool(w.GetRestored())})
				}
				return rows
			},
			end: func(last *coorddv1.WorkerPoolListReply) {
				if last.GetClockSeen() != "" {
					fmt.Fprintf(cmd.ErrOrStderr(), "coordd: the highest clock seen is %s\n", last.GetClockSeen())
				}
			},
		})
	}
	return cmd
}

func listPools(ctx context.Context, o *client.Operator, prefix string, size uint32, token string) (*coorddv1.WorkerPoolListReply, error) {
	return read(ctx, o, verb.WorkerList, "", &coorddv1.WorkerPoolListRequest{Prefix: prefix, PageSize: size, PageToken: token}, &coorddv1.WorkerPoolListReply{})
}

// poolNames are what a shell is offered.
func poolNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	r, err := listPools(ctx, o, typed, completionPage, "")
	return namesIn(r.GetPools()), err
}

func workerGetCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use: "get POOL", Short: "Show a worker pool with its workers", Args: exactly(1), ValidArgsFunction: c.completeNames(poolNames),
		Long: "Show a worker pool, and each of its workers that was ever leased. FLOOR is where a worker's next window begins at the\n" +
			"earliest, UNTIL the time since the cluster's birth from which somebody else can get it.",
		Example: "  coordd worker get default\n  coordd worker get default | awk 'NR > 2 {print $3}' | sort | tail -1   # the highest floor",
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
	fmt.Fprintf(out, "pool %q has %d workers, %d of them leased\n", p.GetName(), p.GetWorkers(), p.GetLeased())
	if p.GetRestored() {
		fmt.Fprintf(out, "it comes from a backup and leases nothing before `coordd worker confirm %s`\n", shellQuote(p.GetName()))
	}
	if len(p.GetSlots()) == 0 {
		return nil
	}
	var rows [][]string
	for _, s := range p.GetSlots() {
		row := []string{fmt.Sprint(s.GetWorker()), fmt.Sprint(s.GetLease()), milliText(s.GetFloor()), strconv.FormatBool(s.GetLeased()), "", "", ""}
		if s.GetSession() != 0 {
			row[4], row[5] = fmt.Sprint(s.GetSession()), columnText(s.GetOwner())
		}
		if s.GetUntil() != 0 {
			row[6] = fmt.Sprintf("%.3fs", time.Duration(s.GetUntil()).Seconds())
		}
		rows = append(rows, row)
	}
	return table(out, []string{"WORKER", "LEASE", "FLOOR", "LEASED", "SESSION", "OWNER", "UNTIL"}, rows)
}

// milliText writes Unix milliseconds as RFC 3339 in UTC; a text of their own is read back by parseMillis.
func milliText(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

// parseMillis reads a time that is given as RFC 3339 or as Unix milliseconds.
func parseMillis(s string) (int64, error) {
	if ms, err := strconv.ParseInt(s, 10, 64); err == nil {
		return ms, nil
	}
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		return 0, fmt.Errorf("%q is neither a time like 2026-01-31T12:00:00Z nor Unix milliseconds", s)
	}
	ms := t.UnixMilli()
	if t.Nanosecond()%int(time.Millisecond) != 0 {
		ms++ // a floor that was meant to be above something stays above it
	}
	return ms, nil
}

func workerAcceptClockCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use: "accept-clock", Short: "Say that the leader's clock, which is far ahead of what was seen, is right", Args: exactly(0),
		Long: "A lease that would need a clock more than an hour ahead of the highest one that the cluster has seen is refused with\n" +
			"TIME_OVERFLOW: a clock that was set wrong once would push every floor into the future. If the clock is right (the\n" +
			"cluster stood still for long, or the earlier clock was wrong), say so with this command. The leader's clock and that\n" +
			"of this machine must be within a minute of each other: set both, by NTP, before.\n\n" +
			"After a restore it also lets the timestamp oracle (`coordd id timestamp`) go on, above the clock. It also\n" +
			"lets `lock run --once-per` continue after the leader's clock has jumped.",
		Example: "  coordd worker accept-clock",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.WorkerAcceptClockReply, error) {
				return o.AcceptClock(ctx, time.Now())
			}, func(r *coorddv1.WorkerAcceptClockReply) error {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "the highest clock seen is now %s\n", r.GetClockSeen())
				return err
			})
		},
	}
}

func workerConfirmCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "confirm POOL --floor TIME --old-cluster-stopped", Short: "Let a pool of a restored cluster lease workers again", Args: exactly(1),
		ValidArgsFunction: c.completeNames(poolNames),
		Long: "A worker pool of a restored cluster leases nothing: snowflake IDs have no room for a domain, and the old cluster may\n" +
			"have leased its workers for times that the backup doesn't know. Stop the old cluster and whoever draws IDs from it, and\n" +
			"give a --floor above every time that it can have leased: the highest FLOOR of `coordd worker get POOL` there, of all its\n" +
			"pools, if it still answers; else two minutes after it was stopped, if its clocks were right and nobody leased workers in\n" +
			"a loop, or an hour and five minutes after it in any case. Every worker of the pool begins at that floor. A lease of\n" +
			"before the restore is over. The first confirm, of any name, lets pools be made that the backup doesn't have; they begin\n" +
			"at the highest floor that was confirmed.",
		Example: "  coordd worker confirm default --floor 2026-01-31T12:05:00Z --old-cluster-stopped\n" +
			"  coordd worker confirm default --floor $(date -u -d '+2 minutes' +%Y-%m-%dT%H:%M:%SZ) --old-cluster-stopped",
	}
	var floor string
	var stopped bool
	f := cmd.Flags()
	f.StringVar(&floor, "floor", "", "where the workers' windows begin: RFC 3339, or Unix milliseconds")
	f.BoolVar(&stopped, "old-cluster-stopped", false, "say that the old cluster, and whoever drew IDs from it, is stopped")
	forThisCall(f, "floor", "old-cluster-stopped")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("pool", args[0]); err != nil {
			return err
		}
		if floor == "" {
			return usagef("confirm needs --floor, a time above all that the old cluster leased (`coordd worker confirm --help`)")
		}
		ms, err := parseMillis(floor)
		if err != nil {
			return usagef("--floor: %w", err)
		}
		if !stopped {
			return usagef("confirm needs --old-cluster-stopped: while it runs it leases the same workers. Nothing was changed")
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.WorkerPoolReply, error) {
			return o.ConfirmPool(ctx, args[0], time.UnixMilli(ms))
		}, func(*coorddv1.WorkerPoolReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "pool %q leases workers again, from %s on\n", args[0], milliText(ms))
			return err
		})
	}
	return cmd
}
