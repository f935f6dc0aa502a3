package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

// What `check cluster` bears without a word.
const (
	clockWarn       = time.Second
	clockFail       = time.Minute
	behindWarn      = 10_000 // entries; a node that lacks more of them is not ready either
	certificateWarn = 30 * 24 * time.Hour
	tripWarn        = 10 // a round trip may take this part of the shortest election timeout
	tripFail        = 2
)

func checkClusterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Look for what is wrong, or soon will be, in the whole cluster",
		Long: "Ask every node and judge the answers together, each check with what to do about it:\n\n" +
			"  members       each of them answers, and none is recovering or refused\n" +
			"  leader        there is one, and all follow it\n" +
			"  tolerance     how many more members may be lost\n" +
			"  versions      all run the same program\n" +
			"  settings      timeouts and the like are equal on all\n" +
			"  clocks        they show the same time, to a second\n" +
			"  lag           all have applied nearly everything\n" +
			"  nats          all are connected, and their servers to each other\n" +
			"  disk          there is room, and writes go through\n" +
			"  certificates  none ends within 30 days\n" +
			"  round-trips   they are short beside the election timeout\n" +
			"  id-domain     MariaDB's UUID type accepts all of the cluster's UUIDs\n\n" +
			"Exit code 1 if a check failed, 5 if no node answers; a warning is no failure.",
		Example: "  coordd check cluster\n  coordd check cluster -o json | jq -r '.checks[] | select(.result != \"ok\") | .advice'",
		Args:    exactly(0),
	}
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.connected(cmd, func(cl *client.Client) error {
			st, err := c.settledStatus(cmd.Context(), cl)
			if err != nil {
				return err
			}
			report := checkCluster(st, c.clockOffsets(cmd.Context(), cl, st), time.Now())
			return report.print(cmd, *c.format, report)
		})
	}
	return cmd
}

// settledStatus asks all nodes, and looks again while a leader is being elected, others still follow one that is silent, or the nodes'
// NATS servers are about to connect to each other: what is over in a moment is nothing to report.
func (c *clientFlags) settledStatus(ctx context.Context, cl *client.Client) (st *clusterStatus, err error) {
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	_ = retry(limited, func() (again bool, _ error) {
		next, nErr := c.clusterStatus(limited, cl)
		if nErr == nil {
			st = next
		} else if st == nil {
			err = nErr
			return false, nErr
		}
		if (st.node(st.leader()).GetReachable() || !st.led() && !st.outage().transient) && !st.routesPending() {
			return false, nil
		}
		return true, errUnsettled
	})
	return st, err
}

var errUnsettled = errors.New("something is about to change")

// routesPending reports whether a NATS server of a node that was started just now lacks the way to another one.
func (st *clusterStatus) routesPending() bool {
	const soon = 5 * time.Second
	return slices.ContainsFunc(st.Nodes, func(n *coorddv1.NodeStatus) bool {
		return n.GetReachable() && n.GetUptime().AsDuration() < soon && slices.ContainsFunc(st.Nodes, func(other *coorddv1.NodeStatus) bool { return lacksRoute(n, other) || lacksRoute(other, n) })
	})
}

// lacksRoute reports whether the NATS server of a node has no route to that of another one.
func lacksRoute(n, other *coorddv1.NodeStatus) bool {
	return n.GetNatsEmbedded() && other.GetNatsEmbedded() && n.GetName() != other.GetName() && !slices.Contains(n.GetNatsRoutes(), other.GetName())
}

// clockOffsets asks each node for its time, and returns by how much its clock is ahead of the one here. What the way of the
// question and the answer leaves open is taken for agreement.
func (c *clientFlags) clockOffsets(ctx context.Context, cl *client.Client, st *clusterStatus) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	offsets := make(map[string]time.Duration)
	for _, n := range st.Nodes {
		if n.GetWallClock() == nil { // an earlier version, or nobody
			continue
		}
		sent := time.Now()
		response, err := cl.Operator().Node(ctx, n.GetName())
		got := time.Now()
		if err != nil || response.GetWallClock() == nil {
			continue // whether it answers is another check's business
		}
		there := response.GetWallClock().AsTime()
		switch {
		case there.Before(sent):
			offsets[n.GetName()] = there.Sub(sent)
		case there.After(got):
			offsets[n.GetName()] = there.Sub(got)
		default:
			offsets[n.GetName()] = 0
		}
	}
	return offsets
}

// clusterChecker goes through the answers of all nodes.
type clusterChecker struct {
	checkReport
	st     *clusterStatus
	up     []*coorddv1.NodeStatus // those that answered
	leader *coorddv1.NodeStatus
}

func checkCluster(st *clusterStatus, clocks map[string]time.Duration, now time.Time) *checkReport {
	j := &clusterChecker{st: st}
	for _, n := range st.Nodes {
		if n.GetReachable() && st.node(n.GetName()) == n { // a machine with a member's name is the first check's alone
			j.up = append(j.up, n)
		}
		if n.GetRole() == "leader" && n.GetTerm() >= j.leader.GetTerm() {
			j.leader = n
		}
	}
	j.members()
	j.leadership()
	j.tolerance()
	j.equal("versions", "finish the upgrade: restart the others with the new program, one after the other", func(n *coorddv1.NodeStatus) map[string]string {
		return map[string]string{"version": n.GetVersion()}
	})
	j.equal("settings", "give all members the same, and restart them one after the other", (*coorddv1.NodeStatus).GetSettings)
	j.clocks(clocks)
	j.lag()
	j.nats()
	j.disk()
	j.certificates(now)
	j.roundTrips()
	j.domain()
	return &j.checkReport
}

// finding adds a check from the troubles that were found; without any it is well, and what says how.
func (j *clusterChecker) finding(name string, result checkResult, troubles []string, what, advice string) {
	if len(troubles) == 0 {
		j.add(name, checkOK, what, "")
		return
	}
	j.add(name, result, strings.Join(troubles, "; "), advice)
}

func (j *clusterChecker) members() {
	var troubles, silent []string
	result := checkWarn
	for _, n := range j.st.Nodes {
		switch {
		case !n.GetReachable():
			how, runs := j.st.linkProblem(n.GetName())
			if !runs {
				silent = append(silent, n.GetName())
			}
			troubles, result = append(troubles, withReason(n.GetName()+" does not answer", how)), checkFail
		case n.GetRemoved():
			troubles = append(troubles, n.GetName()+" was removed and still runs")
		case n.GetFirstStart() != "": // the check of the leader says what it waits for
		case len(n.GetRefusedBy()) > 0:
			troubles, result = append(troubles, n.GetName()+" is refused by "+n.GetRefusedBy()[0]), checkFail
		case n.GetRecovering():
			troubles = append(troubles, n.GetName()+" is getting back a part of its log")
		case n.GetJoining() != "" && j.st.led(): // else nobody could take it in
			troubles = append(troubles, n.GetName()+": "+n.GetJoining())
			if !j.leaderReaches(n) {
				result = checkFail
			}
		case !j.leaderReaches(n):
			how, _ := j.st.linkProblem(n.GetName())
			troubles, result = append(troubles, withReason(n.GetName()+" runs, and the leader does not hear it", how)), checkFail
		}
	}
	advice := "`coordd check` and the log on that machine say why"
	if len(silent) > 0 && j.st.led() { // without a leader nothing could replace it
		advice += "; where " + enumerate(silent, "or") + " is lost for good: `coordd member replace`"
	}
	j.finding("members", result, troubles, strings.Join(j.st.Active, ", "), advice)
}

// withReason adds why, where that is known.
func withReason(what, why string) string { return strings.TrimSuffix(what+"; "+why, "; ") }

// leaderReaches reports whether the leader, if there is one, hears a member of its configuration. [One that was cut off from the
// others was counted among those that could be lost.]
func (j *clusterChecker) leaderReaches(n *coorddv1.NodeStatus) bool {
	if j.leader == nil || n == j.leader || n.GetLeader() == j.leader.GetName() {
		return true
	}
	for _, p := range j.leader.GetPeers() {
		if p.GetName() == n.GetName() {
			return p.GetConnected()
		}
	}
	return true
}

func (j *clusterChecker) leadership() {
	if name := j.st.leader(); j.leader == nil && name != "" {
		j.add("leader", checkFail, name+" leads, as others say, and does not answer", "see whether it runs, with `coordd check` on its machine; the others elect another one if it is down")
		return
	}
	if j.leader == nil {
		o := j.st.outage()
		j.add("leader", checkFail, "there is none: "+o.what, o.advice)
		return
	}
	var troubles []string
	for _, n := range j.up {
		if n.GetLeader() != j.leader.GetName() && !n.GetRemoved() && len(n.GetRefusedBy()) == 0 && n.GetJoining() == "" { // these are another check's
			troubles = append(troubles, fmt.Sprintf("%s follows %s", n.GetName(), orText(n.GetLeader(), "nobody")))
		}
	}
	j.finding("leader", checkWarn, troubles, fmt.Sprintf("%s, term %d", j.leader.GetName(), j.leader.GetTerm()),
		"an election may be under way; if it stays so, look at the network between the members")
}

func (j *clusterChecker) tolerance() {
	voters, up := 0, 0
	for _, m := range j.st.Members {
		if m.GetRole() == "learner" {
			continue
		}
		voters++
		if n := j.st.node(m.GetName()); n.GetReachable() && j.leaderReaches(n) {
			up++
		}
	}
	more := up - (voters/2 + 1)
	text := fmt.Sprintf("%d of %d voters answer; %d more may be lost", up, voters, max(more, 0))
	switch {
	case more < 0:
		j.add("tolerance", checkFail, fmt.Sprintf("%d of %d voters answer, which is no majority", up, voters), "")
	case j.st.bootstrapOutage().what != "":
		j.add("tolerance", checkFail, fmt.Sprintf("%d of %d voters answer, and the first start needs all", up, voters), "")
	case !j.st.led():
		j.add("tolerance", checkWarn, fmt.Sprintf("%d of %d voters answer, and nobody leads", up, voters), "")
	case more > 0:
		j.add("tolerance", checkOK, text, "")
	case up == voters:
		j.add("tolerance", checkWarn, text, "a cluster that outlives the loss of a member has three or five")
	default:
		j.add("tolerance", checkWarn, text, "bring the missing members back before anything else is restarted")
	}
}

// equal compares values that all nodes should share. Nodes that say nothing, as earlier versions do, are left out.
func (j *clusterChecker) equal(name, advice string, values func(*coorddv1.NodeStatus) map[string]string) {
	found := make(map[string]map[string][]string) // key, value, nodes
	for _, n := range j.up {
		for k, v := range values(n) {
			if found[k] == nil {
				found[k] = make(map[string][]string)
			}
			found[k][v] = append(found[k][v], n.GetName())
		}
	}
	var troubles []string
	same := "equal on all"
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
		troubles = append(troubles, k+" is "+strings.Join(parts, ", "))
	}
	j.finding(name, checkWarn, troubles, same, advice)
}

func (j *clusterChecker) clocks(offsets map[string]time.Duration) {
	if len(offsets) == 0 {
		j.add("clocks", checkWarn, "no node said what time it is", "")
		return
	}
	names := slices.SortedFunc(maps.Keys(offsets), func(a, b string) int { return int(offsets[a]/time.Microsecond - offsets[b]/time.Microsecond) })
	first, last := names[0], names[len(names)-1]
	apart := (offsets[last] - offsets[first]).Round(time.Millisecond)
	text := fmt.Sprintf("%s is %v ahead of %s", last, apart, first)
	const advice = "have NTP slew the clocks, not step them: a step forward can end the locks of clients on that machine; a difference does no harm to locks, but to the time in IDs and to certificates"
	switch {
	case apart > clockFail:
		j.add("clocks", checkFail, text, advice)
	case apart > clockWarn:
		j.add("clocks", checkWarn, text, advice)
	default:
		j.add("clocks", checkOK, fmt.Sprintf("%v apart at most", apart), "")
	}
}

func (j *clusterChecker) lag() {
	var troubles []string
	most := uint64(0)
	for _, n := range j.up {
		if most = max(most, n.GetLag()); n.GetLag() > behindWarn {
			troubles = append(troubles, fmt.Sprintf("%s has %d entries to go", n.GetName(), n.GetLag()))
		}
	}
	j.finding("lag", checkWarn, troubles, fmt.Sprintf("%d entries at most", most), "it is well if the number falls; else look at that machine's disk and processor")
}

func (j *clusterChecker) nats() {
	if j.st.bootstrapOutage().what != "" {
		j.add("nats", checkWarn, "the members' NATS servers are connected once the cluster has begun", "")
		return
	}
	var troubles []string
	result, advice := checkWarn, "open the port of --nats-cluster-listen (the peer port + 2000) between the members, or see to the outside NATS"
	if !slices.ContainsFunc(j.up, func(n *coorddv1.NodeStatus) bool { return n.GetLeader() != "" }) {
		// Where only the ports of NATS are closed, there is a leader; what there is to do without one stands beside it.
		advice = ""
		if e := j.st.electorate(); len(e.eligible) < e.need {
			advice = "bring up a majority of the members first"
		}
	}
	for _, n := range j.up {
		if n.GetToldBy() != "" {
			troubles, result = append(troubles, fmt.Sprintf("%s runs, as %s says, and is not reached from here", n.GetName(), n.GetToldBy())), checkFail
		}
		if !n.GetNatsConnected() {
			troubles, result = append(troubles, n.GetName()+" is not connected, or not to a majority"), checkFail
		}
		for _, other := range j.up {
			if lacksRoute(n, other) {
				troubles = append(troubles, fmt.Sprintf("%s has no route to %s", n.GetName(), other.GetName()))
			}
		}
	}
	j.finding("nats", result, troubles, "all connected", advice)
}

func (j *clusterChecker) disk() {
	var troubles []string
	result, least := checkWarn, uint64(1<<63)
	for _, n := range j.up {
		least = min(least, n.GetDiskFreeBytes())
		switch free := n.GetDiskFreeBytes(); {
		case n.GetDiskStalled():
			troubles, result = append(troubles, n.GetName()+" waits for a write"), checkFail
		case free < spaceFail:
			troubles, result = append(troubles, fmt.Sprintf("%s has %s left", n.GetName(), bytesText(free))), checkFail
		case free < spaceWarn:
			troubles = append(troubles, fmt.Sprintf("%s has %s left", n.GetName(), bytesText(free)))
		}
	}
	j.finding("disk", result, troubles, bytesText(least)+" free at least", "make room, or see with `coordd check disk` how quick the disk is; a node refuses writes before its disk is full")
}

func (j *clusterChecker) certificates(now time.Time) {
	var troubles []string
	var first time.Time
	result := checkWarn
	for _, n := range j.up {
		if n.GetCertificateEnd() == nil {
			continue
		}
		end := n.GetCertificateEnd().AsTime()
		if first.IsZero() || end.Before(first) {
			first = end
		}
		if !end.After(now) {
			troubles, result = append(troubles, fmt.Sprintf("that of %s ended on %s", n.GetName(), day(end))), checkFail
		} else if end.Sub(now) < certificateWarn {
			troubles = append(troubles, fmt.Sprintf("that of %s ends on %s", n.GetName(), day(end)))
		}
	}
	what := "none are used"
	if !first.IsZero() {
		what = "valid until " + day(first)
	}
	j.finding("certificates", result, troubles, what, "replace the files (`coordd pki issue --name NAME --force` for an authority of coordd's); nodes take them without a restart")
}

func (j *clusterChecker) roundTrips() {
	timeout, err := time.ParseDuration(j.leader.GetSettings()["election-timeout-min"])
	if err != nil {
		err = errors.New("no leader says what it measured")
	}
	var troubles []string
	result, longest := checkWarn, time.Duration(0)
	for _, p := range j.leader.GetPeers() {
		if !p.GetConnected() { // its last one says nothing of today
			continue
		}
		trip := p.GetRoundTrip().AsDuration()
		longest = max(longest, trip)
		if err == nil && trip > timeout/tripWarn {
			troubles = append(troubles, fmt.Sprintf("%v to %s, of an election timeout of %v", trip.Round(10*time.Microsecond), p.GetName(), timeout))
			if trip > timeout/tripFail {
				result = checkFail
			}
		}
	}
	if err != nil {
		j.add("round-trips", checkWarn, err.Error(), "")
		return
	}
	j.finding("round-trips", result, troubles, longest.Round(10*time.Microsecond).String()+" at most", timeoutAdvice(longest))
}

// timeoutAdvice says which election timeouts suit a round trip.
func timeoutAdvice(trip time.Duration) string {
	right := advisedTimeout(trip, 0)
	return fmt.Sprintf("give all members --election-timeout-min %v --election-timeout-max %v", right, 2*right)
}
