package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func seqCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "seq", Short: "Manage sequences and reserve gapless numbers",
		Long: "Manage sequences, which issue unique numbers.\n\n" +
			"Get numbers from a regular sequence with `coordd id next --seq NAME`. Numbers\n" +
			"that are allocated but not used leave gaps.\n\n" +
			"A gapless sequence (--dense) issues each number as a reservation, which is then\n" +
			"confirmed or returned for reuse. See `coordd seq run`." +
			""}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(seqCreateCommand(c), seqGetCommand(c, "seq"), seqListCommand(c), seqAdvanceCommand(c),
		seqDeleteCommand(c), seqReserveCommand(c), seqConfirmCommand(c), seqRunCommand(c))
	return cmd
}

func seqCreateCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a sequence", Args: exactly(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		Long: "Create a sequence. The command is idempotent: it succeeds if the sequence\n" +
			"already exists with the same settings, and fails if the settings differ.",
		Example: "  coordd seq create orders\n\n" +
			"  # Issue six-digit numbers in strict order\n" +
			"  coordd seq create tickets --min 100000 --max 999999 --order strict\n\n" +
			"  # Create a gapless sequence\n" +
			"  coordd seq create invoices --dense",
	}
	var o seqFlags
	f := cmd.Flags()
	f.Int64Var(&o.min, "min", 1, "minimum value")
	f.Int64Var(&o.max, "max", 1<<63-1, "maximum value")
	f.Int64Var(&o.step, "step", 1, "increment; negative for a descending sequence")
	f.Int64Var(&o.start, "start", 0, "first value (default --min, or --max if descending)")
	f.BoolVar(&o.cycle, "cycle", false, "wrap around when exhausted; a cycling sequence cannot issue UUIDs")
	f.StringVar(&o.order, "order", "cached",
		"allocation mode: cached (clients prefetch ranges) or strict (one request per number)")
	completeValues(cmd, "order", "cached", "strict")
	f.Int64Var(&o.maxRange, "max-range", 1_000_000, "maximum size of an allocated range")
	f.BoolVar(&o.dense, "dense", false,
		"create a gapless sequence, whose numbers are reserved and confirmed individually")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("sequence", args[0]); err != nil {
			return err
		}
		req, err := o.request(f.Changed)
		if err != nil {
			return err
		}
		return runRequest(c, cmd, changeSequence(verb.IDCreate, args[0], req), printSequence(cmd))
	}
	return cmd
}

// seqFlags are the flags of `seq create`.
type seqFlags struct {
	min, max, step, start, maxRange int64
	cycle, dense                    bool
	order                           string
}

// request validates the flags and builds the request. Unset limits are omitted, so that the server
// applies its defaults.
func (o *seqFlags) request(given func(flag string) bool) (*coorddv1.SequenceCreateRequest, error) {
	order := strings.ToLower(o.order)
	start := o.start
	if !given("start") {
		start = o.min
		if o.step < 0 {
			start = o.max
		}
	}
	switch {
	case o.step == 0:
		return nil, usagef("invalid --step: must not be 0")
	case o.maxRange < 1:
		return nil, usagef("invalid --max-range %d: must be positive", o.maxRange)
	case o.min > o.max:
		return nil, usagef("invalid --min %d: must not exceed --max (%d)", o.min, o.max)
	case start < o.min || start > o.max:
		return nil, usagef("invalid --start %d: must be between --min and --max (%d to %d)", start, o.min, o.max)
	case order != "cached" && order != "strict":
		return nil, usagef("invalid --order %q: must be cached or strict", o.order)
	case o.dense && o.cycle:
		return nil, usagef("--dense cannot be combined with --cycle: a gapless sequence issues each number once")
	case o.dense && given("order") && order == "cached":
		return nil, usagef("--dense cannot be combined with --order cached: a gapless sequence is always strict")
	case o.dense && given("max-range"):
		return nil, usagef("--dense cannot be combined with --max-range: a gapless sequence does not allocate ranges")
	}
	req := &coorddv1.SequenceCreateRequest{Cycle: o.cycle, Dense: o.dense}
	switch {
	case o.dense:
	case order == "strict":
		req.Order = coorddv1.Order_STRICT
	default:
		req.Order = coorddv1.Order_CACHED
	}
	for flag, field := range map[string]struct {
		to   **int64
		from int64
	}{
		"min":       {&req.Min, o.min},
		"max":       {&req.Max, o.max},
		"step":      {&req.Step, o.step},
		"start":     {&req.Start, o.start},
		"max-range": {&req.MaxRange, o.maxRange},
	} {
		if given(flag) {
			*field.to = &field.from
		}
	}
	return req, nil
}

// changeSequence returns a function that executes verb v on a sequence.
func changeSequence(
	v *verb.Spec, name string, req proto.Message,
) func(context.Context, *client.Operator) (*coorddv1.SequenceReply, error) {
	return func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceReply, error) {
		r := &coorddv1.SequenceReply{}
		return r, o.Execute(ctx, v.Name, name, req, r)
	}
}

// changeAndWarn advances or deletes a sequence, and warns that cached ranges are unaffected. The
// warning goes to stderr, so that stdout remains machine-readable.
func changeAndWarn(
	c *clientFlags, cmd *cobra.Command, v *verb.Spec, name string, req proto.Message,
	show func(*coorddv1.SequenceReply) error,
) error {
	if err := runRequest(c, cmd, changeSequence(v, name, req), show); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "coordd: running clients keep their cached ranges of sequence %q and continue to "+
		"issue numbers from them; restart the clients to discard the ranges\n", name)
	return nil
}

func printSequence(cmd *cobra.Command) func(*coorddv1.SequenceReply) error {
	return func(r *coorddv1.SequenceReply) error {
		return table(cmd.OutOrStdout(), sequenceHeader, sequenceRows([]*coorddv1.Sequence{r.GetSequence()}))
	}
}

var sequenceHeader = []string{"NAME", "NEXT", "REMAINING", "MIN", "MAX", "STEP", "CYCLE", "ORDER", "MAXRANGE", "ID",
	"DENSE", "RESERVED", "RETURNED", "RESTORED"}

func sequenceRows(seqs []*coorddv1.Sequence) (rows [][]string) {
	for _, s := range seqs {
		row := []string{columnText(s.GetName()), fmt.Sprint(s.GetNext()), fmt.Sprint(s.GetRemaining()),
			fmt.Sprint(s.GetMin()), fmt.Sprint(s.GetMax()), fmt.Sprint(s.GetStep()), strconv.FormatBool(s.GetCycle()),
			s.GetOrder().String(), fmt.Sprint(s.GetMaxRange()), fmt.Sprint(s.GetSequenceId()),
			strconv.FormatBool(s.GetDense()), "", "", strconv.FormatBool(s.GetRestored())}
		if s.GetDense() {
			row[11] = fmt.Sprint(s.GetReserved())
			row[12] = fmt.Sprint(s.GetReturned())
		}
		rows = append(rows, row)
	}
	return rows
}

// seqGetCommand returns `seq get` or the equivalent `id get`, which is named after the protocol
// verb.
func seqGetCommand(c *clientFlags, parent string) *cobra.Command {
	var from readFlags
	cmd := &cobra.Command{
		Use:               "get NAME",
		Short:             "Show the settings and state of a sequence",
		Args:              exactly(1),
		Example:           "  coordd " + parent + " get orders",
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Show the settings and state of a sequence.\n\n" +
			"For a gapless sequence, RESERVED counts the numbers that sessions currently\n" +
			"hold, and RETURNED counts the numbers waiting to be reissued.\n\n" +
			"RESTORED is true after a restore from a snapshot. The sequence then issues no\n" +
			"numbers until you run `coordd seq advance`.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("sequence", args[0]); err != nil {
				return err
			}
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceReply, error) {
				return read(ctx, o, from.verb(verb.IDGet), args[0], &coorddv1.SequenceRequest{MinIndex: from.minIndex},
					&coorddv1.SequenceReply{})
			}, printSequence(cmd))
		},
	}
	from.add(cmd)
	return cmd
}

func seqListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List sequences", Args: atMost(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Example: "  coordd seq ls billing/\n\n" +
			"  # List the sequences that must be advanced after a restore\n" +
			"  coordd seq ls | awk '$14 == \"true\" {print $1}'",
	}
	var p pageFlags
	p.add(cmd)
	contains := addContains(cmd, "name")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix := strings.Join(args, "")
		return list(c, cmd, &p, &listing[*coorddv1.SequenceListReply]{
			field: "sequences", prefix: prefix, header: sequenceHeader,
			request: listSequences(*contains),
			rows:    func(r *coorddv1.SequenceListReply) [][]string { return sequenceRows(r.GetSequences()) },
		})
	}
	return cmd
}

func getSequence(ctx context.Context, o *client.Operator, name string) (*coorddv1.SequenceReply, error) {
	return read(ctx, o, verb.IDGet, name, &coorddv1.SequenceRequest{}, &coorddv1.SequenceReply{})
}

func listSequences(contains string) lister[*coorddv1.SequenceListReply] {
	return func(
		ctx context.Context, o *client.Operator, prefix string, size uint32, token string,
	) (*coorddv1.SequenceListReply, error) {
		return read(ctx, o, verb.IDList, "",
			&coorddv1.SequenceListRequest{Prefix: prefix, Contains: contains, PageSize: size, PageToken: token},
			&coorddv1.SequenceListReply{})
	}
}

// sequenceNames lists sequence names for shell completion.
func sequenceNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	r, err := listSequences("")(ctx, o, typed, completionPage, "")
	return namesIn(r.GetSequences()), err
}

func seqAdvanceCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "advance NAME --to N",
		Short:             "Advance a sequence to a given number",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Advance a sequence so that --to is the next number that the cluster allocates. A\n" +
			"sequence cannot move backward.\n\n" +
			"Running clients keep their cached ranges and continue to issue earlier numbers\n" +
			"from them. Restart those clients before you use the skipped numbers for anything\n" +
			"else, such as an import.\n\n" +
			"After a restore, a sequence issues no numbers until it is advanced, because the\n" +
			"old cluster may have issued more after the snapshot. Stop the old cluster and\n" +
			"its clients, then set --to to the highest issued number (the lowest, if\n" +
			"descending) plus the step. If no number was issued after the snapshot, use the\n" +
			"sequence's NEXT value. A sequence created after the restore must also be\n" +
			"advanced, unless it is created with --start.",
		Example: "  coordd seq advance orders --to 1000000",
	}
	var to int64
	cmd.Flags().Int64Var(&to, "to", 0, "next number to issue")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("sequence", args[0]); err != nil {
			return err
		}
		if !cmd.Flags().Changed("to") {
			return usagef("advance requires --to, the next number to issue")
		}
		return changeAndWarn(c, cmd, verb.IDAdvance, args[0], &coorddv1.SequenceAdvanceRequest{To: to},
			printSequence(cmd))
	}
	return cmd
}

func seqDeleteCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a sequence", Args: exactly(1),
		Example: "  coordd seq delete orders", ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Delete a sequence. If it is gapless, its reserved numbers can no longer\n" +
			"be confirmed.\n\n" +
			"A new sequence with the same name gets a new sequence ID, so its UUIDs remain\n" +
			"unique, but its integer IDs restart from the first value.\n\n" +
			"Running clients keep their cached ranges and continue to issue numbers from\n" +
			"them. Restart those clients before you reuse the name, or the new sequence will\n" +
			"issue duplicates.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("sequence", args[0]); err != nil {
				return err
			}
			return changeAndWarn(c, cmd, verb.IDDelete, args[0], &coorddv1.SequenceRequest{},
				func(*coorddv1.SequenceReply) error {
					_, err := fmt.Fprintf(cmd.OutOrStdout(), "sequence %q deleted\n", args[0])
					return err
				})
		},
	}
}
