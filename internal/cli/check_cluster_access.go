package cli

import (
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
)

// findProblems describes the nodes that have a problem with one of the codes.
func (st *clusterStatus) findProblems(codes ...health.Code) (problems []string, advice string) {
	for _, n := range st.Nodes {
		if p := st.Health.Node(n).Find(codes...); p != nil {
			problems = append(problems, p.Text)
			advice = p.Advice
		}
	}
	return problems, advice
}

func (j *clusterChecker) access() {
	problems, advice := j.st.findProblems(health.BadAccessFiles)
	j.addFinding("access", checkFail, problems, "no node reports an unusable users or token file", advice)
}

func (j *clusterChecker) restart() {
	problems, advice := j.st.findProblems(health.BadConfiguration, health.StartUnchecked)
	j.addFinding("restart", checkFail, problems, "no node reports a configuration that prevents its next start", advice)
}

// nodeWarnings adds a check only if a node reports a warning, because earlier releases report none.
func (j *clusterChecker) nodeWarnings(name string, of func(*coorddv1.NodeStatus) []string, advice string) {
	var warnings []string
	for _, n := range j.up {
		warnings = append(warnings, of(n)...)
	}
	slices.Sort(warnings)
	if len(warnings) > 0 {
		j.addFinding(name, checkWarn, slices.Compact(warnings), "", advice)
	}
}
