package daemon

import (
	"cmp"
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
	daemon       *Daemon
	startupIndex uint64 // last log index at startup

	broadcasts broadcastTimes
	lastBackup atomic.Int64 // Unix seconds
	lastJobs   atomic.Pointer[metrics.Jobs]
	lastShards atomic.Pointer[metrics.Shards]
	lastStats  atomic.Pointer[machineStats] // from the last successful inspection
}

// machineStats holds the statistics of the replicated state.
type machineStats struct {
	counts            machine.Counts
	jobs              machine.JobTotals
	sequenceRemaining float64
	markQuotaUsed     float64
}

// read returns the current state for a scrape.
func (s *stateSource) read() metrics.State {
	d := s.daemon
	st := d.node.Status()
	stats := s.machine()
	counts := &stats.counts
	free, err := freeBytes(d.cfg.DataDir)
	if err != nil {
		free = 0 // report an unreadable disk as full
	}
	d.registerPeerMetrics(st.Active.Members)
	voters, unreachable := countVoters(&st, d.cfg.ElectionTimeoutMax)
	return metrics.State{
		HasLeader:                st.Leader != 0,
		IsLeader:                 st.Leading && st.Lease,
		Term:                     st.Term,
		CommitIndex:              st.Commit,
		AppliedIndex:             st.Applied,
		ProposalsPending:         d.pending(&st),
		LeaderLastContactSeconds: st.LeaderContact.Seconds(),
		ElectionTimeoutSeconds:   d.cfg.ElectionTimeoutMin.Seconds(),
		FailureTolerance:         tolerance(&st, d.cfg.ElectionTimeoutMax),
		Recovering:               st.Recovering,
		DBBytes:                  d.metrics.DBBytes(),
		SnapshotBytes:            d.metrics.SnapshotBytes(),
		LogEntries:               st.Last - min(st.First-1, st.Last),
		LeaderChanges:            st.Core.LeaderChanges,
		Voters:                   voters,
		MembersUnreachable:       unreachable,
		StandbyRefusals:          st.Core.StandbyRefusals,
		DiskFreeBytes:            free,
		DiskStalled:              st.Stalled,
		CommitsStalled:           st.CommitStall > 0,
		AccessReloadFailed:       d.access.failed.Load(),
		TLSReloadFailed:          d.tlsReloadError() != nil,
		NATSConnected:            d.conn.IsConnected() && d.svc.NATSHealthy(),
		NATSShared:               d.svc.NATSShared() != nil,
		CaughtUp:                 s.startupIndex == 0 || st.Ready,
		LocksHeld:                counts.LocksHeld,
		LockWaiters:              counts.LockWaiters,
		Sessions:                 counts.Sessions,
		Marks:                    counts.Marks,
		MarkQuotaUsed:            stats.markQuotaUsed,
		LockGrants:               counts.Grants,
		LockExpirations:          counts.Expirations,
		IDsAllocated:             counts.IDsAllocated,
		IDRanges:                 counts.IDRanges,
		NumbersReserved:          counts.Reserved,
		WorkerPools:              counts.Pools,
		SequenceRemaining:        stats.sequenceRemaining,
		Jobs:                     s.jobs(st.Leading),
		Shards:                   s.shards(st.Leading),
		JobAttemptsOK:            stats.jobs.OK,
		JobAttemptsFailed:        stats.jobs.Failed,
		JobAttemptsLost:          stats.jobs.Lost,
		JobRecordsDropped:        stats.jobs.Evicted + stats.jobs.Unrecorded,
		Upgrade:                  d.svc.UpgradeStatus(),
		Replica:                  d.svc.ReplicaStatus(),
		LastBackupSeconds:        s.lastBackup.Load(),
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
func (s *stateSource) machine() *machineStats {
	got := make(chan *machineStats, 1)
	accepted := s.daemon.node.Inspect(func(uint64) {
		v := s.daemon.sm.Machine().Live()
		got <- &machineStats{v.Counts(), v.JobTotals(), v.LowestRemainingRatio(), v.MarkQuotaUsed()}
	})
	if accepted {
		limit := time.NewTimer(inspectTimeout)
		defer limit.Stop()
		select {
		case stats := <-got:
			s.lastStats.Store(stats)
		case <-limit.C:
		case <-s.daemon.node.Done():
		}
	}
	return cmp.Or(s.lastStats.Load(), &machineStats{sequenceRemaining: 1})
}

// tolerance returns how many more voter failures the cluster tolerates. The leader counts the
// voters that responded recently. Other nodes assume that all voters are healthy while a leader is
// known.
func tolerance(st *node.Status, recent time.Duration) int {
	voters, healthy := 0, 0
	for _, m := range st.Active.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID == st.ID || (st.Role != raft.Leader && st.Leader != 0) || respondedRecently(st, m.ID, recent) {
			healthy++
		}
	}
	return max(healthy-(voters/2+1), 0)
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
