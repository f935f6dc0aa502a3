package document

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/protocol/version"
)

// Status is the combined status of all nodes in a cluster. Its JSON form is part of the public API.
type Status struct {
	Cluster          *coorddv1.ClusterInfo
	Nodes            []*coorddv1.NodeStatus // sorted by name; an unreachable member has only a name
	Active, Proposed []string
	Members          []*coorddv1.Member
	Health           *health.Cluster
	// LastSeen, if set, supplies down_since and down_since_exact for unreachable members. These are
	// not fields of NodeStatus, because released nodes reject unknown fields.
	LastSeen func(member string) (at time.Time, exact bool)
}

// NewStatus combines the nodes' responses. nodes must not be empty. Cluster-wide fields come from
// the first node.
func NewStatus(nodes []*coorddv1.NodeStatus) *Status {
	best := nodes[0]
	st := &Status{
		Cluster:  best.GetCluster(),
		Active:   best.GetActive(),
		Proposed: best.GetProposed(),
		Members:  best.GetMembers(),
		Health:   health.Assess(nodes),
	}
	if st.Active == nil {
		st.Active = []string{}
	}
	if st.Cluster == nil {
		st.Cluster = &coorddv1.ClusterInfo{}
	}
	for _, name := range slices.Concat(st.Active, st.Proposed) {
		if !slices.ContainsFunc(nodes, func(n *coorddv1.NodeStatus) bool { return n.GetName() == name }) {
			nodes = append(nodes, &coorddv1.NodeStatus{Name: name})
		}
	}
	slices.SortStableFunc(nodes, func(a, b *coorddv1.NodeStatus) int {
		// Sort a rejected duplicate after the real member.
		rejected := func(n *coorddv1.NodeStatus) int { return min(len(n.GetRefusedBy()), 1) }
		return cmp.Or(strings.Compare(a.GetName(), b.GetName()), rejected(a)-rejected(b))
	})
	st.Nodes = nodes
	st.measureLag()
	st.completeCluster()
	st.alignUpgrades()
	return st
}

// measureLag sets each node's lag relative to the highest commit index of any node, because a
// node's own commit index may be stale. Nodes of other clusters are skipped.
func (st *Status) measureLag() {
	inCluster := func(n *coorddv1.NodeStatus) bool {
		id := n.GetCluster().GetId()
		return n.GetReachable() && (id == "" || id == st.Cluster.GetId())
	}
	committed := uint64(0)
	for _, n := range st.Nodes {
		if inCluster(n) {
			committed = max(committed, n.GetCommitIndex())
		}
	}
	for _, n := range st.Nodes {
		if inCluster(n) {
			n.Lag = committed - min(n.GetAppliedIndex(), committed)
		}
	}
}

// completeCluster takes the fence and the domain from other nodes if the first node's applier was too
// busy to report them.
func (st *Status) completeCluster() {
	if st.Cluster.GetDomain() != 0 {
		return
	}
	for _, n := range st.Nodes {
		if other := n.GetCluster(); other.GetId() == st.Cluster.GetId() && other.GetDomain() != 0 {
			st.Cluster.Domain = other.GetDomain()
			st.Cluster.Fence = max(st.Cluster.GetFence(), other.GetFence())
		}
	}
}

// alignUpgrades corrects the reports of the earlier release during an upgrade. Such a node reports
// the finish of its own upgrade, which does not end the rollback from a later release. A member that
// reports nothing may have failed to start with the later release.
func (st *Status) alignUpgrades() {
	for _, n := range st.Nodes {
		finished := n.GetClusterVersion()
		if !n.GetUpgrade().GetFinished() || finished < version.V050 || finished >= version.Current {
			continue
		}
		mayBeLater := func(other *coorddv1.NodeStatus) bool {
			return slices.Contains(st.Active, other.GetName()) && !other.GetUpgrade().GetFinished()
		}
		if slices.ContainsFunc(st.Nodes, mayBeLater) {
			n.Upgrade = &coorddv1.UpgradeStatus{RollbackRelease: version.Earliest(finished).Name}
		}
	}
}

// Upgrade returns the state of the cluster's upgrade, or nil if no member reports that state. A
// member may lag, so a finished upgrade, which is permanent, overrides the other reports.
func (st *Status) Upgrade() *coorddv1.UpgradeStatus {
	var latest *coorddv1.NodeStatus
	for _, n := range st.Nodes {
		isMember := n.GetCluster().GetId() == st.Cluster.GetId() && slices.Contains(st.Active, n.GetName())
		switch {
		case !isMember:
		case n.GetUpgrade().GetFinished():
			return n.GetUpgrade()
		case n.GetUpgrade().GetRollbackRelease() == "":
		case latest == nil || n.GetAppliedIndex() > latest.GetAppliedIndex():
			latest = n
		}
	}
	return latest.GetUpgrade()
}

// MarshalJSON implements json.Marshaler. Cluster-wide fields appear once, not in each node.
func (st *Status) MarshalJSON() ([]byte, error) {
	doc := struct {
		Cluster  json.RawMessage   `json:"cluster"`
		Upgrade  json.RawMessage   `json:"upgrade,omitempty"`
		Nodes    []json.RawMessage `json:"nodes"`
		Health   health.Document   `json:"health"`
		Active   []string          `json:"active"`
		Proposed []string          `json:"proposed"`
		// An unreachable node reports no role, so a reader needs this list to count the voters.
		Learners []string `json:"learners,omitempty"`
	}{Health: st.Health.Document(), Active: st.Active, Proposed: st.Proposed}
	for _, m := range st.Members {
		if m.GetRole() == "learner" {
			doc.Learners = append(doc.Learners, m.GetName())
		}
	}
	var err error
	if doc.Cluster, err = From(st.Cluster); err != nil {
		return nil, err
	}
	if upgrade := st.Upgrade(); upgrade != nil {
		if doc.Upgrade, err = From(upgrade); err != nil {
			return nil, err
		}
	}
	for _, n := range st.Nodes {
		node, err := From(n, "cluster", "active", "proposed", "members", "leader")
		if err != nil {
			return nil, err
		}
		if !n.GetReachable() && st.LastSeen != nil {
			if node, err = st.withDowntime(node, n.GetName()); err != nil {
				return nil, err
			}
		}
		doc.Nodes = append(doc.Nodes, node)
	}
	return json.Marshal(doc)
}

// withDowntime adds the start of a member's downtime to its JSON object, if the start is known.
func (st *Status) withDowntime(node json.RawMessage, name string) (json.RawMessage, error) {
	at, exact := st.LastSeen(name)
	if at.IsZero() {
		return node, nil
	}
	fields, err := Fields(node)
	if err != nil {
		return nil, err
	}
	return Object(append(fields,
		Field{"down_since", strconv.AppendQuote(nil, at.UTC().Format(time.RFC3339))},
		Field{"down_since_exact", strconv.AppendBool(nil, exact)}))
}
