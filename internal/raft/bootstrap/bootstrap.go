package bootstrap

import "slices"

// Result is what a probe shows about one address.
type Result uint8

const (
	// Unknown means that the probe failed in a way that a running member could also cause.
	Unknown Result = iota
	// Absent means that no member of the cluster runs at the address.
	Absent
	// Exists means that the node at the address belongs to the cluster.
	Exists
)

// Decision is the action that follows a Round.
type Decision uint8

const (
	// Wait holds the bootstrap until the next round.
	Wait Decision = iota
	// Proceed leaves the bootstrap to the core's check of the static members.
	Proceed
	// Join rules out a bootstrap until the node stops, because a cluster that becomes unreachable
	// still exists.
	Join
)

// Round is one probe of every join address.
type Round struct {
	// PeersResponded is true if the core awaited no static member when the round began. An earlier
	// round may have missed the cluster, because DNS records were still being published.
	PeersResponded bool
	// DiscoveryFailed is true if a failed lookup may have hidden some addresses.
	DiscoveryFailed bool
	// Results has one element for each address.
	Results []Result
}

// Decide returns Proceed only if the round shows that no address has a member of the cluster.
func (r Round) Decide() Decision {
	switch {
	case slices.Contains(r.Results, Exists):
		return Join
	case !r.PeersResponded:
		return Wait
	case r.DiscoveryFailed:
		return Wait
	case slices.Contains(r.Results, Unknown):
		return Wait
	}
	return Proceed
}
