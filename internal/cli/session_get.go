package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func sessionGetCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "get ID", Short: "Show a session and the locks that it holds or waits for", Args: exactly(1),
		Long: "Show a session, the locks that it waits for, and the locks that it holds. This\n" +
			"command does not need the session's secret.\n\n" +
			"SINCE is the time when the session acquired the lock or joined the queue. It is\n" +
			"empty with --stale.\n\n" + wallClockNote,
		Example: "  # Find a worker's session, then show its locks\n" +
			"  coordd session ls --contains worker-7\n  coordd session get 42",
		ValidArgsFunction: c.completeNames(sessionNumbers),
	}
	var from readFlags
	from.addStale(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := parseSessionID(args[0])
		if err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SessionGetReply, error) {
			return getSession(ctx, o, from.verb(verb.SessionGet), id)
		}, func(r *coorddv1.SessionGetReply) error {
			reportAge(cmd, r.GetIndex(), r.GetAge())
			clock := wallClock{r.GetNow(), time.Now()}
			if from.stale { // the node's cluster time may be arbitrarily old
				clock.now = 0
			}
			return printSession(cmd.OutOrStdout(), r, clock)
		})
	}
	return cmd
}

func parseSessionID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, usagef("invalid session ID %q: must be a positive integer", text)
	}
	return id, nil
}

// getSession returns the last page with the locks of all pages. The session quota bounds their
// number.
func getSession(ctx context.Context, o *client.Operator, v *verb.Spec, id uint64) (*coorddv1.SessionGetReply, error) {
	var last *coorddv1.SessionGetReply
	for {
		r, err := read(ctx, o, v, "",
			&coorddv1.SessionGetRequest{Session: id, PageSize: largestPage, PageToken: last.GetNextPageToken()},
			&coorddv1.SessionGetReply{})
		if err != nil {
			return nil, err
		}
		r.Locks = append(last.GetLocks(), r.Locks...)
		last = r
		if r.NextPageToken == "" {
			return r, nil
		}
	}
}

func printSession(out io.Writer, r *coorddv1.SessionGetReply, clock wallClock) error {
	if err := table(out, sessionHeader, [][]string{sessionRow(r.GetSession())}); err != nil || len(r.GetLocks()) == 0 {
		return err
	}
	var rows [][]string
	for _, l := range r.GetLocks() {
		fence := ""
		if l.GetFence() != 0 {
			fence = strconv.FormatUint(l.GetFence(), 10)
		}
		rows = append(rows, []string{columnText(l.GetName()), l.GetState().String(), l.GetMode().String(), fence,
			clock.format(l.GetSince())})
	}
	fmt.Fprintln(out)
	return table(out, []string{"LOCK", "STATE", "MODE", "FENCE", "SINCE"}, rows)
}
