package health

// Document is the field `health` of the JSON status, which is part of the public API.
type Document struct {
	State   State  `json:"state"`
	Summary string `json:"summary"`
	Leader  string `json:"leader"`
	Voters  int    `json:"voters"`
	// UsableVoters is Cluster.UsableVoters.
	UsableVoters     int  `json:"usable_voters"`
	Quorum           int  `json:"quorum"`
	FailureTolerance *int `json:"failure_tolerance"` // null if unknown
	// Unhealthy names the members that a quorum cannot rely on. Problems has the reasons.
	Unhealthy []string  `json:"unhealthy"`
	Problems  []Problem `json:"problems"`
}

// Document returns the cluster's health in its JSON form.
func (c *Cluster) Document() Document {
	d := Document{
		State:        c.State,
		Summary:      c.Summary(),
		Leader:       c.Leader,
		Voters:       c.Voters,
		UsableVoters: c.UsableVoters(),
		Quorum:       c.Quorum,
		Unhealthy:    append([]string{}, unhealthyNames(c.Members)...),
		Problems:     append([]Problem{}, c.Problems()...),
	}
	if tolerance, known := c.Tolerance(); known {
		d.FailureTolerance = &tolerance
	}
	return d
}
