package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

func memberCanStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "can-stop NAME", Short: "Check that the cluster keeps its quorum without a member", Args: exactly(1),
		Long: "Check that the other voters form a healthy quorum and can elect a leader. Run\n" +
			"this command before you stop or restart a node. The command waits up to\n" +
			"--timeout for the other voters to become healthy.\n\n" +
			"The command changes and reserves nothing, so stop one node at a time. A cluster\n" +
			"of one or two voters needs every voter.\n\n" +
			"Exit codes:\n" +
			"  0  the node can stop\n" +
			"  1  the node is needed, has unusable certificate files, or is not a member\n" +
			"  5  the cluster is unreachable or has no leader",
		Example: "  coordd member can-stop n2 && ssh n2 systemctl restart coordd",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (r *coorddv1.MemberReply, err error) {
			// Only the retries end at the timeout: a canceled request would hide healthy members.
			retries, cancel := context.WithTimeout(ctx, c.timeout)
			defer cancel()
			err = retry(retries, func() (bool, error) {
				r, err = stoppableMember(ctx, o, args[0])
				var f *failure
				return errors.As(err, &f) && f.code == coorddv1.CodeBusy, err
			})
			return r, err
		}, func(r *coorddv1.MemberReply) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s can stop: the other voters form a healthy quorum\n",
				r.GetMember().GetName())
			return err
		})
	}
	return cmd
}

// stoppableMember returns the named member, or the reason why its node must not stop now.
func stoppableMember(ctx context.Context, o *client.Operator, name string) (*coorddv1.MemberReply, error) {
	list, err := o.Members(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := o.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkStop(list, nodes, name); err != nil {
		return nil, err
	}
	member := memberNamed(list, name)
	return &coorddv1.MemberReply{Index: list.GetIndex(), Member: member}, checkRestart(statusOfMember(nodes, member))
}

// checkRestart returns a failure if a running node could not start again. n may be nil.
func checkRestart(n *coorddv1.NodeStatus) error {
	problem := n.GetTls().GetReloadError()
	if problem == "" {
		return nil
	}
	return &failure{exit: exitError, code: coorddv1.CodeBusy,
		err: fmt.Errorf("cannot stop %s: the node could not start again with its certificate files: %s",
			n.GetName(), escapeControls(problem))}
}

// checkStop returns a failure unless the cluster keeps serving without the named member. The code
// is BUSY if a later check may pass. The most current status comes first in nodes.
func checkStop(list *coorddv1.MemberListReply, nodes []*coorddv1.NodeStatus, name string) error {
	reject := func(code, format string, args ...any) error {
		return &failure{
			exit: exitError,
			code: code,
			err:  fmt.Errorf("cannot stop %s: %s", name, fmt.Sprintf(format, args...)),
		}
	}
	if memberNamed(list, name) == nil {
		return reject(coorddv1.CodeNotFound, "member not found; the members are %s",
			strings.Join(namesIn(list.GetMembers()), ", "))
	}
	if len(nodes[0].GetProposed()) > 0 {
		return reject(coorddv1.CodeBusy, "a membership change is not committed yet")
	}
	voters := slices.DeleteFunc(slices.Clone(list.GetMembers()), func(m *coorddv1.Member) bool {
		return m.GetRole() == "learner"
	})
	quorum := len(voters)/2 + 1
	others := slices.DeleteFunc(voters, func(m *coorddv1.Member) bool { return m.GetName() == name })
	if len(others) < quorum || !slices.ContainsFunc(others, canLead) {
		return reject(coorddv1.CodeLastVoter,
			"the other members cannot elect a leader; add voters first, or accept an outage")
	}

	var healthy []*coorddv1.NodeStatus
	var problems []string
	for _, m := range others {
		n := statusOfMember(nodes, m)
		if problem := voterProblem(list, m, n); problem != "" {
			problems = append(problems, m.GetName()+" "+problem)
		} else {
			healthy = append(healthy, n)
		}
	}
	// One possible leader must be connected with a quorum.
	for _, candidate := range healthy {
		if !canLead(memberNamed(list, candidate.GetName())) {
			continue
		}
		votes := 0
		for _, n := range healthy {
			if lacksLink(candidate, n) || lacksLink(n, candidate) {
				problems = append(problems, candidate.GetName()+" is not connected with "+n.GetName())
			} else {
				votes++
			}
		}
		if votes >= quorum {
			return nil
		}
	}
	return reject(coorddv1.CodeBusy, "the cluster would lose its quorum, because %s; "+
		"run `coordd check cluster` for a remedy", joinNames(problems, "and"))
}

func canLead(m *coorddv1.Member) bool { return m.GetRole() == "voter" }

// statusOfMember returns the status of a member's node, or nil. The URLs may also lead to a node
// with the same name in another cluster.
func statusOfMember(nodes []*coorddv1.NodeStatus, m *coorddv1.Member) *coorddv1.NodeStatus {
	for _, n := range nodes {
		if n.GetName() == m.GetName() && n.GetCluster().GetId() == nodes[0].GetCluster().GetId() {
			return n
		}
	}
	return nil
}

// voterProblem returns why a quorum cannot rely on member m with status n, or "".
func voterProblem(list *coorddv1.MemberListReply, m *coorddv1.Member, n *coorddv1.NodeStatus) string {
	switch {
	case n == nil:
		return "is unreachable"
	case n.GetStopping():
		return "is stopping"
	case n.GetToldBy() != "" || !n.GetNatsConnected():
		return "is unreachable over NATS"
	case !m.GetReachable() || !memberNamed(list, n.GetLeader()).GetLeader():
		return "has no contact with the leader"
	case n.GetDiskStalled() || n.GetDiskFreeBytes() > 0 && n.GetDiskFreeBytes() < spaceFull: // 0 if unknown
		return "has a stalled or full disk"
	case n.GetBlank() || n.GetRecovering() || n.GetCommitStall() != nil ||
		n.GetAppliedIndex()+lagWarn < list.GetIndex():
		return "has not caught up"
	}
	return ""
}

// lacksLink reports whether the Raft connection or the NATS route from n to other is down.
func lacksLink(n, other *coorddv1.NodeStatus) bool {
	return lacksRoute(n, other) || slices.ContainsFunc(n.GetLinks(), func(l *coorddv1.PeerLink) bool {
		return l.GetName() == other.GetName() && !l.GetConnected()
	})
}
