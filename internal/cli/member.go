package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/pkg/client"
)

func memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "member", Short: "List, watch, add, replace, promote and remove members; recover a lone one",
		Long: "List and change the members of a cluster, one change at a time. A change is an entry of the log: it holds as\n" +
			"soon as a majority has it, and whoever leads next goes on with it.",
		Example: "  coordd member ls\n" +
			"  coordd member add n4 --address 10.0.0.4:8410     # then, there: coordd serve --name n4 --join 10.0.0.1:8410 …\n" +
			"  coordd member replace n2                         # then, on n2: an empty --data-dir and --join\n" +
			"  coordd member remove n1",
	}
	parentCommand(cmd)
	cmd.AddCommand(memberListCommand(), memberWatchCommand(), memberAddCommand(), memberRemoveCommand(), memberReplaceCommand(), memberPromoteCommand(),
		memberStandbyCommand(), memberRecoverCommand())
	return cmd
}

func memberListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the members of the configuration in effect", Args: exactly(0),
		Example: "  coordd member ls\n  coordd member ls -o json",
	}
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberListReply, error) {
			return o.Members(ctx)
		},
			func(r *coorddv1.MemberListReply) error { return memberTable(cmd, r.GetMembers()) }, "index")
	}
	return cmd
}

func memberTable(cmd *cobra.Command, members []*coorddv1.Member) error {
	var rows [][]string
	for _, m := range members {
		var metadata []string
		for _, k := range slices.Sorted(maps.Keys(m.GetMetadata())) {
			metadata = append(metadata, k+"="+m.GetMetadata()[k])
		}
		rows = append(rows, []string{m.GetName(), m.GetRole(), m.GetAddress(), strconv.FormatBool(m.GetLeader()), strconv.FormatBool(m.GetReachable()),
			m.GetId(), columnText(strings.Join(metadata, ","))})
	}
	return table(cmd.OutOrStdout(), []string{"NAME", "ROLE", "ADDRESS", "LEADER", "REACHABLE", "ID", "METADATA"}, rows)
}

// memberNamed finds a member in a list.
func memberNamed(list *coorddv1.MemberListReply, name string) *coorddv1.Member {
	for _, m := range list.GetMembers() {
		if m.GetName() == name {
			return m
		}
	}
	return nil
}

// completeMember offers the members' names to a shell.
func completeMember(c *clientFlags) cobra.CompletionFunc {
	return c.completeNames(func(ctx context.Context, o *client.Operator, _ string) ([]string, error) {
		list, err := o.Members(ctx)
		return namesIn(list.GetMembers()), err
	})
}

// awaitVoter waits for as long as --timeout says until a learner that was added or replaced votes.
func (c *clientFlags) awaitVoter(ctx context.Context, cmd *cobra.Command, o *client.Operator, r *coorddv1.MemberReply, err error) (*coorddv1.MemberReply, error) {
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	bar := newProgress(cmd, *c.format)
	defer bar.end()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	name := r.GetMember().GetName()
	for r.GetMember().GetRole() == "learner" {
		select {
		case <-ctx.Done():
			return r, nil // it goes on without this command
		case <-tick.C:
		}
		list, err := o.Members(ctx)
		if err != nil {
			continue
		}
		m := memberNamed(list, name)
		if m == nil {
			return nil, fmt.Errorf("member %q was removed before it voted", name)
		}
		if bar.due() {
			share, more := catchUp(ctx, o, list, name)
			bar.show(name+" catches up", share, more)
		}
		r = &coorddv1.MemberReply{Index: list.GetIndex(), Member: m}
	}
	return r, nil
}

// catchUp asks the leader how far a learner is. The share is negative where nothing is known.
func catchUp(ctx context.Context, o *client.Operator, list *coorddv1.MemberListReply, name string) (share float64, more string) {
	ctx, cancel := context.WithTimeout(ctx, progressPeriod)
	defer cancel()
	for _, m := range list.GetMembers() {
		if !m.GetLeader() {
			continue
		}
		st, err := o.Node(ctx, m.GetName())
		if err != nil {
			break
		}
		for _, p := range st.GetPeers() {
			switch {
			case p.GetName() != name:
			case p.GetSnapshotSize() > 0:
				return float64(p.GetSnapshotSent()) / float64(p.GetSnapshotSize()), "of a snapshot of " + bytesText(p.GetSnapshotSize())
			case p.GetMatch() > 0:
				return float64(p.GetMatch()) / float64(max(st.GetLastIndex(), 1)), fmt.Sprintf("entry %d of %d", p.GetMatch(), st.GetLastIndex())
			}
		}
	}
	return -1, "(its node has not been heard yet)"
}

// printChange says what a member is now, and what is still to come of a learner that votes later.
func printChange(cmd *cobra.Command, format string, votesLater bool) func(*coorddv1.MemberReply) error {
	return func(r *coorddv1.MemberReply) error {
		x := r.GetMember()
		_, err := fmt.Fprintf(cmd.OutOrStdout(), format+"\n", x.GetName(), x.GetRole(), x.GetAddress())
		if err == nil && x.GetRole() == "learner" && votesLater {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s becomes a voter when its node runs and has caught up; `coordd status` shows how far it is.\n", x.GetName())
		}
		return err
	}
}

// checkMemberAddress explains what the service would only refuse, and refuses what it can't tell from a name.
func checkMemberAddress(address string) error {
	if err := config.CheckAddress(address, false); err != nil {
		return localFailure(fmt.Errorf("--address: %w", err))
	}
	return nil
}

func memberAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME --address HOST:PORT", Short: "Add a member; it votes when it has caught up", Args: exactly(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		Long: "Add a member. It begins as a learner, which has no vote, is brought up to the leader, and becomes a voter then.\n" +
			"The command waits for that as long as --timeout says; the change goes on after it. Its node is started with an\n" +
			"empty data directory and --join, before or after this command; a node that is started with --join adds itself.",
		Example: "  coordd member add n4 --address 10.0.0.4:8410\n  coordd member add archive --address 10.0.0.9:8410 --learner",
	}
	c := addClientFlags(cmd)
	req := &coorddv1.MemberAddRequest{}
	f := cmd.Flags()
	f.StringVar(&req.Address, "address", "", "where the members reach it, host:port")
	f.BoolVar(&req.Learner, "learner", false, "let it stay a learner, until member promote")
	metadataVar(f, &req.Metadata, "metadata", "the member's metadata, k=v,…")
	forThisCall(f, "address", "learner", "metadata")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		votesLater := !req.Learner
		if req.Name = args[0]; req.Address == "" {
			return usagef("member add needs --address: where the other members reach %s, host:port", args[0])
		}
		if err := checkMemberAddress(req.Address); err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			r, err := o.AddMember(ctx, req)
			if req.Learner {
				return r, err
			}
			return c.awaitVoter(ctx, cmd, o, r, err)
		}, printChange(cmd, "member %s is a %s at %s", votesLater))
	}
	return cmd
}

func memberRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME", Aliases: []string{"rm"}, Short: "Remove a member", Args: exactly(1),
		Long: "Remove a member. Its node goes on without a vote, and its readiness fails; it can come back with an empty data\n" +
			"directory. The leader can be removed: another one takes over. The last voter can't.",
		Example: "  coordd member remove n3",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			return o.RemoveMember(ctx, args[0])
		}, printChange(cmd, "member %s is removed; it was a %s at %s", false))
	}
	return cmd
}

func memberReplaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replace NAME", Short: "Give a member's data directory up; the same member comes back with an empty one", Args: exactly(1),
		Long: "Give up the data directory of a member whose disk is lost, wiped or damaged. The member keeps its name and ID and\n" +
			"becomes a learner until its node, started with an empty data directory and --join, has caught up. The old directory is\n" +
			"refused from then on. The command waits for that as long as --timeout says; the change goes on after it.\n\n" +
			"A member that answers is well. It is replaced only if you say so when you are asked, or with --force: exit code 2 without\n" +
			"a terminal. Mostly it is the wrong one: a machine that can't join under the name of another one needs another name.",
		Example: "  coordd member replace n2 --timeout 10m    # then, on n2: an empty --data-dir and --join",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	req := &coorddv1.MemberReplaceRequest{}
	cmd.Flags().StringVar(&req.Address, "address", "", "where the members reach it, host:port (default as before)")
	cmd.Flags().BoolVar(&req.Force, "force", false, "replace it even if it answers")
	forThisCall(cmd.Flags(), "address", "force")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name = args[0]
		if req.Address != "" {
			if err := checkMemberAddress(req.Address); err != nil {
				return err
			}
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			r, err := o.ReplaceMember(ctx, req)
			if at := reachableAddress(err); at != "" {
				if err := confirmReplaceHealthy(cmd, req.Name, at); err != nil {
					return nil, err
				}
				req.Force = true
				r, err = o.ReplaceMember(ctx, req)
			}
			return c.awaitVoter(ctx, cmd, o, r, err)
		}, printChange(cmd, "member %s is replaced, now a %s at %s", true))
	}
	return cmd
}

// reachableAddress returns where a member answers that is not replaced for that reason; empty: err says something else.
func reachableAddress(err error) string {
	if e := (*client.Error)(nil); errors.As(err, &e) && e.Code == coorddv1.CodeMemberExists {
		return e.Details.GetHolder()
	}
	return ""
}

// confirmReplaceHealthy asks whether a member that answers is to be replaced; nil: it is.
func confirmReplaceHealthy(cmd *cobra.Command, name, at string) error {
	if isInteractive(cmd) && confirmed(cmd, fmt.Sprintf("%s answers at %s. Its data directory would be given up for good: are you sure?", name, at)) {
		return nil
	}
	return usagef("%s answers at %s and is not replaced: if it is to get a new data directory, stop it first, or say --force; "+
		"if another machine was given its name, give that one a name of its own", name, at)
}

func memberPromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "promote NAME", Short: "Make a learner that has caught up a voter", Args: exactly(1),
		Example: "  coordd member promote n4",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			r, err := o.PromoteMember(ctx, args[0])
			return c.awaitVoter(ctx, cmd, o, r, err)
		}, printChange(cmd, "member %s is a %s at %s", true))
	}
	return cmd
}

func memberStandbyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "standby NAME", Short: "Keep a member from leading, or with --off let it lead again", Args: exactly(1),
		Long:    "Keep a member from leading. A standby votes, acknowledges and counts in the majority.",
		Example: "  coordd member standby n3\n  coordd member standby n3 --off",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	var off bool
	cmd.Flags().BoolVar(&off, "off", false, "let it lead again")
	forThisCall(cmd.Flags(), "off")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			return o.SetStandby(ctx, args[0], !off)
		}, printChange(cmd, "member %s is a %s at %s", true))
	}
	return cmd
}
