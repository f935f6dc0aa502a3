package health

import (
	"cmp"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Member is the health of one member, or of a running node that is not a member.
type Member struct {
	Name     string
	Role     string               // voter, standby or learner; empty for a node that is not a member
	Status   *coorddv1.NodeStatus // nil if the node did not respond
	Problems []Problem            // causes before symptoms
}

// Votes reports whether the member counts toward the size of a quorum.
func (m *Member) Votes() bool { return m.Role == "voter" || m.Role == "standby" }

func (m *Member) mayLead() bool { return m.Role == "voter" }

// Healthy reports whether a quorum can rely on the member.
func (m *Member) Healthy() bool { return m.fault() == nil }

// fault returns the first problem that disqualifies the member, apart from the ignored ones, or nil.
func (m *Member) fault(ignored ...Code) *Problem {
	for i, p := range m.Problems {
		if p.Code.disqualifies() && !slices.Contains(ignored, p.Code) {
			return &m.Problems[i]
		}
	}
	return nil
}

// Find returns the member's first problem with one of the codes, or nil.
func (m *Member) Find(codes ...Code) *Problem {
	for i, p := range m.Problems {
		if slices.Contains(codes, p.Code) {
			return &m.Problems[i]
		}
	}
	return nil
}

// Has reports whether the member has a problem with one of the codes.
func (m *Member) Has(codes ...Code) bool { return m.Find(codes...) != nil }

// StartProblem returns the first problem with which the node could not start again, or nil.
func (m *Member) StartProblem() *Problem {
	return m.Find(BadCertificates, BadAccessFiles, BadConfiguration, StartUnchecked)
}

// CanVote reports whether the member takes part in elections.
func (m *Member) CanVote() bool {
	return m.Votes() && m.Status != nil && !m.Has(Uninitialized, Removed)
}

// CanCampaign reports whether the member can start an election. A disk that is nearly full prevents
// that only once a write has stalled.
func (m *Member) CanCampaign() bool {
	return m.CanVote() && m.mayLead() && !m.Status.GetDiskStalled() && !m.Has(Recovering)
}

// examine finds the problems of one node.
func (c *Cluster) examine(m *Member) {
	n := m.Status
	switch {
	case n == nil && c.leader != nil && LeaderHears(c.leader, m.Name):
		m.report(NoStatus, "is in contact with the leader, but has not reported its status")
		c.examineProgress(m)
		return
	case n == nil:
		m.report(Unreachable, "is unreachable")
		return
	case c.isRemoved(n):
		m.report(Removed, "was removed from the cluster")
		return
	}
	m.examineAdmission()
	m.examineDisk()
	c.examineProgress(m)
	if denied := n.GetNatsDenied(); len(denied) > 0 {
		m.report(NATSDenied, "may not use %s", strings.ReplaceAll(Join(denied, "or"), ".~.", ".*."))
	}
	if conflict := n.GetNatsConflict(); conflict != "" && (n == c.leader || conflict != c.leader.GetNatsConflict()) {
		m.report(NATSShared, "reports that %s", conflict)
	}
	switch {
	case n.GetStopping(): // a stopping node closes its NATS server
		m.report(Stopping, "is stopping")
	case !n.GetNatsConnected() && c.expectsNATS():
		m.report(NoNATS, "is not connected to NATS, or not to a quorum of members")
	}
	m.examineState()
	m.examineFiles()
}

// isRemoved reports whether a running node was removed from the cluster. A node that was down
// during its removal still lists itself, but the members do not list it and reject it.
func (c *Cluster) isRemoved(n *coorddv1.NodeStatus) bool {
	name := n.GetName()
	listed := slices.Contains(c.reference.GetActive(), name) || slices.Contains(c.reference.GetProposed(), name)
	expelled := c.Leader != "" && len(n.GetRefusedBy()) > 0 && n.GetCluster().GetId() == c.reference.GetCluster().GetId()
	return n.GetRemoved() || expelled && !listed && slices.Contains(n.GetActive(), name)
}

func (m *Member) examineAdmission() {
	n := m.Status
	if n.GetFirstStart() != "" { // the text includes any rejections
		if n.GetBlank() {
			m.report(Uninitialized, "is waiting for the bootstrap")
		}
		return
	}
	for _, reason := range n.GetRefusedBy() {
		code := Rejected
		if n.GetLeader() != "" {
			code = PartlyRejected
		}
		m.report(code, "is rejected by %s", reason)
	}
	switch {
	case n.GetBlank() && n.GetJoining() != "":
		m.report(Uninitialized, "has an empty data directory, and has not joined: %s", n.GetJoining())
	case n.GetBlank():
		m.report(Uninitialized, "has an empty data directory, and cannot vote until a leader admits it")
	}
}

func (m *Member) examineDisk() {
	switch n := m.Status; {
	case n.GetDiskFreeUnknown():
		m.report(DiskUnreadable, "cannot determine its free disk space")
	case n.GetDiskFreeBytes() < MinFreeBytes: // an idle member stalls only at its next write
		m.report(DiskFull, "has a full disk")
	case n.GetDiskStalled():
		m.report(DiskStalled, "has a stalled disk write")
	}
}

// examineProgress checks that a member receives, stores and applies the leader's entries.
func (c *Cluster) examineProgress(m *Member) {
	n, leader := m.Status, c.leader
	leads := leader != nil && n == leader
	peer := PeerOf(leader, m.Name)
	lostLeader := n != nil && n.GetLeader() != c.Leader || peer != nil && !peer.GetConnected()
	switch stall := n.GetCommitStall().AsDuration().Round(time.Second); {
	case leads && stall > 0:
		m.report(CommitsStalled, "has seen no commit for %v, although entries are waiting", stall)
	case m.Has(DiskFull, DiskStalled): // the member cannot store entries, or the term of a new leader
	case leader != nil && !leads && lostLeader:
		m.report(NoLeaderContact, "has no contact with the leader")
	case n.GetRecovering(), m.Has(Uninitialized):
	case slices.Contains(leader.GetBehind(), m.Name),
		peer != nil && peer.GetMatch()+MaxLag < leader.GetCommitIndex(), // leaders up to 0.4.0 report only this
		n.GetAppliedIndex()+MaxLag < n.GetCommitIndex(),
		stall > 0 && leader.GetCommitStall() == nil:
		m.report(Behind, "has not caught up")
	}
	if n.GetRecovering() {
		m.report(Recovering, "is recovering lost log entries")
	}
}

// expectsNATS reports whether a lack of NATS is the node's own problem. Embedded servers have no
// routes before the first election, and no node reaches a quorum if too few are running.
func (c *Cluster) expectsNATS() bool {
	running := c.countVoters(func(m *Member) bool { return m.Status != nil && !m.Status.GetStopping() })
	return c.Leader != "" && running >= c.Quorum
}

func (m *Member) examineState() {
	switch replica := m.Status.GetReplica(); replica.GetResult() {
	case "differs":
		m.report(Diverged, "has a state that differs from the majority's at index %d", replica.GetIndex())
	case "disputed":
		m.report(Disputed, "has a state that differs from another member's at index %d, and no state has a majority",
			replica.GetIndex())
	}
}

// The values of NodeStatus.UnusableFiles.
const (
	UsersFile     = "users"
	TokenFiles    = "tokens"
	Configuration = "configuration" // any other cause
	Unchecked     = "unchecked"
)

var fileDescriptions = map[string]string{UsersFile: "users file", TokenFiles: "token files"}

// examineFiles reports the files with which the node could not start again.
func (m *Member) examineFiles() {
	if reason := m.Status.GetTls().GetReloadError(); reason != "" {
		m.report(BadCertificates, "could not start again with its certificate files: %s", reason)
	}
	var files []string
	for _, kind := range m.Status.GetUnusableFiles() {
		switch kind {
		case Configuration:
			m.report(BadConfiguration, "could not start again with its configuration")
		case Unchecked:
			m.report(StartUnchecked, "has not finished checking whether it could start again")
		default:
			files = append(files, cmp.Or(fileDescriptions[kind], "other files")) // a later release may add a kind
		}
	}
	if len(files) > 0 {
		m.report(BadAccessFiles, "could not start again with its %s", Join(files, "and"))
	}
}
