package cli

import (
	"fmt"
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/raft/statehash"
)

const (
	differsAdvice = "stop that member, keep a copy of its data directory for a bug report, and run " +
		"`coordd member replace`; a restart does not repair its state"
	disputedAdvice = "start every voter, so that the next comparison can find a majority; " +
		"replace no member until then"
)

// replicas reports each member's comparison of its state with the others.
func (j *clusterChecker) replicas() {
	nodes := make(map[statehash.Result][]*coorddv1.NodeStatus)
	for _, n := range j.st.Nodes {
		if j.st.node(n.GetName()) == n && !j.st.isRemoved(n) {
			result := statehash.Result(n.GetReplica().GetResult())
			nodes[result] = append(nodes[result], n)
		}
	}
	var problems []string
	advice := disputedAdvice
	for _, n := range nodes[statehash.Differs] {
		problems = append(problems, fmt.Sprintf("the state of %s differs from the majority's at index %d",
			n.GetName(), n.GetReplica().GetIndex()))
		advice = differsAdvice
	}
	for _, n := range nodes[statehash.Disputed] {
		problems = append(problems, fmt.Sprintf("%s has state hash %s at index %d, where no hash has a majority",
			n.GetName(), n.GetReplica().GetHash(), n.GetReplica().GetIndex()))
	}
	summary := agreementSummary(nodes[statehash.Agrees], nodes[statehash.Unknown])
	j.addFinding("replicas", checkFail, problems, summary, advice)
}

func agreementSummary(agreeing, unknown []*coorddv1.NodeStatus) string {
	if len(agreeing) == 0 {
		return "not compared yet; members compare their state hourly"
	}
	var indexes []uint64
	for _, n := range agreeing {
		indexes = append(indexes, n.GetReplica().GetIndex())
	}
	summary := fmt.Sprintf("same state at index %d", slices.Min(indexes))
	if len(unknown) > 0 {
		summary += " (" + joinNames(namesIn(unknown), "and") + " not compared)"
	}
	return summary
}
