package daemon

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/metrics"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// inspectTimeout is how long a scrape waits for a busy applier before it uses the last known
// values.
const inspectTimeout = time.Second

// stateSource collects the node's state for a metrics scrape.
type stateSource struct {
	daemon *Daemon
	found  uint64 // last log index at startup

	broadcasts broadcastTimes
	lastBackup atomic.Int64 // Unix seconds

	mu     sync.Mutex
	counts machine.Counts // from the last successful inspection
	ratio  float64
	marks  float64 // used fraction of the completion record quota
	known  bool
}

// read returns the current state for a scrape.
func (s *stateSource) read() metrics.State {
	d := s.daemon
	st := d.node.Status()
	counts, ratio, marks := s.machine()
	free, err := freeBytes(d.cfg.DataDir)
	if err != nil {
		free = 0 // report an unreadable disk as full
	}
	d.registerPeerMetrics(st.Active.Members)
	voters, unreachable := countVoters(&st, d.cfg.ElectionTimeoutMax)
	return metrics.State{
		HasLeader: st.Leader != 0, IsLeader: st.Leading && st.Lease, Term: st.Term,
		CommitIndex: st.Commit, AppliedIndex: st.Applied, ProposalsPending: d.pending(&st),
		LeaderLastContactSeconds: st.LeaderContact.Seconds(), ElectionTimeoutSeconds: d.cfg.ElectionTimeoutMin.Seconds(),
		FailureTolerance: tolerance(&st, d.cfg.ElectionTimeoutMax),
		Recovering:       st.Recovering, DBBytes: d.metrics.DBBytes(), SnapshotBytes: d.metrics.SnapshotBytes(), LogEntries: st.Last - min(st.First-1, st.Last),
		LeaderChanges: st.Core.LeaderChanges, Voters: voters, MembersUnreachable: unreachable, StandbyRefusals: st.Core.StandbyRefusals,
		DiskFreeBytes: free, DiskStalled: st.Stalled, CommitsStalled: st.CommitStall > 0, AccessReloadFailed: d.access.failed.Load(),
		TLSReloadFailed: d.tlsReloadError() != nil,
		NATSConnected:   d.conn.IsConnected() && d.svc.NATSHealthy(), NATSShared: d.svc.NATSShared() != nil,
		CaughtUp:  s.found == 0 || st.Ready,
		LocksHeld: counts.LocksHeld, LockWaiters: counts.LockWaiters, Sessions: counts.Sessions, Marks: counts.Marks, MarkQuotaUsed: marks,
		LockGrants: counts.Grants, LockExpirations: counts.Expirations,
		IDsAllocated: counts.IDsAllocated, IDRanges: counts.IDRanges, NumbersReserved: counts.Reserved, WorkerPools: counts.Pools, SequenceRemaining: ratio,
		LastBackupSeconds: s.lastBackup.Load(),
	}
}

// pending returns the number of unapplied entries on the leader, and 0 on other nodes.
func (d *Daemon) pending(st *node.Status) int {
	if !st.Leading {
		return 0
	}
	return int(st.Last - min(st.Applied, st.Last))
}

// machine reads the state machine's statistics on the applier goroutine.
func (s *stateSource) machine() (counts machine.Counts, ratio, marks float64) {
	type figures struct {
		counts machine.Counts
		ratio  float64
		marks  float64
	}
	got := make(chan figures, 1)
	asked := s.daemon.node.Inspect(func(uint64) {
		v := s.daemon.sm.Machine().Live()
		got <- figures{v.Counts(), v.LowestRemainingRatio(), v.MarkQuotaUsed()}
	})
	if asked {
		limit := time.NewTimer(inspectTimeout)
		defer limit.Stop()
		select {
		case f := <-got:
			s.mu.Lock()
			s.counts, s.ratio, s.marks, s.known = f.counts, f.ratio, f.marks, true
			s.mu.Unlock()
		case <-limit.C:
		case <-s.daemon.node.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known {
		return s.counts, 1, 0
	}
	return s.counts, s.ratio, s.marks
}

// tolerance returns how many more voter failures the cluster tolerates. The leader counts the
// voters that responded recently. Other nodes assume that all voters are healthy while a leader is
// known.
func tolerance(st *node.Status, recent time.Duration) int {
	voters, well := 0, 0
	for _, m := range st.Active.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID == st.ID || (st.Role != raft.Leader && st.Leader != 0) || respondedRecently(st, m.ID, recent) {
			well++
		}
	}
	return max(well-(voters/2+1), 0)
}

// countVoters returns the number of voters and, on the leader, the number of unreachable members,
// including learners.
func countVoters(st *node.Status, recent time.Duration) (voters, unreachable int) {
	for _, m := range st.Active.Members {
		if !m.Learner {
			voters++
		}
		if st.Role == raft.Leader && m.ID != st.ID && !respondedRecently(st, m.ID, recent) {
			unreachable++
		}
	}
	return voters, unreachable
}

func respondedRecently(st *node.Status, id raft.MemberID, recent time.Duration) bool {
	for _, p := range st.Peers {
		if p.ID == id {
			return p.LastContact >= 0 && p.LastContact <= 2*recent
		}
	}
	return false
}
