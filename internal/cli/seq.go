package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

func seqCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "seq", Short: "Make, look at, advance and delete sequences; take numbers of dense ones",
		Long: "A sequence gives numbers, none of them twice. `coordd id next --seq NAME` draws from it; what is drawn and not used\n" +
			"is a gap. A dense sequence has no gaps: its numbers are reserved, and then confirmed or given back (`seq run`)."}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(seqCreateCommand(c), seqGetCommand(c, "seq"), seqListCommand(c), seqAdvanceCommand(c), seqDeleteCommand(c),
		seqReserveCommand(c), seqConfirmCommand(c), seqRunCommand(c))
	return cmd
}

func seqCreateCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Make a sequence; again with the same values is fine", Args: exactly(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		Long:              "Make a sequence. Made again with the same values it is left as it is; with others that is an error.",
		Example: "  coordd seq create orders\n" +
			"  coordd seq create tickets --min 100000 --max 999999 --order strict\n" +
			"  coordd seq create invoices --dense",
	}
	var o seqFlags
	f := cmd.Flags()
	f.Int64Var(&o.min, "min", 1, "smallest number")
	f.Int64Var(&o.max, "max", 1<<63-1, "largest number")
	f.Int64Var(&o.step, "step", 1, "from one number to the next; negative: descending")
	f.Int64Var(&o.start, "start", 0, "first number (default --min; of a descending sequence --max)")
	f.BoolVar(&o.cycle, "cycle", false, "begin again at the end; such a sequence gives no UUIDs")
	f.StringVar(&o.order, "order", "cached", "cached: clients draw ranges ahead; strict: every number is asked for")
	completeValues(cmd, "order", "cached", "strict")
	f.Int64Var(&o.maxRange, "max-range", 1_000_000, "most numbers given at once")
	f.BoolVar(&o.dense, "dense", false, "without gaps: numbers are reserved and confirmed one by one, and never drawn in ranges")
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

// seqFlags are what a sequence is made of.
type seqFlags struct {
	min, max, step, start, maxRange int64
	cycle, dense                    bool
	order                           string
}

// request refuses what can't be, and asks for what was given alone: the rest is the service's to choose.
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
		return nil, usagef("--step: 0 leads nowhere")
	case o.maxRange < 1:
		return nil, usagef("--max-range: %d is not positive", o.maxRange)
	case o.min > o.max:
		return nil, usagef("--min: %d is above --max (%d)", o.min, o.max)
	case start < o.min || start > o.max:
		return nil, usagef("--start: %d is not between --min and --max (%d to %d)", start, o.min, o.max)
	case order != "cached" && order != "strict":
		return nil, usagef("--order: %q is neither cached nor strict", o.order)
	case o.dense && o.cycle:
		return nil, usagef("--dense and --cycle exclude each other: a sequence without gaps gives each number once")
	case o.dense && given("order") && order == "cached":
		return nil, usagef("--dense is strict: each of its numbers is asked for")
	case o.dense && given("max-range"):
		return nil, usagef("--max-range is of ranges, which a sequence with --dense doesn't give")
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
	}{"min": {&req.Min, o.min}, "max": {&req.Max, o.max}, "step": {&req.Step, o.step}, "start": {&req.Start, o.start}, "max-range": {&req.MaxRange, o.maxRange}} {
		if given(flag) {
			*field.to = &field.from
		}
	}
	return req, nil
}

// changeSequence has a sequence changed.
func changeSequence(v *verb.Spec, name string, req proto.Message) func(context.Context, *client.Operator) (*coorddv1.SequenceReply, error) {
	return func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceReply, error) {
		r := &coorddv1.SequenceReply{}
		return r, o.Execute(ctx, v.Name, name, req, r)
	}
}

// changeAndWarn advances or deletes a sequence, and warns that the change does not reach cached ranges. The warning goes to
// standard error, so that standard output stays a table or a document.
func changeAndWarn(c *clientFlags, cmd *cobra.Command, v *verb.Spec, name string, req proto.Message, show func(*coorddv1.SequenceReply) error) error {
	if err := runRequest(c, cmd, changeSequence(v, name, req), show); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "coordd: running clients keep their cached ranges of sequence %q and continue to issue numbers from them; restart the clients to discard the ranges\n", name)
	return nil
}

func printSequence(cmd *cobra.Command) func(*coorddv1.SequenceReply) error {
	return func(r *coorddv1.SequenceReply) error {
		return table(cmd.OutOrStdout(), sequenceHeader, sequenceRows([]*coorddv1.Sequence{r.GetSequence()}))
	}
}

var sequenceHeader = []string{"NAME", "NEXT", "REMAINING", "MIN", "MAX", "STEP", "CYCLE", "ORDER", "MAXRANGE", "ID", "DENSE", "RESERVED", "RETURNED", "RESTORED"}

func sequenceRows(seqs []*coorddv1.Sequence) (rows [][]string) {
	for _, s := range seqs {
		row := []string{columnText(s.GetName()), fmt.Sprint(s.GetNext()), fmt.Sprint(s.GetRemaining()), fmt.Sprint(s.GetMin()), fmt.Sprint(s.GetMax()),
			fmt.Sprint(s.GetStep()), strconv.FormatBool(s.GetCycle()), s.GetOrder().String(), fmt.Sprint(s.GetMaxRange()), fmt.Sprint(s.GetSequenceId()),
			strconv.FormatBool(s.GetDense()), "", "", strconv.FormatBool(s.GetRestored())}
		if s.GetDense() {
			row[11], row[12] = fmt.Sprint(s.GetReserved()), fmt.Sprint(s.GetReturned())
		}
		rows = append(rows, row)
	}
	return rows
}

// seqGetCommand is `seq get`, and `id get` as the protocol calls it.
func seqGetCommand(c *clientFlags, parent string) *cobra.Command {
	var from readFlags
	cmd := &cobra.Command{
		Use: "get NAME", Short: "Show a sequence", Args: exactly(1), Example: "  coordd " + parent + " get orders",
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Show a sequence. RESERVED and RETURNED are a dense sequence's numbers that sessions have now, and that came back and\n" +
			"go out next. One that is RESTORED comes from a backup, and gives numbers only after `coordd seq advance`.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("sequence", args[0]); err != nil {
				return err
			}
			return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceReply, error) {
				return read(ctx, o, from.verb(verb.IDGet), args[0], &coorddv1.SequenceRequest{MinIndex: from.minIndex}, &coorddv1.SequenceReply{})
			}, printSequence(cmd))
		},
	}
	from.add(cmd)
	return cmd
}

func seqListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PREFIX]", Aliases: []string{"list"}, Short: "List the sequences", Args: atMost(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Example:           "  coordd seq ls billing/\n  coordd seq ls | awk '$14 == \"true\" {print $1}'   # those that wait for `seq advance` after a restore",
	}
	var p pageFlags
	p.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix := strings.Join(args, "")
		return list(c, cmd, &p, &listing[*coorddv1.SequenceListReply]{
			field: "sequences", prefix: prefix, header: sequenceHeader,
			request: listSequences,
			rows:    func(r *coorddv1.SequenceListReply) [][]string { return sequenceRows(r.GetSequences()) },
		})
	}
	return cmd
}

func getSequence(ctx context.Context, o *client.Operator, name string) (*coorddv1.SequenceReply, error) {
	return read(ctx, o, verb.IDGet, name, &coorddv1.SequenceRequest{}, &coorddv1.SequenceReply{})
}

func listSequences(ctx context.Context, o *client.Operator, prefix string, size uint32, token string) (*coorddv1.SequenceListReply, error) {
	return read(ctx, o, verb.IDList, "", &coorddv1.SequenceListRequest{Prefix: prefix, PageSize: size, PageToken: token}, &coorddv1.SequenceListReply{})
}

// sequenceNames are what a shell is offered.
func sequenceNames(ctx context.Context, o *client.Operator, typed string) ([]string, error) {
	r, err := listSequences(ctx, o, typed, completionPage, "")
	return namesIn(r.GetSequences()), err
}

func seqAdvanceCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "advance NAME --to N", Short: "Move a sequence forward", Args: exactly(1), ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Move a sequence forward, never back: --to is the next number that the cluster allocates. Running clients keep their\n" +
			"cached ranges and continue to issue the earlier numbers in them: restart those clients before you use such numbers\n" +
			"for anything else, such as an import.\n\n" +
			"A sequence of a restored cluster gives no numbers until it was advanced, because nobody knows what the old cluster\n" +
			"gave out after the backup: stop the old cluster and its clients, and set --to to the highest number that was issued plus\n" +
			"the step (descending: the lowest). If no number was issued after the backup, use the sequence's NEXT.\n" +
			"One that is made there later waits as well, unless it is made with --start.",
		Example: "  coordd seq advance orders --to 1000000"}
	var to int64
	cmd.Flags().Int64Var(&to, "to", 0, "the next number that the sequence gives")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("sequence", args[0]); err != nil {
			return err
		}
		if !cmd.Flags().Changed("to") {
			return usagef("advance needs --to, the next number that the sequence gives")
		}
		return changeAndWarn(c, cmd, verb.IDAdvance, args[0], &coorddv1.SequenceAdvanceRequest{To: to}, printSequence(cmd))
	}
	return cmd
}

func seqDeleteCommand(c *clientFlags) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a sequence; a new one of that name gives other IDs", Args: exactly(1),
		Example: "  coordd seq delete orders", ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Delete a sequence. A new one of that name has another sequence ID, so that its UUIDs are others; its bare numbers\n" +
			"start over. Reserved numbers of a deleted dense sequence cannot be confirmed.\n\n" +
			"Running clients keep their cached ranges and continue to issue numbers from them. Restart those clients before the name\n" +
			"is used again: otherwise the new sequence repeats their numbers.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkName("sequence", args[0]); err != nil {
				return err
			}
			return changeAndWarn(c, cmd, verb.IDDelete, args[0], &coorddv1.SequenceRequest{}, func(*coorddv1.SequenceReply) error {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "sequence %q is deleted\n", args[0])
				return err
			})
		},
	}
}
