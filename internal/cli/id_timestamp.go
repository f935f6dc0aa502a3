package cli

import (
	"bufio"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client"
)

func idTimestampCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "timestamp", Short: "Draw timestamps that only grow, over all who ask", Args: exactly(0),
		Long: "Draw timestamps, nanoseconds of Unix time, roughly. Each is greater than any that was drawn by anybody before this\n" +
			"command began, also across changes of the leader and steps of its clock: an order for events of many machines.",
		Example: "  coordd id timestamp\n  coordd id timestamp --count 1000 -o json    # the first one and how many",
	}
	var count int64
	cmd.Flags().Int64Var(&count, "count", 1, "how many, 1 to 1,000,000")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if count < 1 || count > verb.MaxTimestamps {
			return usagef("--count: %d is not between 1 and %d", count, verb.MaxTimestamps)
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.TimestampReply, error) {
			return read(ctx, o, verb.TSWindow, "", &coorddv1.TimestampRequest{Count: uint32(count)}, &coorddv1.TimestampReply{})
		}, func(r *coorddv1.TimestampReply) error {
			out := bufio.NewWriter(cmd.OutOrStdout())
			for i := range int64(r.GetCount()) {
				if _, err := out.WriteString(strconv.FormatInt(r.GetLo()+i, 10) + "\n"); err != nil {
					return err
				}
			}
			return out.Flush()
		})
	}
	return cmd
}
