package cli

import (
	"bufio"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func idTimestampCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "timestamp", Short: "Generate strictly increasing cluster-wide timestamps", Args: exactly(0),
		Long: "Generate timestamps that approximate Unix time in nanoseconds. Each is greater\n" +
			"than all timestamps issued before this command started, even across leader\n" +
			"changes and clock steps. Use them to order events from different hosts.",
		Example: "  coordd id timestamp\n\n" +
			"  # Allocate a batch; JSON output contains the first timestamp and the count\n" +
			"  coordd id timestamp --count 1000 -o json",
	}
	var count int64
	cmd.Flags().Int64Var(&count, "count", 1, "number of timestamps, 1 to 1,000,000")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if count < 1 || count > verb.MaxTimestamps {
			return usagef("invalid --count %d: must be between 1 and %d", count, verb.MaxTimestamps)
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.TimestampReply, error) {
			return read(ctx, o, verb.TSWindow, "", &coorddv1.TimestampRequest{Count: uint32(count)},
				&coorddv1.TimestampReply{})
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
