package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/client"
)

// Thresholds of `check cluster`.
const (
	clockWarn       = time.Second
	clockFail       = time.Minute
	certificateWarn = 30 * 24 * time.Hour
	rttWarnDivisor  = 10 // warn above 1/rttWarnDivisor of the minimum election timeout
	rttFailDivisor  = 2
	// With the default settings, a broadcast time above a third of the minimum election timeout
	// interrupts the leader's lease, and one above half can start an election.
	broadcastWarn = 3
)

func checkClusterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Check the health and configuration of the whole cluster",
		Long: "Query every node, run the following checks, and suggest a fix for each problem.\n\n" +
			"Checks:\n" +
			"  members       all members are reachable, and none is behind or rejected\n" +
			"  leader        the cluster has a leader, and all nodes follow it\n" +
			"  tolerance     the healthy voters can tolerate another failure\n" +
			"  versions      all nodes run the same version\n" +
			"  settings      timeouts and related settings match on all nodes\n" +
			"  clocks        clock skew is at most one second\n" +
			"  lag           no node is far behind in applying the log\n" +
			"  commits       writes commit, and all nodes receive them\n" +
			"  nats          all nodes can use NATS, routes are up, and no subject is shared\n" +
			"  disk          disks have free space and are not stalled\n" +
			"  certificates  the files load, and all chains are trusted and last 30 more days\n" +
			"  access        no node reports an unusable users or token file\n" +
			"  restart       no node reports a configuration that prevents its next start\n" +
			"  round-trips   round-trip times are well below the election timeout\n" +
			"  broadcast     a quorum responds to heartbeats well within the election timeout\n" +
			"  id-domain     the cluster's UUIDs are compatible with MariaDB's UUID type\n" +
			"  upgrade       shows the release to which the cluster can return; never fails\n" +
			"  replicas      no member's state differs from the majority's\n" +
			"  namespaces    warns if the users file does not show a user's default namespace\n" +
			"  logins        warns about anonymous access, and if HTTP callers cannot log in\n\n" +
			"Exit codes:\n" +
			"  0  all checks passed, possibly with warnings\n" +
			"  1  a check failed\n" +
			"  5  no node is reachable",
		Example: "  coordd check cluster\n\n" +
			"  # Print only the suggested fixes\n" +
			"  coordd check cluster -o json | jq -r '.checks[] | select(.result != \"ok\") | .advice'",
		Args: exactly(0),
	}
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.withClient(cmd, func(cl *client.Client) error {
			st, err := c.settledStatus(cmd.Context(), cl)
			if err != nil {
				return err
			}
			st = c.afterTestWrite(cmd, cl, st)
			report := checkCluster(st, c.clockOffsets(cmd.Context(), cl, st), time.Now())
			return report.print(cmd, *c.format, report)
		})
	}
	return cmd
}

// settledStatus returns the status of all nodes. To avoid reporting transient states, it retries
// while an election is in progress, nodes still follow an unreachable leader, or NATS routes are
// being established.
func (c *clientFlags) settledStatus(ctx context.Context, cl *client.Client) (st *clusterStatus, err error) {
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	_ = retry(limited, func() (retryable bool, _ error) {
		next, nErr := c.clusterStatus(limited, cl)
		if nErr == nil {
			st = next
		} else if st == nil {
			err = nErr
			return false, nErr
		}
		if unchecked, _ := st.findProblems(health.StartUnchecked); len(unchecked) > 0 {
			return true, errUnsettled
		}
		if (st.node(st.leader()).GetReachable() || !st.hasLeader() && !st.outage().transient) && !st.routesPending() {
			return false, nil
		}
		return true, errUnsettled
	})
	return st, err
}

// afterTestWrite returns a new status if a test of the disks and connections may have changed it.
func (c *clientFlags) afterTestWrite(cmd *cobra.Command, cl *client.Client, st *clusterStatus) *clusterStatus {
	leader := st.Health.LeaderStatus()
	if leader == nil || leader.GetToldBy() != "" {
		return st
	}
	began := time.Now()
	tested, err := requestTestWrite(cmd.Context(), cl.Operator(), leader.GetName())
	slow := time.Since(began) >= health.MaxLinkDelay // a connection may have failed its probe
	if tested != nil && (slow || !slices.Equal(tested.GetBehind(), leader.GetBehind())) {
		var next *clusterStatus
		if next, err = c.settledStatus(cmd.Context(), cl); err == nil {
			return next
		}
	}
	if err != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "coordd: warning:", err)
	}
	return st
}

var errUnsettled = errors.New("cluster state is still changing")

// routesPending reports whether a recently started node is still missing a NATS route, or its
// first test of logins.
func (st *clusterStatus) routesPending() bool {
	const startupWindow = 5 * time.Second
	return slices.ContainsFunc(st.Nodes, func(n *coorddv1.NodeStatus) bool {
		return n.GetReachable() && n.GetUptime().AsDuration() < startupWindow &&
			(slices.Contains(n.GetLoginWarnings(), health.LoginsUntested) || slices.ContainsFunc(st.Nodes, func(other *coorddv1.NodeStatus) bool {
				return !st.isRemoved(n) && !st.isRemoved(other) && (health.LacksRoute(n, other) || health.LacksRoute(other, n))
			}))
	})
}

// clockOffsets returns each node's clock offset from the local clock. The offset is zero if the
// node's time falls within the request's round trip.
func (c *clientFlags) clockOffsets(ctx context.Context, cl *client.Client, st *clusterStatus) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	offsets := make(map[string]time.Duration)
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, n := range st.Nodes {
		// The clock is nil for an older version, or if the node is unreachable.
		if n.GetWallClock() == nil || st.isRemoved(n) {
			continue
		}
		// The requests are concurrent, because a partitioned node would use up the timeout.
		requests.Go(func() {
			sent := time.Now()
			response, err := cl.Operator().Node(ctx, n.GetName())
			got := time.Now()
			if err != nil || response.GetWallClock() == nil {
				return // the members and nats checks report unreachable nodes
			}
			nodeTime := response.GetWallClock().AsTime()
			mu.Lock()
			defer mu.Unlock()
			offsets[n.GetName()] = min(nodeTime.Sub(sent), 0) + max(nodeTime.Sub(got), 0)
		})
	}
	requests.Wait()
	return offsets
}

// clusterChecker runs the checks of `check cluster` on the status of all nodes.
type clusterChecker struct {
	checkReport
	st     *clusterStatus
	up     []*coorddv1.NodeStatus // reachable nodes
	leader *coorddv1.NodeStatus
}

func checkCluster(st *clusterStatus, clocks map[string]time.Duration, now time.Time) *checkReport {
	j := &clusterChecker{st: st, leader: st.Health.LeaderStatus()}
	for _, n := range st.Nodes {
		// Exclude duplicate members and removed nodes from all checks except the members check.
		if n.GetReachable() && st.node(n.GetName()) == n && !st.isRemoved(n) {
			j.up = append(j.up, n)
		}
	}
	j.members()
	j.leadership()
	j.tolerance()
	firstPerNode := len(j.Checks)
	j.checkUniform("versions", "restart the remaining nodes with the new binary, one at a time",
		func(n *coorddv1.NodeStatus) map[string]string {
			return map[string]string{"version": n.GetVersion()}
		})
	j.checkUniform("settings", "use the same settings on all members, and restart them one at a time",
		(*coorddv1.NodeStatus).GetSettings)
	j.clocks(clocks)
	j.lag()
	j.commits()
	j.nats()
	j.disk()
	j.certificates(now)
	j.access()
	j.restart()
	j.noteUnchecked(j.Checks[firstPerNode:])
	j.roundTrips()
	j.broadcast()
	j.domain()
	j.upgrade()
	j.replicas()
	j.nodeWarnings("namespaces", (*coorddv1.NodeStatus).GetNamespaceWarnings,
		"set default_namespace for each such user, and install the same users file on all nodes")
	j.nodeWarnings("logins", (*coorddv1.NodeStatus).GetLoginWarnings,
		"restrict anonymous NATS users (no_auth_user), and give HTTP callers a login that docs/security.md lists")
	return &j.checkReport
}

// noteUnchecked names the unreachable nodes in the checks that passed without them. A full disk or
// an expired certificate may be the reason that such a node is down.
func (j *clusterChecker) noteUnchecked(checks []namedCheck) {
	down := namesIn(slices.DeleteFunc(slices.Clone(j.st.Nodes), (*coorddv1.NodeStatus).GetReachable))
	for i := range checks {
		if len(down) > 0 && checks[i].Result == checkOK {
			checks[i].Message += " (" + joinNames(down, "and") + " not checked)"
		}
	}
}

// addFinding adds a check result that lists the problems in problems. If problems is empty, the
// check passes with summary as its message.
func (j *clusterChecker) addFinding(name string, result checkResult, problems []string, summary, advice string) {
	if len(problems) == 0 {
		j.add(name, checkOK, summary, "")
		return
	}
	j.add(name, result, strings.Join(problems, "; "), advice)
}

func (j *clusterChecker) members() {
	var problems, unresponsive []string
	result := checkWarn
	for _, n := range j.st.Nodes {
		switch m := j.st.Health.Node(n); {
		case m.Has(health.Unreachable, health.NoStatus):
			detail, running := j.st.linkProblem(n.GetName())
			if !running {
				unresponsive = append(unresponsive, n.GetName())
			}
			problems = append(problems, withReason(n.GetName()+" is unreachable", detail))
			result = checkFail
		case m.Has(health.Removed): // reported together below
		case n.GetFirstStart() != "": // the leader check reports a pending bootstrap
		case m.Has(health.Rejected, health.PartlyRejected):
			problems = append(problems, m.Find(health.Rejected, health.PartlyRejected).Text)
			result = checkFail
		case m.Has(health.Recovering):
			problems = append(problems, m.Find(health.Recovering).Text)
		case n.GetJoining() != "" && j.st.hasLeader(): // joining requires a leader
			problems = append(problems, n.GetName()+": "+n.GetJoining())
			if !j.leaderReaches(m) {
				result = checkFail
			}
		case !j.leaderReaches(m):
			detail, _ := j.st.linkProblem(n.GetName())
			problems = append(problems, withReason(n.GetName()+" is running, but the leader cannot reach it", detail))
			result = checkFail
		case m.Has(health.Behind, health.Stopping, health.NoLink):
			problems = append(problems, m.Find(health.Behind, health.Stopping, health.NoLink).Text)
		}
	}
	if len(problems) == 0 && len(j.st.Active) == 0 {
		problems = append(problems, "no reachable node knows the members")
	}
	advice := "run `coordd check` on the affected host and read the node's log"
	if len(unresponsive) > 0 && j.st.hasLeader() { // replacing a member requires a leader
		advice += "; if " + joinNames(unresponsive, "or") + " is permanently lost, run `coordd member replace`"
	}
	if problem, remedy := j.st.removedNodes(); problem != "" {
		if len(problems) > 0 {
			remedy = advice + "; " + remedy
		}
		problems = append(problems, problem)
		advice = remedy
	}
	j.addFinding("members", result, problems, strings.Join(j.st.Active, ", "), advice)
}

// withReason appends reason to summary, unless reason is empty.
func withReason(summary, reason string) string { return strings.TrimSuffix(summary+"; "+reason, "; ") }

// leaderReaches returns false if the leader has lost contact with a member. The leader check reports
// a member that only follows another leader, as it may during an election.
func (j *clusterChecker) leaderReaches(m *health.Member) bool {
	peer := health.PeerOf(j.leader, m.Name)
	return !m.Has(health.NoLeaderContact) || peer == nil || peer.GetConnected()
}

func (j *clusterChecker) leadership() {
	if name := j.st.leader(); j.leader == nil && name != "" {
		j.add("leader", checkFail, name+" is the last known leader, but is unreachable",
			"run `coordd check` on that host; if the node is down, the other members elect a new leader")
		return
	}
	if j.leader == nil {
		o := j.st.outage()
		j.add("leader", checkFail, "no leader: "+o.summary, o.advice)
		return
	}
	var problems []string
	for _, n := range j.up {
		// The members check reports these states.
		if n.GetLeader() != j.leader.GetName() && len(n.GetRefusedBy()) == 0 && n.GetJoining() == "" {
			problems = append(problems,
				fmt.Sprintf("%s follows %s", n.GetName(), orDefault(n.GetLeader(), "no leader")))
		}
	}
	j.addFinding("leader", checkWarn, problems, fmt.Sprintf("%s, term %d", j.leader.GetName(), j.leader.GetTerm()),
		"an election may be in progress; if this persists, check the network between the members")
}

func (j *clusterChecker) tolerance() {
	c := j.st.Health
	tolerated, known := c.Tolerance()
	up := len(slices.DeleteFunc(slices.Clone(c.Members), func(m *health.Member) bool {
		return !m.Votes() || m.Status == nil
	}))
	bootstrapping := j.st.bootstrapOutage().summary != ""
	switch causes := strings.Join(c.Causes(), "; "); {
	case bootstrapping && up < c.Quorum:
		j.add("tolerance", checkFail, fmt.Sprintf("%d/%d voters up, no quorum", up, c.Voters), "")
	case bootstrapping && up == c.Voters:
		j.add("tolerance", checkFail,
			fmt.Sprintf("%d/%d voters up, but the cluster has not bootstrapped", up, c.Voters), "")
	case bootstrapping:
		j.add("tolerance", checkFail, fmt.Sprintf("%d/%d voters up, but bootstrap requires all of them", up, c.Voters), "")
	case c.State == health.NoQuorum, c.State == health.Stalled:
		j.add("tolerance", checkFail, c.Summary(), "")
	case c.State == health.Failing:
		j.add("tolerance", checkFail, withReason(c.Summary(), causes), "")
	case !known:
		j.add("tolerance", checkWarn, c.Summary(), "")
	case tolerated > 0:
		j.add("tolerance", checkOK, withReason(c.Summary(), causes), "")
	case causes == "":
		j.add("tolerance", checkWarn, c.Summary(),
			"run three or five voters, at least two of which may lead, to tolerate the failure of a member")
	default:
		j.add("tolerance", checkWarn, withReason(c.Summary(), causes),
			"restore the health of these members before you restart any other node")
	}
}

// checkUniform checks that a value is the same on all nodes. It skips nodes that do not report the
// value, such as nodes running older versions.
func (j *clusterChecker) checkUniform(name, advice string, values func(*coorddv1.NodeStatus) map[string]string) {
	found := make(map[string]map[string][]string) // key -> value -> node names
	for _, n := range j.up {
		for k, v := range values(n) {
			if found[k] == nil {
				found[k] = make(map[string][]string)
			}
			found[k][v] = append(found[k][v], n.GetName())
		}
	}
	var problems []string
	same := "identical on all nodes"
	for _, k := range slices.Sorted(maps.Keys(found)) {
		if len(found[k]) == 1 {
			if len(found) == 1 {
				same = slices.Collect(maps.Keys(found[k]))[0]
			}
			continue
		}
		var parts []string
		for _, v := range slices.Sorted(maps.Keys(found[k])) {
			parts = append(parts, v+" on "+strings.Join(found[k][v], " and "))
		}
		problems = append(problems, k+" is "+strings.Join(parts, ", "))
	}
	j.addFinding(name, checkWarn, problems, same, advice)
}

func (j *clusterChecker) clocks(offsets map[string]time.Duration) {
	if len(offsets) == 0 {
		j.add("clocks", checkWarn, "no node reported its clock", "")
		return
	}
	names := slices.SortedFunc(maps.Keys(offsets), func(a, b string) int {
		return int(offsets[a]/time.Microsecond - offsets[b]/time.Microsecond)
	})
	first, last := names[0], names[len(names)-1]
	skew := (offsets[last] - offsets[first]).Round(time.Millisecond)
	text := fmt.Sprintf("%s is %v ahead of %s", last, skew, first)
	const advice = "configure NTP to slew the clocks, not step them: a forward step can expire the locks of clients " +
		"on that host; clock skew is safe for locks, but affects certificates and the timestamps in IDs"
	switch {
	case skew > clockFail:
		j.add("clocks", checkFail, text, advice)
	case skew > clockWarn:
		j.add("clocks", checkWarn, text, advice)
	default:
		j.add("clocks", checkOK, fmt.Sprintf("maximum skew %v", skew), "")
	}
}

func (j *clusterChecker) lag() {
	var problems []string
	maxLag := uint64(0)
	for _, n := range j.up {
		maxLag = max(maxLag, n.GetLag())
		if n.GetLag() > health.MaxLag {
			problems = append(problems, fmt.Sprintf("%s is %d entries behind", n.GetName(), n.GetLag()))
		}
	}
	j.addFinding("lag", checkWarn, problems, fmt.Sprintf("at most %d entries", maxLag),
		"if the lag does not decrease, check the disk and CPU load on that host")
}

func (j *clusterChecker) commits() {
	var problems []string
	for _, n := range j.up {
		if stall := n.GetCommitStall(); stall != nil {
			problems = append(problems, fmt.Sprintf("%s has seen no commit for %v, although entries are waiting",
				n.GetName(), stall.AsDuration().Round(time.Second)))
		}
	}
	if len(problems) == 0 && !j.st.hasLeader() {
		j.add("commits", checkWarn, "no write can commit without a leader", "")
		return
	}
	j.addFinding("commits", checkFail, problems, "none stalled",
		"check the disks of all nodes with `coordd check disk`, and the network between them for packet loss or a wrong MTU")
}

func (j *clusterChecker) nats() {
	if j.st.bootstrapOutage().summary != "" {
		j.add("nats", checkWarn, "NATS routes are established after the cluster has bootstrapped", "")
		return
	}
	var problems []string
	result := checkWarn
	advice := "open the --nats-cluster-listen port (peer port + 2000) between the members, or check the external NATS server"
	if !slices.ContainsFunc(j.up, func(n *coorddv1.NodeStatus) bool { return n.GetLeader() != "" }) {
		// Blocked NATS ports alone do not prevent an election, so if there is no leader, defer to
		// the leader check's advice.
		advice = ""
		if j.st.Health.UsableVoters() < j.st.Health.Quorum {
			advice = "restore a quorum of members first"
		}
	}
	for _, n := range j.up {
		if n.GetToldBy() != "" {
			problems = append(problems, fmt.Sprintf("%s is running according to %s, but is unreachable from here",
				n.GetName(), n.GetToldBy()))
			result = checkFail
		}
		if n.GetStopping() { // the node closes its NATS server
			continue
		}
		if !n.GetNatsConnected() {
			problems = append(problems, n.GetName()+" is not connected to NATS, or not to a quorum of members")
			result = checkFail
		}
		for _, other := range j.up {
			if health.LacksRoute(n, other) && !other.GetStopping() {
				problems = append(problems, fmt.Sprintf("%s has no route to %s", n.GetName(), other.GetName()))
			}
		}
	}
	for _, code := range []health.Code{health.NATSShared, health.NATSDenied} {
		if found, remedy := j.st.findProblems(code); len(found) > 0 {
			problems = append(problems, found...)
			advice = remedy
		}
	}
	j.addFinding("nats", result, problems, "all connected", advice)
}

func (j *clusterChecker) disk() {
	var problems []string
	result, minFree := checkWarn, uint64(1<<63)
	for _, n := range j.up {
		free := n.GetDiskFreeBytes()
		minFree = min(minFree, free)
		switch m := j.st.Health.Node(n); {
		case m.Has(health.DiskFull):
			problems = append(problems, fmt.Sprintf("%s (%s free)", m.Find(health.DiskFull).Text, bytesText(free)))
			result = checkFail
		case m.Has(health.DiskStalled, health.DiskUnreadable):
			problems = append(problems, m.Find(health.DiskStalled, health.DiskUnreadable).Text)
			result = checkFail
		case free < spaceFail:
			problems = append(problems, fmt.Sprintf("%s has only %s free", n.GetName(), bytesText(free)))
			result = checkFail
		case free < spaceWarn:
			problems = append(problems, fmt.Sprintf("%s has only %s free", n.GetName(), bytesText(free)))
		}
	}
	j.addFinding("disk", result, problems, bytesText(minFree)+" or more free on each node", j.st.diskAdvice(j.up))
}

func (j *clusterChecker) roundTrips() {
	timeout, err := time.ParseDuration(j.leader.GetSettings()["election-timeout-min"])
	if err != nil {
		err = errors.New("no measurements from a leader")
	}
	var problems []string
	result, longest := checkWarn, time.Duration(0)
	for _, p := range j.leader.GetPeers() {
		if !p.GetConnected() { // the leader's last measurement is stale
			continue
		}
		rtt := p.GetRoundTrip().AsDuration()
		longest = max(longest, rtt)
		if err == nil && rtt > timeout/rttWarnDivisor {
			problems = append(problems, fmt.Sprintf("%v to %s, with an election timeout of %v",
				rtt.Round(10*time.Microsecond), p.GetName(), timeout))
			if rtt > timeout/rttFailDivisor {
				result = checkFail
			}
		}
	}
	if err != nil {
		j.add("round-trips", checkWarn, err.Error(), "")
		return
	}
	j.addFinding("round-trips", result, problems, longest.Round(10*time.Microsecond).String()+" or less",
		timeoutAdvice(longest))
}

// broadcast checks the time in which a quorum responds to the leader's heartbeats. Unlike a round
// trip of the transport, that time includes waiting for the members' Raft loops.
func (j *clusterChecker) broadcast() {
	switch p99, problem := slowBroadcast(j.leader); {
	case problem != "":
		j.add("broadcast", checkWarn, problem, "check the CPU load and the network, or "+timeoutAdvice(p99))
	case p99 > 0:
		j.add("broadcast", checkOK, fmt.Sprintf("p99 %v", p99), "")
	default:
		j.add("broadcast", checkOK, "not measured", "")
	}
}

// slowBroadcast returns a leader's broadcast time, or 0 if unknown, and describes the problem if
// the time is too long for the election timeout.
func slowBroadcast(leader *coorddv1.NodeStatus) (p99 time.Duration, problem string) {
	p99 = leader.GetBroadcastP99().AsDuration().Round(time.Microsecond)
	timeout, err := time.ParseDuration(leader.GetSettings()["election-timeout-min"])
	if err != nil || p99 <= timeout/broadcastWarn {
		return p99, ""
	}
	return p99, fmt.Sprintf("p99 broadcast time is %v, with an election timeout of %v", p99, timeout)
}

// timeoutAdvice recommends election timeouts for a round-trip or broadcast time.
func timeoutAdvice(rtt time.Duration) string {
	advised := advisedTimeout(rtt, 0)
	return fmt.Sprintf("set --election-timeout-min %v --election-timeout-max %v on all members", advised, 2*advised)
}
