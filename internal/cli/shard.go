package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func shardCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "shard", Short: "Spread numbered shards of work over a group of workers",
		Long: "Spread a fixed number of shards over the workers of a group.\n\n" +
			"Each shard is a lock with its own fencing token, so it has at most one owner.\n" +
			"Shards move when a worker joins, leaves or fails. Workers that use the Go client\n" +
			"and workers that use `coordd shard run` can share a group."}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(shardRunCommand(c), shardListCommand(c), shardForgetCommand(c), shardOfCommand(c))
	return cmd
}

// addShardCount adds --count, and returns the function that validates it.
func addShardCount(cmd *cobra.Command, count *int) (check func() error) {
	cmd.Flags().IntVar(count, "count", 0, fmt.Sprintf("number of shards in the group, 1 to %d (required)",
		shard.MaxCount))
	return func() error {
		switch {
		case !cmd.Flags().Changed("count"):
			return usagef("%s requires --count, the number of shards in the group", subcommand(cmd))
		case *count < 1 || *count > shard.MaxCount:
			return usagef("invalid --count %d: must be between 1 and %d", *count, shard.MaxCount)
		}
		return nil
	}
}

func shardOfCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "of KEY --count N",
		Short:             "Print the shard of a key",
		Args:              exactly(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		Long: "Print the shard that KEY belongs to, from 0 to N-1. The result is that of ShardOf\n" +
			"in the Go client, and is the same in every version. No cluster is needed.",
		Example: "  coordd shard of customer-42 --count 64\n\n" +
			"  # A key that starts with a dash\n" +
			"  coordd shard of --count 64 -- -17",
	}
	var count int
	checkCount := addShardCount(cmd, &count)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkCount(); err != nil {
			return err
		}
		n := client.ShardOf(args[0], count)
		if *c.format == outputText {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), n)
			return err
		}
		doc, err := json.Marshal(struct {
			Key   string `json:"key"`
			Count int    `json:"count"`
			Shard int    `json:"shard"`
		}{args[0], count, n})
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), *c.format, doc)
	}
	return cmd
}

func shardForgetCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "forget NAME",
		Short:             "Delete the record of a group without workers",
		SuggestFor:        []string{"rm", "delete", "remove"},
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(shardGroupNames),
		Long: "Delete a group's recorded count and crash history, which clears its alerts. The\n" +
			"next worker creates a new record, with any count. The exit code is 3 if the group\n" +
			"has workers; a crashed worker counts until its session expires.",
		Example: "  coordd shard forget orders",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := args[0]
		if err := checkName("group", name); err != nil {
			return err
		}
		return c.withClient(cmd, func(cl *client.Client) error {
			deleted, err := cl.ForgetShards(cmd.Context(), name)
			if err != nil {
				return err
			}
			c.foundNothing = !deleted
			if *c.format != outputText {
				return writeDocument(cmd.OutOrStdout(), *c.format, fmt.Appendf(nil, `{"deleted":%t}`, deleted))
			}
			format := "group %q has no record\n"
			if deleted {
				format = "deleted the record of group %q\n"
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), format, name)
			return err
		})
	}
	return cmd
}

// shardGroupNames lists groups for completion. In a cluster without group records, the names come
// from the member locks, which can be several pages apart.
func shardGroupNames(ctx context.Context, o *client.Operator, typed string) (names []string, err error) {
	const maxPages = 20
	list, token := listLocks(readFlags{}, lockFilter{}), ""
	for range maxPages {
		page, err := list(ctx, o, shard.Root+typed, largestPage, token)
		if err != nil {
			return nil, err
		}
		if page.GetShardRecords() {
			req := &coorddv1.ShardListRequest{Prefix: typed, PageSize: completionPage}
			r, err := read(ctx, o, verb.ShardList, "", req, &coorddv1.ShardListReply{})
			return namesIn(r.GetGroups()), err
		}
		for _, name := range namesIn(page.GetLocks()) {
			if l, ok := shard.Parse(name); ok && l.Kind == shard.Member {
				names = append(names, string(l.Group))
			}
		}
		token = page.GetNextPageToken()
		if token == "" {
			break
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
