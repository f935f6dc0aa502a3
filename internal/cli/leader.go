package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

func leaderCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "leader", Short: "Hand the leadership over"}
	parentCommand(cmd)
	cmd.AddCommand(leaderTransferCommand())
	return cmd
}

func leaderTransferCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "transfer [NAME]", Short: "Hand the leadership to a member, or to any that can lead", Args: atMost(1),
		Long: "Hand the leadership to a member that votes and is no standby; without a name, to any of them.\n" +
			"A member that is down or too far behind does not take it: the leader goes on then, and the exit code is 1.",
		Example: "  coordd leader transfer\n  coordd leader transfer n2",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.LeaderTransferReply, error) {
			return o.TransferLeadership(ctx, strings.Join(args, ""))
		}, func(r *coorddv1.LeaderTransferReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s leads in term %d\n", r.GetLeader(), r.GetTerm())
			return err
		})
	}
	return cmd
}
