package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func fenceCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "fence", Short: "Manage the fencing token counter",
		Long: "Manage the counter from which all namespaces get their fencing tokens.\n\n" +
			"advance requires operator permission (the subject coord.admin.v1.fence.advance)."}
	parentCommand(cmd)
	cmd.AddCommand(fenceAdvanceCommand(addClientFlags(cmd)))
	return cmd
}

func fenceAdvanceCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "advance --above N", Short: "Make all later fencing tokens greater than a value", Args: exactly(0),
		Long: "Raise the fencing counter above the tokens that etcd, ZooKeeper or another\n" +
			"cluster left in your resources. The counter never decreases, so a lower value\n" +
			"changes nothing and an advance cannot be undone. Existing holds keep their\n" +
			"tokens: leaders and shard owners must reacquire.\n\n" +
			"All namespaces share the counter. The first advance to tokens of 2^31 or more\n" +
			"requires confirmation, because such tokens overflow 32-bit columns.\n\n" +
			"N may not exceed 2^20 times the seconds from 2025 until one minute ago, so that\n" +
			"a restored backup continues above all issued tokens. The clocks of the leader\n" +
			"and this host must be within one minute of each other.",
		Example: "  coordd fence advance --above 500000000\n" +
			"  coordd fence advance --above 9000000000 --yes",
	}
	f := cmd.Flags()
	above := f.Uint64("above", 0, "the `token` that all later tokens exceed (required)")
	yes := f.Bool("yes", false, "confirm that the resources of all namespaces store 64-bit tokens")
	commandLineOnly(f, "above")
	commandLineOnly(f, "yes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *above == 0 {
			return usagef("advance requires --above, with a value that exceeds the tokens of the old lock service")
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.FenceAdvanceReply, error) {
			if err := rolling.Require(ctx, o, verb.FenceAdvance, ""); err != nil {
				return nil, err
			}
			reply, err := advanceFence(ctx, o, *above, *yes)
			if !requiresConfirmation(err) {
				return reply, err
			}
			const risk = "would overflow 32-bit columns in every namespace"
			prompt := fmt.Sprintf("Fencing tokens above %d %s. This cannot be undone. Continue?", *above, risk)
			if isInteractive(cmd) && confirmed(cmd, prompt) {
				return advanceFence(ctx, o, *above, true)
			}
			return nil, usagef("fencing tokens above %d %s; "+
				"check that all resources store 64-bit tokens, then use --yes", *above, risk)
		}, func(r *coorddv1.FenceAdvanceReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(),
				"new fencing tokens are above %d; existing holds keep their tokens\n", r.GetFence())
			return err
		})
	}
	return cmd
}

func advanceFence(
	ctx context.Context, o *client.Operator, above uint64, confirm bool,
) (*coorddv1.FenceAdvanceReply, error) {
	now := time.Now().UTC().Format(time.RFC3339Nano)
	request := &coorddv1.FenceAdvanceRequest{Above: above, Clock: now, Confirm: confirm}
	reply := new(coorddv1.FenceAdvanceReply)
	return reply, o.Do(ctx, verb.FenceAdvance.Name, "", request, reply)
}

func requiresConfirmation(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Details.GetReason() == verb.ReasonConfirmationRequired
}
