package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/client"
)

func statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the status of every node",
		Long: "Show the role, Raft progress, disk usage and NATS connection of every node.\n" +
			"Members that do not respond are listed as unreachable. If the cluster has no\n" +
			"leader, the output explains why and suggests a fix.\n\n" +
			"LAG is the number of committed entries that a node has not yet applied.\n" +
			"ROUNDTRIP is the round-trip time from the leader. If that time, or the time in\n" +
			"which a quorum responds to heartbeats, is too high for the election timeout, the\n" +
			"output recommends a longer timeout.\n\n" +
			"If a member is unhealthy, a note on stderr gives the failure tolerance and the\n" +
			"causes. Until an upgrade is finished, another note names the release to which\n" +
			"the cluster can return.\n\n" +
			"Exits with code 5 if no node is reachable.",
		Args: exactly(0),
		Example: "  coordd status\n\n" +
			"  # Print the name of the leader\n" +
			"  coordd status -o json | jq -r .cluster.leader",
	}
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.withClient(cmd, func(cl *client.Client) error {
			st, err := c.clusterStatus(cmd.Context(), cl)
			if err != nil {
				return err
			}
			if *c.format == outputText {
				return st.print(cmd)
			}
			b, err := json.Marshal(st)
			if err != nil {
				return err
			}
			return writeDocument(cmd.OutOrStdout(), *c.format, b)
		})
	}
	return cmd
}

// clusterStatus is the combined status of all nodes, with methods that format and diagnose it.
type clusterStatus struct{ *document.Status }

// clusterStatus queries all nodes.
func (c *clientFlags) clusterStatus(ctx context.Context, cl *client.Client) (*clusterStatus, error) {
	nodes, err := cl.Operator().Nodes(ctx)
	if denied, ok := errors.AsType[*client.Error](err); ok && denied.Code == coorddv1.CodeDenied {
		f := rejection(err, denied)
		f.message = withReason(strings.TrimSuffix(f.message, codeSuffix(denied.Code)), c.probeLeader(ctx, cl)) +
			codeSuffix(denied.Code)
		return nil, f
	}
	if err != nil {
		return nil, c.explainNoStatus(err, err)
	}
	return c.assemble(nodes), nil
}

// assemble combines the nodes' responses.
func (c *clientFlags) assemble(nodes []*coorddv1.NodeStatus) *clusterStatus {
	// The default URLs may reach different clusters. A new cluster has no ID yet, so filter by
	// cluster name.
	if best := nodes[0].GetCluster(); c.isDefault() {
		nodes = slices.DeleteFunc(nodes, func(n *coorddv1.NodeStatus) bool {
			return (n.GetCluster().GetId() == "" || best.GetId() == "") && n.GetCluster().GetName() != best.GetName()
		})
	}
	return &clusterStatus{document.NewStatus(nodes)}
}

func (st *clusterStatus) print(cmd *cobra.Command) error {
	out := cmd.OutOrStdout()
	fence, domain := "-", "-"
	if st.Cluster.GetDomain() != 0 { // otherwise no node could read its state, or no leader has set it up
		fence = fmt.Sprint(st.Cluster.GetFence())
		domain = fmt.Sprint(st.Cluster.GetDomain())
	}
	fmt.Fprintf(out, "cluster %s (%s), leader %s, term %d, fence %s, domain %s\n",
		orDash(st.Cluster.GetName()), orDash(st.Cluster.GetId()), orDash(st.Cluster.GetLeader()), st.Cluster.GetTerm(),
		fence, domain)
	fmt.Fprintf(out, "active %s\n", st.list(st.Active))
	if st.Proposed != nil {
		fmt.Fprintf(out, "proposed %s (not yet committed)\n", st.list(st.Proposed))
	}
	fmt.Fprintln(out)
	var rows [][]string
	for _, n := range st.Nodes {
		if !n.GetReachable() {
			rows = append(rows, append([]string{n.GetName(), "unreachable"}, make([]string, 12)...))
			continue
		}
		nats := "connected"
		if !n.GetNatsConnected() {
			nats = "lost"
		}
		rows = append(rows, []string{n.GetName(), st.role(n), strconv.FormatInt(n.GetPid(), 10),
			fmt.Sprint(n.GetTerm()), fmt.Sprint(n.GetCommitIndex()), fmt.Sprint(n.GetAppliedIndex()),
			fmt.Sprint(n.GetLag()), st.roundTrip(n.GetName()), fmt.Sprint(n.GetLogEntries()), snapshotText(n),
			n.GetVersion(), bytesText(n.GetDbBytes()) + "/" + freeText(n), nats,
			n.GetUptime().AsDuration().Round(time.Second).String()})
	}
	err := table(out, []string{"NAME", "ROLE", "PID", "TERM", "COMMIT", "APPLIED", "LAG", "ROUNDTRIP", "LOG",
		"SNAPSHOT", "VERSION", "DB/FREE", "NATS", "UPTIME"}, rows)
	if err != nil {
		return err
	}
	if err := st.printProblems(out); err != nil {
		return err
	}
	// Scripts read the output of a healthy cluster to its end, and would take these lines for nodes.
	if c := st.Health; c.State != health.Healthy && c.Leader != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "coordd:", escapeControls(withReason(c.Summary(), strings.Join(c.Causes(), "; "))))
	}
	for _, n := range st.Nodes {
		if p := st.Health.Node(n).Find(health.Diverged); p != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "coordd:", escapeControls(p.Text+"; "+differsAdvice))
		}
	}
	if release := st.Upgrade().GetRollbackRelease(); release != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "coordd:", upgradeReminder(release))
	}
	return nil
}

// list formats member names, adding the role of each member that is not a regular voter.
func (st *clusterStatus) list(names []string) string {
	var out []string
	for _, name := range names {
		for _, m := range st.Members {
			if m.GetName() == name && m.GetRole() != "voter" {
				name += " (" + m.GetRole() + ")"
			}
		}
		out = append(out, name)
	}
	return orDash(strings.Join(out, ", "))
}

// role returns a node's Raft role and any status flags. A learner's progress comes from the
// leader's status.
func (st *clusterStatus) role(n *coorddv1.NodeStatus) string {
	role := n.GetRole()
	if n.GetRecovering() {
		role += ",recovering"
	}
	if st.isRemoved(n) {
		role += ",removed"
	}
	if st.Health.Node(n).Has(health.Diverged) {
		role += ",diverged"
	}
	if n.GetStopping() {
		role += ",stopping"
	}
	if n.GetDiskStalled() {
		role += ",disk-stalled"
	}
	if n.GetCommitStall() != nil {
		role += ",commits-stalled"
	}
	p := st.peer(n.GetName())
	if p.GetWarmupRound() > 0 {
		role += fmt.Sprintf(",warm-up-%d", p.GetWarmupRound())
	}
	if p.GetSnapshotSize() > 0 {
		role += fmt.Sprintf(",snapshot-%d%%", 100*p.GetSnapshotSent()/p.GetSnapshotSize())
	}
	return role
}

// snapshotText formats the index of a node's latest snapshot and its age in cluster time.
func snapshotText(n *coorddv1.NodeStatus) string {
	if n.GetSnapshotIndex() == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%s", n.GetSnapshotIndex(), n.GetSnapshotAge().AsDuration().Round(time.Second))
}

// isRemoved reports whether a running node was removed from the cluster.
func (st *clusterStatus) isRemoved(n *coorddv1.NodeStatus) bool {
	return st.Health.Node(n).Has(health.Removed)
}

// removedNodes describes the removed nodes that are still running. problem is empty if there are
// none.
func (st *clusterStatus) removedNodes() (problem, advice string) {
	var names []string
	for _, n := range st.Nodes {
		if st.isRemoved(n) {
			names = append(names, n.GetName())
		}
	}
	switch len(names) {
	case 0:
		return "", ""
	case 1:
		problem = names[0] + " was removed from the cluster but is still running"
	default:
		problem = joinNames(names, "and") + " were removed from the cluster but are still running"
	}
	return problem, "stop " + joinNames(names, "and") +
		"; a removed node can rejoin only with an empty data directory and --join"
}

// printProblems prints the diagnostics that do not fit in the table.
func (st *clusterStatus) printProblems(out io.Writer) error {
	if !st.hasLeader() {
		if _, err := fmt.Fprintf(out, "\nno leader: %s\n", st.outage()); err != nil {
			return err
		}
	} else if leader := st.leader(); !st.node(leader).GetReachable() {
		_, err := fmt.Fprintf(out,
			"\n%s is the last known leader, but is unreachable; if it is down, another member takes over\n", leader)
		if err != nil {
			return err
		}
	}
	if problem, advice := st.removedNodes(); problem != "" {
		if _, err := fmt.Fprintf(out, "\n%s; %s\n", problem, advice); err != nil {
			return err
		}
	}
	for _, n := range st.Nodes {
		if st.isRemoved(n) {
			continue // the members reject a removed node, as expected
		}
		if by := n.GetToldBy(); by != "" && st.hasLeader() {
			if _, err := fmt.Fprintf(out, "\n%s is running according to %s, but is unreachable over NATS from here\n",
				n.GetName(), by); err != nil {
				return err
			}
		}
		if n.GetFirstStart() != "" {
			continue // the bootstrap diagnosis above includes any rejections
		}
		for _, reason := range n.GetRefusedBy() {
			if _, err := fmt.Fprintf(out, "\n%s is rejected by %s\n", n.GetName(), reason); err != nil {
				return err
			}
		}
		// A node that is rejected because of its version still receives heartbeats, so it may
		// report a leader.
		tooOld := rejectedAsTooOld(n)
		if n.GetJoining() != "" && (n.GetLeader() == "" || tooOld) && st.hasLeader() {
			if _, err := fmt.Fprintf(out, "\n%s has not joined: %s\n", n.GetName(), n.GetJoining()); err != nil {
				return err
			}
		}
	}
	if err := st.printTLSProblems(out); err != nil {
		return err
	}
	problems, advice := st.findProblems(health.BadAccessFiles, health.BadConfiguration)
	if len(problems) > 0 {
		if _, err := fmt.Fprintf(out, "\n%s. %s\n", strings.Join(problems, "; "), advice); err != nil {
			return err
		}
	}
	return st.printTimeoutAdvice(out)
}

// printTimeoutAdvice recommends election timeouts if the leader's timeout is too short for the
// broadcast time or the longest round trip.
func (st *clusterStatus) printTimeoutAdvice(out io.Writer) error {
	leader := st.Health.LeaderStatus()
	longest, to := time.Duration(0), ""
	for _, p := range leader.GetPeers() {
		if rtt := p.GetRoundTrip().AsDuration(); rtt > longest && p.GetConnected() {
			longest, to = rtt, p.GetName()
		}
	}
	if p99, problem := slowBroadcast(leader); problem != "" && p99 > longest {
		_, err := fmt.Fprintf(out, "\n%s; if this persists, %s\n", problem, timeoutAdvice(p99))
		return err
	}
	timeout, _ := time.ParseDuration(leader.GetSettings()["election-timeout-min"]) // 0 if not reported
	if timeout == 0 || longest <= timeout/rttWarnDivisor {
		return nil
	}
	_, err := fmt.Fprintf(out, "\nround-trip time to %s is %v, with an election timeout of %v; if this persists, %s\n",
		to, longest.Round(10*time.Microsecond), timeout, timeoutAdvice(longest))
	return err
}

// roundTrip formats the round-trip time from the leader to a node.
func (st *clusterStatus) roundTrip(name string) string {
	if p := st.peer(name); p.GetRoundTrip() != nil && p.GetConnected() {
		return p.GetRoundTrip().AsDuration().Round(time.Microsecond).String()
	}
	return ""
}

// peer returns the leader's view of a node, or nil.
func (st *clusterStatus) peer(name string) *coorddv1.PeerStatus {
	return health.PeerOf(st.Health.LeaderStatus(), name)
}

// freeText formats a node's free disk space.
func freeText(n *coorddv1.NodeStatus) string {
	if n.GetDiskFreeUnknown() {
		return "-"
	}
	return bytesText(n.GetDiskFreeBytes())
}

// bytesText formats a size with a binary unit.
func bytesText(n uint64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	v, i := float64(n), 0
	for v >= 1024 && i < len(units)-1 {
		v /= 1024
		i++
	}
	if i == 0 {
		return fmt.Sprintf("%d%s", n, units[i])
	}
	return fmt.Sprintf("%.1f%s", v, units[i])
}
