package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// denseNote is the help paragraph shared by `seq reserve` and `seq confirm`.
const denseNote = "A reservation belongs to a session. If the session expires, is closed or is\n" +
	"resumed, the number is returned and later reissued with a new fencing token. In\n" +
	"a script, create the session with `coordd session open`, and do not share it\n" +
	"with other programs."

func seqReserveCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "reserve NAME --session ID --secret-file F",
		Short:             "Reserve the next number from a gapless sequence",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Reserve a number from a gapless sequence, and print the number and its fencing\n" +
			"token. Returned numbers are reissued first, starting with the lowest. Use\n" +
			"`coordd seq confirm` to commit or return the number.\n\n" + denseNote,
		Example: "  session=$(coordd session open --ttl 10m --secret-file s)\n" +
			"  coordd seq reserve invoices --session $session --secret-file s | { read number fence\n" +
			"    ./write-invoice $number && coordd seq confirm invoices --session $session --secret-file s --number " +
			"$number --fence $fence; }\n" +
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
		return runRequest(c,
			cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceReserveReply, error) {
				r, err := o.ReserveIn(ctx, session, args[0])
				return r, explainSequence(err, args[0], " --dense")
			}, func(r *coorddv1.SequenceReserveReply) error {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "%d %d\n", r.GetNumber(), r.GetFence())
				return err
			})
	}
	return cmd
}

func seqConfirmCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "confirm NAME --number N --fence F --session ID --secret-file F",
		Short:             "Confirm or return a reserved number",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(sequenceNames),
		Long: "Confirm a reserved number from a gapless sequence as permanently used. With\n" +
			"--give-back, return the number instead, so that it is reissued.\n\n" + denseNote,
		Example: "  coordd seq confirm invoices --number 1042 --fence 77 --session 7 --secret-file s\n" +
			"  coordd seq confirm invoices --number 1042 --fence 77 --session 7 --secret-file s --give-back",
	}
	var h holdFlags
	h.addSession(cmd)
	var number int64
	var release bool
	f := cmd.Flags()
	f.Uint64Var(&h.fence, "fence", 0, "fencing token of the reservation")
	f.Int64Var(&number, "number", 0, "reserved number")
	f.BoolVar(&release, "give-back", false, "return the number unused, so that it is reissued")
	commandLineOnly(f, "fence", "number", "give-back")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkName("sequence", args[0]); err != nil {
			return err
		}
		if !f.Changed("number") {
			return usagef("confirm requires --number and the --fence of its reservation")
		}
		session, err := h.check("confirm", "")
		if err != nil {
			return err
		}
		return runRequest(c,
			cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SequenceConfirmReply, error) {
				r := &coorddv1.SequenceConfirmReply{}
				return r, o.ExecuteIn(ctx, session, verb.IDConfirm.Name, args[0],
					&coorddv1.SequenceConfirmRequest{Number: number, Fence: h.fence, GiveBack: release}, r)
			}, func(r *coorddv1.SequenceConfirmReply) error {
				text := strings.ToLower(strings.ReplaceAll(r.GetState().String(), "_", " "))
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "number %d of sequence %q is %s\n", number, args[0], text)
				return err
			})
	}
	return cmd
}
