package daemon

import (
	"sync"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/metrics"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// inspectTimeout bounds what a scrape waits for a busy applier; the last known figures stand then.
const inspectTimeout = time.Second

// stateSource reads the state of a node for a scrape.
type stateSource struct {
	daemon *Daemon
	found  uint64 // last index of the log at the start

	mu     sync.Mutex
	counts machine.Counts // as of the last scrape that the applier answered
	ratio  float64
	marks  float64 // the used share of their quota
	known  bool
}

// read returns everything that a scrape shows of the present.
func (s *stateSource) read() metrics.State {
	d := s.daemon
	st := d.node.Status()
	counts, ratio, marks := s.machine()
	free, err := freeBytes(d.cfg.DataDir)
	if err != nil {
		free = 0 // whoever can't even ask has as little as nothing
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
		DiskFreeBytes: free, DiskStalled: st.Stalled,
		NATSConnected: d.conn.IsConnected() && d.svc.NATSHealthy(), NATSShared: d.svc.NATSShared() != nil,
		CaughtUp:  s.found == 0 || st.Ready,
		LocksHeld: counts.LocksHeld, LockWaiters: counts.LockWaiters, Sessions: counts.Sessions, Marks: counts.Marks, MarkQuotaUsed: marks,
		LockGrants: counts.Grants, LockExpirations: counts.Expirations,
		IDsAllocated: counts.IDsAllocated, IDRanges: counts.IDRanges, NumbersReserved: counts.Reserved, WorkerPools: counts.Pools, SequenceRemaining: ratio,
	}
}

// pending is the number of entries that this node appended as leader and that are not applied.
func (d *Daemon) pending(st *node.Status) int {
	if !st.Leading {
		return 0
	}
	return int(st.Last - min(st.Applied, st.Last))
}

// machine asks the applier for the state machine's figures.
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

// tolerance is how many more members may fail: on the leader those that answered lately are counted, on any
// other member all voters are taken to be well while a leader is known.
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

// countVoters counts the voters, and on the leader the members of any kind that do not answer it.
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
