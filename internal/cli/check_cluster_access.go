package cli

import "github.com/coordd/coordd/internal/protocol/health"

// accessProblems describes the nodes that have an unusable users or token file.
func (st *clusterStatus) accessProblems() (problems []string, advice string) {
	for _, n := range st.Nodes {
		if p := st.Health.Node(n).Find(health.BadAccessFiles); p != nil {
			problems = append(problems, p.Text)
			advice = p.Advice
		}
	}
	return problems, advice
}

func (j *clusterChecker) access() {
	problems, advice := j.st.accessProblems()
	j.addFinding("access", checkFail, problems, "no node reports an unusable users or token file", advice)
}
