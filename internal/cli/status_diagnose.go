package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
)

// outage is a diagnosis of why the cluster has no leader, with a remedy.
type outage struct {
	summary, advice string
	// transient is true if an election is in progress and nothing blocks it.
	transient bool
}

func (o outage) String() string {
	if o.advice == "" {
		return o.summary
	}
	return o.summary + "; " + o.advice
}

// leader returns the name of the latest leader, or "" if no reachable node reports one.
func (st *clusterStatus) leader() string { return st.Health.Leader }

func (st *clusterStatus) hasLeader() bool { return st.leader() != "" }

// explainTimeout explains a request that timed out although the cluster has a leader.
func (st *clusterStatus) explainTimeout(leader string, limit time.Duration) string {
	switch n := st.node(leader); {
	case !n.GetReachable():
		return fmt.Sprintf("last known leader %s did not respond within %v; if it is down, another member takes over",
			leader, limit)
	case n.GetToldBy() != "":
		return fmt.Sprintf(
			"leader %s is running according to %s, but is unreachable over NATS from here; add its URL to --nats-url, "+
				"or open the --nats-cluster-listen port between the members", leader, n.GetToldBy())
	}
	return fmt.Sprintf("leader %s did not respond within %v", leader, limit)
}

// electorate classifies the voters by their ability to take part in an election.
type electorate struct {
	st            *clusterStatus
	voters        int
	need          int
	standbys      []string
	unreachable   []string // voters that did not respond
	uninitialized []string // reachable voters that have lost their data directory
	eligible      []*coorddv1.NodeStatus
}

func (st *clusterStatus) electorate() *electorate {
	e := &electorate{st: st, voters: st.Health.Voters, need: st.Health.Quorum}
	for _, m := range st.Health.Members {
		if m.Role == "standby" {
			e.standbys = append(e.standbys, m.Name)
		}
		switch {
		case !m.Votes():
		case m.CanVote():
			e.eligible = append(e.eligible, m.Status)
		case m.Has(health.Uninitialized):
			e.uninitialized = append(e.uninitialized, m.Name)
		default:
			e.unreachable = append(e.unreachable, m.Name)
		}
	}
	return e
}

// node returns the status of the named node. It returns a placeholder if the node is unreachable,
// and nil if the name is unknown.
func (st *clusterStatus) node(name string) *coorddv1.NodeStatus {
	for _, n := range st.Nodes {
		if n.GetName() == name {
			return n
		}
	}
	return nil
}

// outage diagnoses why the cluster has no leader. It recommends starting a node only if the node is
// unreachable.
func (st *clusterStatus) outage() outage {
	if o := st.bootstrapOutage(); o.summary != "" {
		return o
	}
	e := st.electorate()
	switch {
	case len(e.eligible) == 0 && e.rejectedOutage().summary != "":
		return e.rejectedOutage()
	case e.voters == 0:
		return st.notJoinedOutage()
	case len(e.eligible) < e.need:
		return e.noQuorumOutage()
	}
	candidates := slices.DeleteFunc(slices.Clone(e.eligible), func(n *coorddv1.NodeStatus) bool {
		return !st.Health.Node(n).CanCampaign()
	})
	if len(candidates) == 0 {
		return e.noCandidateOutage()
	}
	reached, elected := 0, 0
	for _, c := range candidates {
		connected, votes := 1, 1
		for _, v := range e.eligible {
			if v != c && linked(c, v) && linked(v, c) {
				connected++
				if v.GetLastIndex() <= c.GetLastIndex() {
					votes++
				}
			}
		}
		reached, elected = max(reached, connected), max(elected, votes)
	}
	switch {
	case reached < e.need:
		return e.partitionOutage()
	case elected < e.need && len(e.standbys) > 0:
		return e.standbyIsAhead(candidates)
	}
	stalled := slices.DeleteFunc(slices.Clone(e.eligible), func(n *coorddv1.NodeStatus) bool { return !n.GetDiskStalled() })
	if len(e.eligible)-len(stalled) < e.need {
		return outage{
			summary: "a quorum is reachable, but " + joinNames(namesIn(stalled), "and") + " cannot write a vote to disk",
			advice:  st.diskAdvice(stalled),
		}
	}
	return outage{
		transient: true,
		summary:   "election in progress: " + joinNames(namesIn(e.eligible), "and") + " are up and connected",
		advice: "if this persists and the terms in `coordd status` keep rising, " +
			"the election timeouts are too short for the hosts or the network",
	}
}

// notJoinedOutage diagnoses the case where only nodes without data are reachable.
func (st *clusterStatus) notJoinedOutage() outage {
	o := outage{summary: "none of the reachable nodes has joined a cluster yet"}
	for _, n := range st.Nodes {
		if n.GetJoining() != "" {
			o.summary += "; " + n.GetName() + ": " + n.GetJoining()
			o.advice = "joining requires a leader: start the existing members on their data directories, or correct --join"
		}
	}
	return o
}

// unknownJoinOutage diagnoses a bootstrap that waits for the result of a join request. The node's
// text includes the remedy. A node with data shows that the cluster exists, and rules this cause out.
func (st *clusterStatus) unknownJoinOutage() (o outage) {
	e := st.electorate()
	if len(e.uninitialized) == 0 {
		return o
	}
	rejected := func(n *coorddv1.NodeStatus) bool { return len(n.GetRefusedBy()) > 0 }
	if len(e.unreachable) == 0 && !slices.ContainsFunc(st.Nodes, rejected) { // no node has reported a reason yet
		o = outage{transient: true, summary: "bootstrap in progress: all members are up, and none has data yet",
			advice: "if this persists, read /readyz?verbose on each node"}
	}
	for _, n := range st.Nodes {
		if n.GetLastIndex() > 0 {
			return outage{}
		}
		if n.GetBlank() && n.GetJoining() != "" && !rejected(n) {
			o = outage{summary: n.GetName() + ": " + n.GetJoining()}
		}
	}
	return o
}

// bootstrapOutage diagnoses a pending bootstrap. It returns the zero value if no node is waiting to
// bootstrap.
func (st *clusterStatus) bootstrapOutage() (o outage) {
	var by *coorddv1.NodeStatus
	for _, n := range st.Nodes { // use the view of the node with the fewest missing peers
		if n.GetFirstStart() != "" && (by == nil || len(n.GetMissing()) < len(by.GetMissing())) {
			by = n
		}
	}
	if by == nil {
		return st.unknownJoinOutage()
	}
	o.summary = by.GetFirstStart()
	o.advice = "start " + joinNames(by.GetMissing(), "and") + " with the same --peers and --cluster; " +
		"after bootstrap, a quorum is sufficient"
	if bootstrapFlagsDiffer(by) {
		o.advice = "restart every member with the same --peers and --cluster"
	}
	reported := func(name string) bool {
		return bootstrapRejected(by, name)
	}
	if explained := slices.ContainsFunc(by.GetMissing(), reported); explained && !bootstrapFlagsDiffer(by) {
		o.advice = "" // each rejection includes its own remedy
		absent := slices.DeleteFunc(slices.Clone(by.GetMissing()), func(name string) bool {
			return reported(name) || st.node(name).GetReachable()
		})
		if len(absent) > 0 {
			o.advice = "start " + joinNames(absent, "and") + " if not already running"
		}
		return o
	}
	var down []*coorddv1.PeerLink
	for _, name := range by.GetMissing() {
		l := health.LinkTo(by, name)
		if !st.node(name).GetReachable() || reported(name) {
			continue
		}
		o.summary += fmt.Sprintf("; %s is running, but %s cannot reach it at %s%s",
			name, by.GetName(), l.GetAddress(), linkDownReason(l))
		down = append(down, l)
	}
	if len(down) > 0 {
		o.advice = linkAdvice(down, "open the --peer-listen port between the members")
	}
	return o
}

// linkAdvice returns the remedies for links to running members. blocked is the remedy for a link
// whose failure is unrelated to DNS.
func linkAdvice(down []*coorddv1.PeerLink, blocked string) string {
	var remedies []string
	for _, l := range down {
		remedy := blocked
		switch reason := l.GetError(); {
		case isUnknownHost(reason):
			remedy = "create the missing DNS records, or correct the host names of the members"
		case isFailedLookup(reason):
			remedy = "check the name servers of the members"
		}
		if !slices.Contains(remedies, remedy) {
			remedies = append(remedies, remedy)
		}
	}
	return strings.Join(remedies, "; ")
}

// rejectedOutage diagnoses the case where the queried node is rejected by its peers. It does not
// recommend starting the peers, because they are already running and may have a leader.
func (e *electorate) rejectedOutage() (o outage) {
	for _, n := range e.st.Nodes {
		if n.GetReachable() && len(n.GetRefusedBy()) > 0 {
			o.summary = "as seen from " + n.GetName() + ", which is rejected by " + n.GetRefusedBy()[0]
		}
	}
	return o
}

// noQuorumOutage diagnoses the case where fewer than a quorum of voters can vote.
func (e *electorate) noQuorumOutage() outage {
	var reasons []string
	if len(e.unreachable) > 0 {
		reasons = append(reasons,
			joinNames(e.unreachable, "and")+plural(len(e.unreachable), " is", " are")+" unreachable")
	}
	for _, name := range e.uninitialized {
		reasons = append(reasons, name+" has an empty data directory and cannot vote")
	}
	numRunning := 0
	for _, name := range e.unreachable {
		detail, isRunning := e.st.linkProblem(name)
		if detail != "" {
			reasons = append(reasons, detail)
		}
		if isRunning {
			numRunning++
		}
	}
	o := outage{
		summary: fmt.Sprintf("quorum requires %d of %d voters, but %s", e.need, e.voters, strings.Join(reasons, "; ")),
	}
	switch shortfall := e.need - len(e.eligible); {
	case numRunning > 0 && numRunning >= min(shortfall, len(e.unreachable)):
		o.advice = "resolve the rejections listed here"
	case len(e.unreachable) > shortfall:
		o.advice = fmt.Sprintf("start %d of them or, if they are running, check the network; "+
			"if members have moved, list all new addresses in --peers", shortfall)
	case len(e.unreachable) > 0:
		o.advice = "start " + joinNames(e.unreachable, "and") + " or, if already running, check the network; " +
			"if members have moved, list all new addresses in --peers"
	}
	if shortfall := e.need - len(e.eligible); len(e.unreachable) < shortfall {
		o.advice = strings.TrimPrefix(
			o.advice+"; restore the previous data directory of "+joinNames(e.uninitialized, "and"), "; ")
	}
	return o
}

// noCandidateOutage diagnoses the case where a quorum is reachable but none of its members can
// become leader.
func (e *electorate) noCandidateOutage() outage {
	var reasons []string
	for _, n := range e.eligible {
		switch m := e.st.Health.Node(n); {
		case slices.Contains(e.standbys, n.GetName()):
			reasons = append(reasons, n.GetName()+" is a standby")
		case m.Has(health.DiskFull, health.DiskStalled):
			reasons = append(reasons, m.Find(health.DiskFull, health.DiskStalled).Text)
		default:
			reasons = append(reasons, n.GetName()+" is missing log entries")
		}
	}
	o := outage{
		summary: "a quorum is reachable, but none of its members can become leader: " + strings.Join(reasons, ", "),
	}
	if others := e.mayLead(); len(others) > 0 {
		o.advice = "start " + joinNames(others, "or")
	} else {
		stalled := slices.DeleteFunc(slices.Clone(e.eligible), func(n *coorddv1.NodeStatus) bool {
			return !n.GetDiskStalled()
		})
		o.advice = cmp.Or(e.st.diskAdvice(stalled), "check the logs of these nodes")
	}
	return o
}

// diskAdvice returns the remedies for the nodes that have a stalled disk or little free space.
func (st *clusterStatus) diskAdvice(nodes []*coorddv1.NodeStatus) string {
	var low, slow, advice []string
	for _, n := range nodes {
		switch {
		case st.Health.Node(n).Has(health.DiskStalled, health.DiskUnreadable):
			slow = append(slow, n.GetName())
		case n.GetDiskFreeBytes() < spaceWarn:
			low = append(low, n.GetName())
		}
	}
	if len(low) > 0 {
		advice = append(advice,
			"free up space or inodes outside the data directory on "+joinNames(low, "and")+", or enlarge the volume")
	}
	if len(slow) > 0 {
		advice = append(advice, "measure disk latency with `coordd check disk` on "+joinNames(slow, "and"))
	}
	return strings.Join(advice, "; ")
}

// mayLead returns the unreachable voters that are not standbys.
func (e *electorate) mayLead() []string {
	return slices.DeleteFunc(slices.Clone(e.unreachable), func(name string) bool {
		return slices.Contains(e.standbys, name)
	})
}

// partitionOutage diagnoses the case where a quorum is running but its members cannot reach each
// other.
func (e *electorate) partitionOutage() outage {
	var reasons []string
	for _, n := range e.eligible {
		for _, by := range n.GetRefusedBy() {
			reasons = append(reasons, n.GetName()+" is rejected by "+by)
		}
	}
	o := outage{advice: "resolve the rejections listed here"}
	if len(reasons) == 0 {
		var down []*coorddv1.PeerLink
		for i, a := range e.eligible {
			for _, b := range e.eligible[i+1:] {
				if linked(a, b) {
					a, b = b, a // report only one direction
				}
				if l := health.LinkTo(a, b.GetName()); !linked(a, b) {
					reasons = append(reasons, unreachableLinkText(a, l))
					down = append(down, l)
				}
			}
		}
		o.advice = linkAdvice(down, "open the --peer-listen port between the members; "+
			"if a member has moved, restart it with its new --peer-listen")
	}
	o.summary = joinNames(namesIn(e.eligible), "and") + " are running, but cannot form a quorum: " +
		strings.Join(reasons, "; ")
	return o
}

// standbyIsAhead diagnoses the case where no candidate can win because a standby, which never
// campaigns, has the most recent log.
func (e *electorate) standbyIsAhead(candidates []*coorddv1.NodeStatus) outage {
	o := outage{
		summary: joinNames(namesIn(candidates), "and") + plural(len(candidates), " lacks", " lack") +
			" log entries that a standby has, and a standby cannot become leader",
	}
	if others := e.mayLead(); len(others) > 0 {
		o.advice = "start " + joinNames(others, "or") + ", which may have those entries"
	}
	return o
}

// linked reports whether node from has a Raft connection to node to.
func linked(from, to *coorddv1.NodeStatus) bool { return !health.LacksLink(from, to.GetName()) }

// linkProblem describes the first reported connection failure to a member, or returns "" if none is
// reported. running is true for a handshake failure, which proves that the member is running.
func (st *clusterStatus) linkProblem(name string) (detail string, running bool) {
	for _, n := range st.Nodes {
		if l := health.LinkTo(n, name); l.GetError() != "" && !l.GetConnected() {
			return unreachableLinkText(n, l), handshakeFailed(l)
		}
	}
	return "", false
}

func unreachableLinkText(from *coorddv1.NodeStatus, l *coorddv1.PeerLink) string {
	return fmt.Sprintf("%s cannot reach %s at %s%s", from.GetName(), l.GetName(), l.GetAddress(), linkDownReason(l))
}

// linkDownReason formats a link's error without the address, which the caller already prints.
func linkDownReason(l *coorddv1.PeerLink) string {
	reason := l.GetError()
	if i := strings.LastIndex(reason, l.GetAddress()+": "); i >= 0 {
		reason = reason[i+len(l.GetAddress())+2:]
	}
	if reason == "" {
		return ""
	}
	return " (" + reason + ")"
}

// namesIn returns the name of each element.
func namesIn[T interface{ GetName() string }](all []T) (names []string) {
	for _, n := range all {
		names = append(names, n.GetName())
	}
	return names
}

// joinNames joins names as in "a, b and c", with last as the conjunction.
func joinNames(names []string, last string) string { return health.Join(names, last) }
