package daemon

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/metrics"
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
	cluster := d.svc.Health() // first, because it may wait for a member
	st := d.node.Status()
	stats, statsKnown := s.machine()
	counts := &stats.counts
	free, freeErr := freeBytes(d.cfg.DataDir) // /readyz reports the error
	d.registerPeerMetrics(st.Active.Members)
	state := metrics.State{
		HasLeader:                st.Leader != 0,
		IsLeader:                 st.Leading && st.Lease,
		Term:                     st.Term,
		CommitIndex:              st.Commit,
		AppliedIndex:             st.Applied,
		ProposalsPending:         d.pending(&st),
		LeaderLastContactSeconds: st.LeaderContact.Seconds(),
		ElectionTimeoutSeconds:   d.cfg.ElectionTimeoutMin.Seconds(),
		Recovering:               st.Recovering,
		DBBytes:                  d.metrics.DBBytes(),
		SnapshotBytes:            d.metrics.SnapshotBytes(),
		LogEntries:               st.Last - min(st.First-1, st.Last),
		LeaderChanges:            st.Core.LeaderChanges,
		Voters:                   len(st.Active.Voters()),
		StandbyRefusals:          st.Core.StandbyRefusals,
		DiskFreeBytes:            free,
		DiskFreeUnknown:          freeErr != nil,
		DiskStalled:              st.Stalled,
		CommitsStalled:           st.CommitStall > 0,
		AccessReloadFailed:       d.access.users.failed() || d.access.tokens.failed(),
		TLSReloadFailed:          d.tlsReloadFailed(),
		NATSConnected:            d.svc.NATSError() == nil,
		NATSShared:               d.svc.NATSShared() != nil,
		CaughtUp:                 s.startupIndex == 0 || st.Ready,
		ReplicatedUnknown:        !statsKnown,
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
		JobRunsMissed:            d.svc.MissedRuns(),
		JobRecordsDropped:        stats.jobs.Evicted + stats.jobs.Unrecorded,
		Upgrade:                  d.svc.UpgradeStatus(),
		Replica:                  d.svc.ReplicaStatus(),
		LastBackupSeconds:        s.lastBackup.Load(),
	}
	setHealth(&state, cluster, d.cfg.Name)
	return state
}

// pending returns the number of unapplied entries on the leader, and 0 on other nodes.
func (d *Daemon) pending(st *node.Status) int {
	if !st.Leading {
		return 0
	}
	return int(st.Last - min(st.Applied, st.Last))
}

// machine reads the state machine's statistics on the applier goroutine. known is false if the
// applier has been too busy for every scrape so far.
func (s *stateSource) machine() (_ *machineStats, known bool) {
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
	last := s.lastStats.Load()
	return cmp.Or(last, new(machineStats)), last != nil
}

// setHealth fills in the results of a survey. c is nil without a leader.
func setHealth(state *metrics.State, c *health.Cluster, self string) {
	state.FailureToleranceUnknown = true
	if c == nil {
		return
	}
	tolerance, known := c.Tolerance()
	state.FailureTolerance = tolerance
	state.FailureToleranceUnknown = !known
	for _, m := range c.Members {
		if c.Leader == self && m.Has(health.Unreachable, health.NoStatus, health.NoLeaderContact) {
			state.MembersUnreachable++
		}
	}
}
