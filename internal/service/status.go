package service

import (
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

const (
	// inspectTimeout limits how long a status request waits for a busy applier.
	inspectTimeout = 200 * time.Millisecond
	// restartCheckTimeout limits its wait for the check of the next start, because a file system can hang.
	restartCheckTimeout = 400 * time.Millisecond
	// contactLimit is the number of election timeouts that may pass without contact before a peer
	// is reported as disconnected.
	contactLimit = 4
)

// respondStatus responds with this node's status; a cluster status request gets one response from
// each node. It returns the error if the request is invalid.
func (s *Service) respondStatus(msg *nats.Msg) *coorddv1.Error {
	if !s.validReplySubject(msg.Reply) {
		return nil
	}
	msg.Data = document.Normalize(msg.Data)
	asJSON := document.IsJSON(msg.Data)
	var request coorddv1.StatusRequest
	if bad := document.Decode(msg.Data, &request); bad != nil {
		s.PublishStatus(&nats.Msg{Subject: msg.Reply, Header: errorHeader(bad)}, &coorddv1.ErrorReply{Error: bad}, asJSON)
		return bad
	}
	respond := func() {
		st := s.Status()
		st.NamespaceWarnings = s.namespaceWarnings(msg.Reply)
		if request.Activity {
			st.Activity = s.sm.activity.message(time.Now())
		}
		s.PublishStatus(nats.NewMsg(msg.Reply), st, asJSON)
	}
	if r := s.leadership.Load(); r != nil && request.TestWrite {
		r.progress.afterTestWrite(respond)
	} else {
		respond()
	}
	return nil
}

// Status returns this node's view of itself and the cluster.
func (s *Service) Status() *coorddv1.NodeStatus { return s.statusWithin(restartCheckTimeout) }

func (s *Service) statusWithin(limit time.Duration) *coorddv1.NodeStatus {
	st := s.basicStatus()
	st.NatsDenied = s.DeniedSubjects()
	st.NatsDenied = st.NatsDenied[:min(len(st.NatsDenied), 3)]
	if err := s.NATSShared(); err != nil {
		st.NatsConflict = new(err.Error())
	}
	if s.cfg.DescribeRestart != nil {
		s.cfg.DescribeRestart(st, limit)
	}
	return st
}

// basicStatus returns the status without the check of the next start.
func (s *Service) basicStatus() *coorddv1.NodeStatus {
	st := s.node.Status()
	leaderAge, _ := s.LeaderContact()
	m := &coorddv1.NodeStatus{
		Name: s.cfg.Name, Id: st.ID.String(), Role: st.Role.String(), Pid: int64(os.Getpid()), Term: st.Term,
		LastIndex: st.Last, CommitIndex: st.Commit, AppliedIndex: st.Applied, Lag: st.Commit - min(st.Applied, st.Commit),
		Version: s.cfg.Version, Uptime: durationpb.New(time.Since(s.started).Round(time.Millisecond)),
		NatsConnected: s.NATSError() == nil, Recovering: st.Recovering, Reachable: true,
		Leader: st.LeaderName, LeaderContact: durationpb.New(leaderAge),
		Cluster: &coorddv1.ClusterInfo{Id: s.Cluster(), Name: s.cfg.ClusterName, Leader: st.LeaderName, Term: st.Term},
	}
	m.Active = peers.MemberNames(&st.Active)
	m.Members = s.members(&st)
	m.ClusterVersion = st.ClusterVersion
	m.Upgrade = s.UpgradeStatus()
	m.Replica = s.ReplicaStatus()
	if st.Proposed != nil {
		m.Proposed = peers.MemberNames(st.Proposed)
	}
	if me, ok := peers.EffectiveConfig(&st).Member(st.ID); ok {
		m.Peer = me.Address
		m.Role = roleOf(st.Role, &me)
	}
	for i := range st.Peers {
		p := &st.Peers[i]
		m.Peers = append(m.Peers, &coorddv1.PeerStatus{
			Name:         p.Name,
			Match:        p.Match,
			Connected:    s.inContact(p),
			WarmupRound:  uint64(p.WarmupRound),
			SnapshotSent: uint64(p.SnapshotSent),
			SnapshotSize: uint64(p.SnapshotSize),
		})
	}
	if r := s.leadership.Load(); r != nil && st.Role == raft.Leader {
		m.Behind = r.progress.behind(&st)
	}
	m.DiskStalled = st.Stalled
	m.WallClock = timestamppb.Now()
	if st.CommitStall > 0 {
		m.CommitStall = durationpb.New(st.CommitStall.Round(time.Millisecond))
	}
	m.Removed = st.Removed
	for _, reason := range st.RefusedBy {
		m.RefusedBy = append(m.RefusedBy, remedy.ForDaemon(reason))
	}
	m.Joining = remedy.ForDaemon(st.Joining)
	m.FirstStart = remedy.ForDaemon(st.FirstStart())
	m.Blank = st.Blank
	for _, a := range st.Awaited {
		m.Missing = append(m.Missing, a.Name)
	}
	m.LogEntries = logEntries(&st)
	m.LogBytes = uint64(st.LogBytes)
	s.inspectInto(m, st.Snapshot)
	if s.cfg.Describe != nil {
		s.cfg.Describe(m)
	}
	s.MarkSilentLinks(m)
	return m
}

func logEntries(st *node.Status) uint64 { return st.Last + 1 - min(st.First, st.Last+1) }

// roleOf returns the role to display. Learners and standbys are shown as such. A voter that avoids
// campaigning only because its disk has stalled is shown as a follower, with DiskStalled set.
func roleOf(r raft.Role, m *raft.Member) string {
	switch {
	case r == raft.Standby && !m.Standby && !m.Learner:
		return raft.Follower.String()
	case r == raft.Follower && m.Learner:
		return raft.Learner.String()
	case r == raft.Follower && m.Standby:
		return raft.Standby.String()
	}
	return r.String()
}

// inspectInto adds the fields that come from the state machine, unless the applier is too busy. The
// snapshot age is in cluster time, because nodes do not compare their wall clocks.
func (s *Service) inspectInto(m *coorddv1.NodeStatus, snapshot *raft.SnapshotMeta) {
	if snapshot != nil {
		m.SnapshotIndex = snapshot.Index
	}
	type known struct {
		fence  uint64
		domain uint16
		now    int64
	}
	ch := make(chan known, 1)
	if !s.node.Inspect(func(uint64) {
		v := s.sm.machine.Live()
		ch <- known{v.Fence(), v.Domain(), s.now(v.Now())}
	}) {
		return
	}
	limit := time.NewTimer(inspectTimeout)
	defer limit.Stop()
	select {
	case k := <-ch:
		m.Cluster.Fence = k.fence
		m.Cluster.Domain = uint32(k.domain)
		if snapshot != nil {
			m.SnapshotAge = durationpb.New(time.Duration(max(k.now-snapshot.Time, 0)))
		}
	case <-limit.C:
	}
}
