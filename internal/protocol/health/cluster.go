package health

import (
	"fmt"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// State summarizes a cluster's health, as far as the responding nodes show it. The values are part
// of the JSON status.
type State string

// The states.
const (
	Healthy  State = "healthy"   // all members are healthy and connected
	Degraded State = "degraded"  // the healthy voters form a quorum
	Failing  State = "failing"   // the cluster has a leader, but no quorum of healthy voters
	Stalled  State = "stalled"   // the cluster has a leader, but no entry commits
	NoLeader State = "no_leader" // a quorum responds, but has no leader
	NoQuorum State = "no_quorum" // too few voters respond
	Unknown  State = "unknown"   // the result depends on a node that did not respond
)

// Cluster is the health of a cluster.
type Cluster struct {
	State   State
	Leader  string    // the leader of the latest term, which may not have responded; or empty
	Members []*Member // the configuration in effect
	Others  []*Member // running nodes that are not members
	Voters  int       // includes the standbys
	Quorum  int

	reference *coorddv1.NodeStatus
	leader    *coorddv1.NodeStatus // nil unless the leader responded
}

// Assess examines the status of the nodes that responded. The first node supplies the cluster's ID
// and members, and should be the most current one. nodes must not be empty.
func Assess(nodes []*coorddv1.NodeStatus) *Cluster {
	c := &Cluster{reference: nodes[0]}
	for _, m := range c.reference.GetMembers() {
		c.Members = append(c.Members, &Member{Name: m.GetName(), Role: m.GetRole()})
	}
	c.Voters = c.countVoters(func(*Member) bool { return true })
	c.Quorum = QuorumOf(c.Voters)
	c.assign(nodes)
	c.findLeader(nodes)
	for _, m := range slices.Concat(c.Members, c.Others) {
		c.examine(m)
	}
	c.examineLinks()
	c.State = c.state()
	return c
}

// QuorumOf returns the number of voters that form a quorum.
func QuorumOf(voters int) int { return voters/2 + 1 }

// assign gives each member its status. Another node can have a member's name: it belongs to another
// cluster, or its peers reject it as a duplicate.
func (c *Cluster) assign(nodes []*coorddv1.NodeStatus) {
	for _, rejected := range []bool{false, true} {
		for _, n := range nodes {
			if !n.GetReachable() || (len(n.GetRefusedBy()) > 0) != rejected {
				continue
			}
			if m := c.Member(n.GetName()); m != nil && m.Status == nil && c.contains(n) {
				m.Status = n
			} else {
				c.Others = append(c.Others, &Member{Name: n.GetName(), Status: n})
			}
		}
	}
}

// contains reports whether a node may belong to the cluster. An uninitialized node has no cluster ID.
func (c *Cluster) contains(n *coorddv1.NodeStatus) bool {
	theirs, ours := n.GetCluster().GetId(), c.reference.GetCluster().GetId()
	return theirs == ours || theirs == "" || ours == ""
}

func (c *Cluster) findLeader(nodes []*coorddv1.NodeStatus) {
	term := uint64(0)
	for _, n := range nodes {
		reported := n.GetLeader()
		if n.GetRole() == "leader" {
			reported = n.GetName()
		}
		if n.GetReachable() && c.contains(n) && reported != "" && n.GetTerm() >= term {
			c.Leader = reported
			term = n.GetTerm()
		}
	}
	for _, n := range nodes {
		if c.contains(n) && n.GetRole() == "leader" && n.GetName() == c.Leader {
			c.leader = n
		}
	}
}

func (c *Cluster) state() State {
	troubled := func(m *Member) bool { return !m.Healthy() || m.Has(NoLink) }
	switch {
	case c.Leader == "" && c.countVoters((*Member).CanVote) < c.Quorum:
		return NoQuorum
	case c.Leader == "":
		return NoLeader
	case c.leader == nil, c.Voters == 0:
		return Unknown
	case c.leader.GetCommitStall() != nil:
		return Stalled
	case c.spare(NoStatus) < 0:
		return Failing
	case c.spare() < 0:
		return Unknown
	case slices.ContainsFunc(c.Members, troubled):
		return Degraded
	}
	return Healthy
}

// LeaderStatus returns the leader's status, or nil if no leader responded.
func (c *Cluster) LeaderStatus() *coorddv1.NodeStatus { return c.leader }

// Member returns the named member, or nil.
func (c *Cluster) Member(name string) *Member {
	if i := slices.IndexFunc(c.Members, func(m *Member) bool { return m.Name == name }); i >= 0 {
		return c.Members[i]
	}
	return nil
}

// Node returns the health of the node that reported n. For a node that did not respond, n needs
// only the name.
func (c *Cluster) Node(n *coorddv1.NodeStatus) *Member {
	for _, m := range slices.Concat(c.Members, c.Others) {
		if m.Status == n || m.Status == nil && !n.GetReachable() && m.Name == n.GetName() {
			return m
		}
	}
	m := &Member{Name: n.GetName()} // a member that an uncommitted change removes
	c.examine(m)
	return m
}

// Problems returns the problems of all nodes.
func (c *Cluster) Problems() (all []Problem) {
	for _, m := range slices.Concat(c.Members, c.Others) {
		all = append(all, m.Problems...)
	}
	return all
}

func (c *Cluster) voters(match func(*Member) bool) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(m *Member) bool { return !m.Votes() || !match(m) })
}

func (c *Cluster) countVoters(match func(*Member) bool) int { return len(c.voters(match)) }

// UsableVoters returns the number of healthy voters. Without a leader, health depends on the next
// election, so the result is the number of voters that take part in it.
func (c *Cluster) UsableVoters() int {
	if c.Leader == "" {
		return c.countVoters((*Member).CanVote)
	}
	return c.countVoters((*Member).Healthy)
}

// Summary describes the voters and the failure tolerance.
func (c *Cluster) Summary() string {
	usable, adjective := c.UsableVoters(), "healthy"
	if usable == c.countVoters(func(m *Member) bool { return !m.Has(Unreachable) }) {
		adjective = "up"
	}
	voters := fmt.Sprintf("%d/%d voters %s", usable, c.Voters, adjective)
	switch tolerance, known := c.Tolerance(); {
	case c.State == NoQuorum:
		return voters + ", no quorum"
	case c.State == Failing:
		return voters + ", no healthy quorum"
	case c.State == NoLeader:
		return voters + ", but no leader"
	case c.State == Stalled:
		return voters + ", but no entry commits"
	case !known:
		return voters + ", failure tolerance unknown"
	case tolerance == 1:
		return voters + ", tolerates 1 failure"
	default:
		return fmt.Sprintf("%s, tolerates %d failures", voters, tolerance)
	}
}

// Causes lists why the cluster tolerates fewer failures than its size allows.
func (c *Cluster) Causes() []string { return causes(c.voters(func(*Member) bool { return true })) }

// causes returns the first fault of each voter, and the missing connections between the voters.
func causes(voters []*Member, ignored ...Code) (texts []string) {
	var healthy []*Member
	for _, m := range voters {
		if p := m.fault(ignored...); p != nil {
			texts = append(texts, p.Text)
			continue
		}
		for _, other := range healthy {
			if !connected(other, m) {
				texts = append(texts, other.Name+" is not connected with "+m.Name)
			}
		}
		healthy = append(healthy, m)
	}
	return texts
}

// Join joins phrases as in "a, b and c", with last as the conjunction.
func Join(phrases []string, last string) string {
	if len(phrases) < 2 {
		return strings.Join(phrases, "")
	}
	return strings.Join(phrases[:len(phrases)-1], ", ") + " " + last + " " + phrases[len(phrases)-1]
}
