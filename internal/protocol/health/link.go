package health

import (
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// LinkTo returns the state of a node's Raft connection to the named member, or nil.
func LinkTo(from *coorddv1.NodeStatus, name string) *coorddv1.PeerLink {
	for _, l := range from.GetLinks() {
		if l.GetName() == name {
			return l
		}
	}
	return nil
}

// LacksLink reports whether a node's Raft connection to the named member is down. Release 0.1.0
// reports no connections.
func LacksLink(from *coorddv1.NodeStatus, name string) bool {
	l := LinkTo(from, name)
	return l != nil && !l.GetConnected()
}

// LacksRoute reports whether the NATS route from one node to another is missing.
func LacksRoute(from, to *coorddv1.NodeStatus) bool {
	return from.GetNatsEmbedded() && to.GetNatsEmbedded() && from.GetName() != to.GetName() &&
		!slices.Contains(from.GetNatsRoutes(), to.GetName())
}

// PeerOf returns the leader's view of another member, or nil.
func PeerOf(leader *coorddv1.NodeStatus, name string) *coorddv1.PeerStatus {
	for _, p := range leader.GetPeers() {
		if p.GetName() == name {
			return p
		}
	}
	return nil
}

// LeaderHears reports whether the leader is in contact with another member. A closed connection
// reveals a stopped member before the contact times out.
func LeaderHears(leader *coorddv1.NodeStatus, name string) bool {
	return PeerOf(leader, name).GetConnected() && !LacksLink(leader, name)
}

// connected reports whether two members have their Raft connections and NATS routes.
func connected(a, b *Member) bool {
	if LacksLink(a.Status, b.Name) || LacksLink(b.Status, a.Name) {
		return false
	}
	stopping := a.Has(Stopping) || b.Has(Stopping)
	return stopping || !LacksRoute(a.Status, b.Status) && !LacksRoute(b.Status, a.Status)
}

// examineLinks reports each missing connection between two healthy voters once.
func (c *Cluster) examineLinks() {
	if c.leader == nil {
		return
	}
	healthy := c.voters(func(m *Member) bool { return m.Healthy() })
	for i, a := range healthy {
		for _, b := range healthy[i+1:] {
			if !connected(a, b) {
				a.report(NoLink, "is not connected with %s", b.Name)
			}
		}
	}
}
