package bootstrap

import (
	"bytes"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

const (
	// establishedAge is the age from which a serving member yields only to an older cluster.
	establishedAge = 24 * time.Hour
	// similarEntries is the difference in log length that a few restarts can cause.
	similarEntries = 100
)

// Cluster describes one side of an Encounter.
type Cluster struct {
	ID      raft.ClusterID
	Entries uint64 // index of the last log entry
	Voters  int    // a lower bound, unless Detailed is set

	// Detailed is false for releases up to 0.4.0, which report none of the following fields.
	Detailed bool
	// Age is how long the cluster has run. Unlike the time of its creation, the age depends on no
	// wall clock, and stays low for a node that was tried long ago.
	Age       time.Duration
	HasLeader bool
	ListsSole bool // the sole member's ID is one of the voters
}

// Occasion is how a sole member found another cluster.
type Occasion uint8

const (
	// AtStart means at a configured address, before the member served any request.
	AtStart Occasion = iota
	// WhileServing means at a later time.
	WhileServing
	// Called means that the other cluster expects a member with this name at this address.
	Called
)

// Encounter is the discovery of another cluster by the only member of a cluster.
type Encounter struct {
	Own, Other Cluster // Own.Age must be measured after Other.Age
	Occasion   Occasion
	Restored   bool // the member's cluster was restored or recovered
	OtherName  bool // the clusters have different names
	OnlyJoins  bool // with an empty log, the member would never bootstrap
}

// MustStop reports whether the sole member is a second cluster by accident. Of two sole members that
// report their ages, at most one stops.
func (e *Encounter) MustStop() bool {
	own, other := &e.Own, &e.Other
	switch {
	case e.Restored:
		return false
	case e.OtherName:
		return e.Occasion == AtStart && e.OnlyJoins && other.olderThan(own)
	case e.Occasion != AtStart && own.Age >= establishedAge:
		return other.Detailed && other.olderThan(own)
	case other.olderThan(own):
		return true
	case other.Detailed:
		// Without a leader, the other node may be the remainder of a trial.
		return other.Voters > 1 && other.HasLeader && (e.Occasion != Called || other.ListsSole)
	case other.Voters > 1:
		return true
	}
	// Logs of similar length do not show which cluster is older, so only a serving member continues.
	return e.Occasion != WhileServing && own.Entries <= other.Entries+similarEntries
}

// olderThan reports whether c is known to be older than own.
func (c *Cluster) olderThan(own *Cluster) bool {
	switch {
	case !c.Detailed:
		return c.Entries > own.Entries+similarEntries
	case c.Age == own.Age:
		return bytes.Compare(c.ID[:], own.ID[:]) < 0
	}
	return c.Age > own.Age
}
