package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

// denseNote is what the help of the commands for dense sequences has in common.
const denseNote = "The session holds the number: when it ends, is closed or resumed, the number comes back, and whoever has it then has it\n" +
	"with another fence. `coordd session open` makes a session for a script; use one in which no other program makes requests."

func seqReserveCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "reserve NAME --session ID --secret-file F", Short: "Reserve the next number of a dense sequence", Args: exactly(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Reserve a number of a dense sequence for a session: the lowest one that came back, or else the next. It writes the\n" +
			"number and its fence. `coordd seq confirm` says that it is used for good, or gives it back.\n\n" + denseNote,
		Example: "  session=$(coordd session open --ttl 10m --secret-file s)\n" +
			"  coordd seq reserve invoices --session $session --secret-file s | { read number fence\n" +
			"    ./write-invoice $number && coordd seq confirm invoices --session $session --secret-file s --number $number --fence $fence; }\n" +
			"  coordd session close $session --secret-file s",
	}
	var h holdFlags
	h.addSession(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("sequence", args[0]); err != nil {
			return err
		}
		session, err := h.checkSession("reserve")
		if err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceReserveReply, error) {
			r, err := o.ReserveIn(ctx, session, args[0])
			return r, c.explainSequence(err, args[0], " --dense")
		}, func(r *coorddv1.SequenceReserveReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%d %d\n", r.GetNumber(), r.GetFence())
			return err
		})
	}
	return cmd
}

func seqConfirmCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "confirm NAME --number N --fence F --session ID --secret-file F", Short: "Say that a reserved number is used for good, or give it back", Args: exactly(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "End the reservation of a dense sequence's number: from now on it is used for good, or with --give-back it is the next\n" +
			"one that is given out.\n\n" + denseNote,
		Example: "  coordd seq confirm invoices --number 1042 --fence 77 --session 7 --secret-file s\n" +
			"  coordd seq confirm invoices --number 1042 --fence 77 --session 7 --secret-file s --give-back",
	}
	var h holdFlags
	h.addSession(cmd)
	var number int64
	var release bool
	f := cmd.Flags()
	f.Uint64Var(&h.fence, "fence", 0, "fence of the reservation")
	f.Int64Var(&number, "number", 0, "the number")
	f.BoolVar(&release, "give-back", false, "it was not used: let somebody else have it")
	forThisCall(f, "fence", "number", "give-back")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("sequence", args[0]); err != nil {
			return err
		}
		if !f.Changed("number") {
			return usagef("confirm needs --number, with the --fence that came with it")
		}
		session, err := h.check("confirm", "")
		if err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceConfirmReply, error) {
			r := &coorddv1.SequenceConfirmReply{}
			return r, o.ExecuteIn(ctx, session, verb.IDConfirm.Name, args[0], &coorddv1.SequenceConfirmRequest{Number: number, Fence: h.fence, GiveBack: release}, r)
		}, func(r *coorddv1.SequenceConfirmReply) error {
			text := strings.ToLower(strings.ReplaceAll(r.GetState().String(), "_", " "))
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "number %d of sequence %q is %s\n", number, args[0], text)
			return err
		})
	}
	return cmd
}
