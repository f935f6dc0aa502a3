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
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/client"
)

func memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "member", Short: "Manage cluster membership",
		Long: "List and change the members of a cluster.\n\n" +
			"Membership changes are applied one at a time. Each is a Raft log entry, so it\n" +
			"survives leader changes once a quorum has stored it.",
		Example: "  coordd member ls\n\n" +
			"  # Add n4, then start it with: coordd serve --name n4 --join 10.0.0.1:8410 ...\n" +
			"  coordd member add n4 --address 10.0.0.4:8410\n\n" +
			"  # Replace n2 after a disk failure, then start it with an empty --data-dir and --join\n" +
			"  coordd member replace n2\n\n" +
			"  # Remove n1\n" +
			"  coordd member remove n1",
	}
	parentCommand(cmd)
	cmd.AddCommand(memberListCommand(), memberWatchCommand(), memberApplyCommand(), memberAddCommand(),
		memberRemoveCommand(), memberReplaceCommand(), memberCanStopCommand(), memberPromoteCommand(),
		memberStandbyCommand(), memberRecoverCommand())
	return cmd
}

func memberListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List the cluster members", Args: exactly(0),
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
		rows = append(rows, []string{m.GetName(), m.GetRole(), m.GetAddress(), strconv.FormatBool(m.GetLeader()),
			strconv.FormatBool(m.GetReachable()), m.GetId(), columnText(strings.Join(metadata, ","))})
	}
	return table(cmd.OutOrStdout(), []string{"NAME", "ROLE", "ADDRESS", "LEADER", "REACHABLE", "ID", "METADATA"}, rows)
}

// memberNamed returns the member with the given name, or nil.
func memberNamed(list *coorddv1.MemberListReply, name string) *coorddv1.Member {
	for _, m := range list.GetMembers() {
		if m.GetName() == name {
			return m
		}
	}
	return nil
}

// leaderName returns the name of the leader, or "" if the list has none.
func leaderName(list *coorddv1.MemberListReply) string {
	for _, m := range list.GetMembers() {
		if m.GetLeader() {
			return m.GetName()
		}
	}
	return ""
}

// completeMember completes member names.
func completeMember(c *clientFlags) cobra.CompletionFunc {
	return c.completeNames(func(ctx context.Context, o *client.Operator, _ string) ([]string, error) {
		list, err := o.Members(ctx)
		return namesIn(list.GetMembers()), err
	})
}

// awaitVoter waits up to --timeout for a learner to be promoted to voter.
func (c *clientFlags) awaitVoter(
	ctx context.Context, cmd *cobra.Command, o *client.Operator, r *coorddv1.MemberReply, err error,
) (*coorddv1.MemberReply, error) {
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
			return r, nil // the promotion continues in the background
		case <-tick.C:
		}
		list, err := o.Members(ctx)
		if err != nil {
			continue
		}
		m := memberNamed(list, name)
		if m == nil {
			return nil, fmt.Errorf("member %q was removed before it became a voter", name)
		}
		if bar.due() {
			fraction, detail := learnerProgress(ctx, o, list, name)
			bar.show(name+" is catching up", fraction, detail)
		}
		r = &coorddv1.MemberReply{Index: list.GetIndex(), Member: m}
	}
	return r, nil
}

// learnerProgress queries the leader for a learner's progress. The completed fraction is negative
// if unknown.
func learnerProgress(
	ctx context.Context, o *client.Operator, list *coorddv1.MemberListReply, name string,
) (fraction float64, detail string) {
	const unknown = "(waiting for the node to connect)"
	leader := leaderName(list)
	if leader == "" {
		return -1, unknown
	}
	ctx, cancel := context.WithTimeout(ctx, progressPeriod)
	defer cancel()
	st, err := o.Node(ctx, leader)
	if err != nil {
		return -1, unknown
	}
	switch p := health.PeerOf(st, name); {
	case p.GetSnapshotSize() > 0:
		return float64(p.GetSnapshotSent()) / float64(p.GetSnapshotSize()), "of snapshot, total " +
			bytesText(p.GetSnapshotSize())
	case p.GetMatch() > 0:
		return float64(p.GetMatch()) / float64(max(st.GetLastIndex(), 1)), fmt.Sprintf("entry %d of %d",
			p.GetMatch(), st.GetLastIndex())
	}
	return -1, unknown
}

// printChange returns a function that prints a member's new role and, if votesLater is set, a note
// that a learner's promotion is pending.
func printChange(cmd *cobra.Command, format string, votesLater bool) func(*coorddv1.MemberReply) error {
	return func(r *coorddv1.MemberReply) error {
		x := r.GetMember()
		_, err := fmt.Fprintf(cmd.OutOrStdout(), format+"\n", x.GetName(), x.GetRole(), x.GetAddress())
		if err == nil && x.GetRole() == "learner" && votesLater {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s becomes a voter once its node is running and has caught up; "+
				"run `coordd status` to see its progress.\n", x.GetName())
		}
		return err
	}
}

// checkMemberAddress validates --address locally. It gives more specific errors than the server,
// and also catches mistakes that the server would accept as a host name.
func checkMemberAddress(address string) error {
	if err := config.CheckAddress(address, false); err != nil {
		return localFailure(fmt.Errorf("--address: %w", err))
	}
	return nil
}

func memberAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add NAME --address HOST:PORT", Short: "Add a member to the cluster", Args: exactly(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		Long: "Add a member to the cluster. It starts as a non-voting learner and is promoted\n" +
			"to voter once it has caught up with the leader. The command waits up to\n" +
			"--timeout for the promotion, which continues in the background after that.\n\n" +
			"Start the new node with an empty data directory and --join, before or after\n" +
			"running this command. A node started with --join also adds itself.",
		Example: "  coordd member add n4 --address 10.0.0.4:8410\n\n" +
			"  # Add a member that remains a learner\n" +
			"  coordd member add archive --address 10.0.0.9:8410 --learner",
	}
	c := addClientFlags(cmd)
	req := &coorddv1.MemberAddRequest{}
	f := cmd.Flags()
	f.StringVar(&req.Address, "address", "", "peer address of the new member, as host:port")
	f.BoolVar(&req.Learner, "learner", false, "keep the member as a learner until 'coordd member promote'")
	flagvalue.MetadataVar(f, &req.Metadata, "metadata", "metadata to attach to the member")
	commandLineOnly(f, "address", "learner", "metadata")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		votesLater := !req.Learner
		req.Name = args[0]
		if req.Address == "" {
			return usagef("member add requires --address, the peer address of %s as host:port", args[0])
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
		Use: "remove NAME", Aliases: []string{"rm"}, Short: "Remove a member from the cluster", Args: exactly(1),
		Long: "Remove a member from the cluster. Its node keeps running, but no longer votes\n" +
			"and fails its readiness check. It can rejoin with an empty data directory.\n\n" +
			"If you remove the leader, another member takes over. The leader rejects the\n" +
			"removal unless a quorum of the remaining voters is healthy.",
		Example: "  coordd member remove n3",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			if err := checkRemovalForOldLeader(ctx, o, "remove", args[0]); err != nil {
				return nil, err
			}
			return o.RemoveMember(ctx, args[0])
		}, printChange(cmd, "removed member %s (%s at %s)", false))
	}
	return cmd
}

func memberReplaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replace NAME", Short: "Replace a member that has lost its data directory", Args: exactly(1),
		Long: "Replace the data directory of a member whose disk is lost, wiped or corrupt. The\n" +
			"cluster rejects the old directory from then on.\n\n" +
			"The member keeps its name and ID, and is a learner until its node, started with\n" +
			"an empty data directory and --join, has caught up. The command waits up to\n" +
			"--timeout for the promotion, which continues in the background after that.\n\n" +
			"A reachable member is assumed healthy, so replacing it requires confirmation or\n" +
			"--force; without a terminal, the command exits with code 2. If a new node cannot\n" +
			"join because its name is taken, give it a different name instead.",
		Example: "  # Replace n2, then start it with an empty --data-dir and --join\n" +
			"  coordd member replace n2 --timeout 10m",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	req := &coorddv1.MemberReplaceRequest{}
	cmd.Flags().StringVar(&req.Address, "address", "", "new peer address, as host:port (default unchanged)")
	cmd.Flags().BoolVar(&req.Force, "force", false, "replace the member even if it is reachable")
	commandLineOnly(cmd.Flags(), "address", "force")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req.Name = args[0]
		if req.Address != "" {
			if err := checkMemberAddress(req.Address); err != nil {
				return err
			}
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			if err := checkRemovalForOldLeader(ctx, o, "replace", req.Name); err != nil {
				return nil, err
			}
			r, err := o.ReplaceMember(ctx, req)
			if at := reachableAddress(err); at != "" {
				if err := confirmReplaceHealthy(cmd, req.Name, at); err != nil {
					return nil, err
				}
				req.Force = true
				r, err = o.ReplaceMember(ctx, req)
			}
			if err == nil && !req.Force && *c.format == outputText {
				fmt.Fprintf(cmd.ErrOrStderr(), "The old node of %s is unreachable, so its state is unknown; "+
					"stop it if it is still running.\n", req.Name)
			}
			return c.awaitVoter(ctx, cmd, o, r, err)
		}, printChange(cmd, "replaced member %s, now a %s at %s", true))
	}
	return cmd
}

// reachableAddress returns the member's address if err rejects the replacement of a reachable
// member, and "" otherwise.
func reachableAddress(err error) string {
	if e := (*client.Error)(nil); errors.As(err, &e) && e.Code == coorddv1.CodeMemberExists {
		return e.Details.GetHolder()
	}
	return ""
}

// confirmReplaceHealthy prompts before replacing a reachable member. It returns nil if the user
// confirms.
func confirmReplaceHealthy(cmd *cobra.Command, name, at string) error {
	if isInteractive(cmd) && confirmed(cmd, fmt.Sprintf(
		"%s is reachable at %s. Replacing it permanently invalidates its data directory. Continue?", name, at)) {
		return nil
	}
	return usagef("%s is reachable at %s and was not replaced; to replace its data directory, "+
		"stop the node first or use --force; "+
		"if a second node has the same name, rename that node", name, at)
}

func memberPromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "promote NAME", Short: "Promote a learner to voter", Args: exactly(1),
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
		Use: "standby NAME", Short: "Prevent a member from becoming leader, or allow it again", Args: exactly(1),
		Long: "Mark a member as a standby. A standby votes, replicates the log and counts\n" +
			"toward the quorum, but never becomes leader. Use --off to undo this.",
		Example: "  coordd member standby n3\n  coordd member standby n3 --off",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	var off bool
	cmd.Flags().BoolVar(&off, "off", false, "allow the member to become leader again")
	commandLineOnly(cmd.Flags(), "off")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.MemberReply, error) {
			return o.SetStandby(ctx, args[0], !off)
		}, printChange(cmd, "member %s is a %s at %s", true))
	}
	return cmd
}
