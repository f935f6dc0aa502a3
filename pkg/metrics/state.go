package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// State holds the values that are read at scrape time rather than counted as events occur.
type State struct {
	HasLeader bool
	// IsLeader is set if this node is the leader, has committed an entry in its term and is in
	// contact with a quorum.
	IsLeader                 bool
	Term                     uint64
	CommitIndex              uint64
	AppliedIndex             uint64
	ProposalsPending         int
	LeaderLastContactSeconds float64 // 0 on the leader
	ElectionTimeoutSeconds   float64 // minimum election timeout
	FailureTolerance         int     // further member failures that the cluster tolerates
	FailureToleranceUnknown  bool    // scrapes omit FailureTolerance
	Voters                   int
	MembersUnreachable       int // members that the leader cannot reach; set on the leader
	LeaderChanges            uint64
	StandbyRefusals          uint64 // votes that this standby denied to candidates with shorter logs
	Recovering               bool
	CommitsStalled           bool // entries are waiting, and none has committed for a long time
	AccessReloadFailed       bool // the users file or a token file is invalid
	TLSReloadFailed          bool // a certificate, key or CA file is unusable

	LastBackupSeconds int64 // Unix time of the last stored backup; 0 if unknown

	DBBytes       uint64
	LogEntries    uint64
	SnapshotBytes uint64

	DiskFreeBytes   uint64
	DiskFreeUnknown bool // scrapes omit DiskFreeBytes
	DiskStalled     bool // a write is taking too long or is waiting for disk space

	// NATSConnected is set if the NATS connection is up and reaches a quorum of members.
	NATSConnected bool
	// NATSShared is set if another responder on an external NATS also serves this cluster's
	// subjects.
	NATSShared bool

	// CaughtUp is set once the node has reapplied every entry that it had applied before the
	// restart. Until then, scrapes omit the replicated counters, because Prometheus would treat a
	// lower value as a reset and count the same events twice.
	CaughtUp bool

	Jobs   *Jobs   // nil unless this node is the leader
	Shards *Shards // nil unless this node is the leader

	JobRunsMissed uint64 // since the node started

	Upgrade *coorddv1.UpgradeStatus // nil while the node does not know the version limit
	Replica *coorddv1.ReplicaStatus // nil until the node has compared its state

	// ReplicatedUnknown is set if the node could not read the fields below. Scrapes omit them.
	ReplicatedUnknown bool

	// The remaining fields describe replicated state, and are equal on all nodes at the same
	// applied index.
	LocksHeld         uint64 // includes locks that only have waiters
	Marks             uint64
	LockWaiters       uint64
	Sessions          uint64
	LockGrants        uint64
	LockExpirations   uint64
	IDsAllocated      uint64
	IDRanges          uint64
	NumbersReserved   uint64 // in gapless sequences
	WorkerPools       uint64
	SequenceRemaining float64 // lowest remaining fraction across sequences; 1 if there are none
	MarkQuotaUsed     float64 // highest utilization of any mark quota
	JobAttemptsOK     uint64
	JobAttemptsFailed uint64
	JobAttemptsLost   uint64
	JobRecordsDropped uint64
}

func (s *State) totalsUnknown() bool { return !s.CaughtUp || s.ReplicatedUnknown }

// replicatedHelp ends the description of each counter of replicated state.
const replicatedHelp = " All nodes report the same value; aggregate with max(). " +
	"Absent while a restarted node catches up."

type stateMetric struct {
	desc    *prometheus.Desc
	kind    prometheus.ValueType
	value   func(*State) float64
	unknown func(*State) bool // nil if the value is always known
}

type stateCollector struct {
	metrics []stateMetric
	source  atomic.Pointer[func() State]
}

func newStateCollector() *stateCollector {
	c := &stateCollector{}
	add := func(kind prometheus.ValueType, name, help string, value func(*State) float64) {
		c.metrics = append(c.metrics, stateMetric{newDesc(name, help), kind, value, nil})
	}
	gauge := func(name, help string, value func(*State) float64) { add(prometheus.GaugeValue, name, help, value) }
	count := func(name, help string, value func(*State) float64) { add(prometheus.CounterValue, name, help, value) }
	omitIf := func(unknown func(*State) bool) { c.metrics[len(c.metrics)-1].unknown = unknown }
	replicated := func(name, help string, value func(*State) float64) {
		gauge(name, help, value)
		omitIf(func(s *State) bool { return s.ReplicatedUnknown })
	}
	total := func(name, help string, value func(*State) float64) {
		count(name, help+replicatedHelp, value)
		omitIf((*State).totalsUnknown)
	}

	gauge("has_leader", "1 if this node knows the current leader.",
		func(s *State) float64 { return boolToFloat(s.HasLeader) })
	gauge("is_leader",
		"1 if this node is the leader, has committed an entry in its term, "+
			"and had contact with a quorum within an election timeout.",
		func(s *State) float64 { return boolToFloat(s.IsLeader) })
	gauge("term", "Current Raft term.", func(s *State) float64 { return float64(s.Term) })
	gauge("commit_index", "Highest log index that this node knows is committed.",
		func(s *State) float64 { return float64(s.CommitIndex) })
	gauge("commits_stalled",
		"1 while this node has a leader and uncommitted entries, "+
			"but has seen no commit for four election timeouts and at least 2 s.",
		func(s *State) float64 { return boolToFloat(s.CommitsStalled) })
	gauge("applied_index", "Highest index applied to the state machine.",
		func(s *State) float64 { return float64(s.AppliedIndex) })
	gauge("proposals_pending", "Proposals that are waiting for a result.",
		func(s *State) float64 { return float64(s.ProposalsPending) })
	gauge("leader_last_contact_seconds", "Time since this node's last contact with a leader; 0 on the leader.",
		func(s *State) float64 { return s.LeaderLastContactSeconds })
	gauge("election_timeout_seconds", "Minimum time without leader contact before this node starts an election.",
		func(s *State) float64 { return s.ElectionTimeoutSeconds })
	gauge("failure_tolerance",
		"Number of healthy voters that can fail before the cluster loses quorum. "+
			"Absent while this node cannot determine it, as without a leader.",
		func(s *State) float64 { return float64(s.FailureTolerance) })
	omitIf(func(s *State) bool { return s.FailureToleranceUnknown })
	gauge("voters", "Number of voting members.", func(s *State) float64 { return float64(s.Voters) })
	gauge("members_unreachable", "Number of members that the leader cannot reach; 0 on other nodes.",
		func(s *State) float64 { return float64(s.MembersUnreachable) })
	count("leader_changes_total", "Number of leader changes seen by this node.",
		func(s *State) float64 { return float64(s.LeaderChanges) })
	count("standby_refusals_total", "Votes that this standby denied because the candidate's log was behind its own.",
		func(s *State) float64 { return float64(s.StandbyRefusals) })
	gauge("access_reload_failed",
		"1 while the users file or a token file is invalid, and its previous contents remain in force.",
		func(s *State) float64 { return boolToFloat(s.AccessReloadFailed) })
	gauge("tls_reload_failed",
		"1 while a certificate, key or CA file is unusable. The node keeps running, but could not start again.",
		func(s *State) float64 { return boolToFloat(s.TLSReloadFailed) })
	gauge("recovering", "1 while the local log is missing entries that this node once acknowledged.",
		func(s *State) float64 { return boolToFloat(s.Recovering) })
	gauge("db_size_bytes", "Total size of the log's files.", func(s *State) float64 { return float64(s.DBBytes) })
	gauge("backup_last_success_timestamp_seconds",
		"Unix time at which a client last confirmed a stored backup, or 0 if this node knows of none. "+
			"Use the maximum across the members.", func(s *State) float64 { return float64(s.LastBackupSeconds) })
	gauge("disk_free_bytes", "Free space on the data directory's file system, or on that of badger/ if less; 0 without free inodes. Absent if the node cannot read it.",
		func(s *State) float64 { return float64(s.DiskFreeBytes) })
	omitIf(func(s *State) bool { return s.DiskFreeUnknown })
	gauge("disk_stalled", "1 while a log write is taking too long or is waiting for disk space.",
		func(s *State) float64 { return boolToFloat(s.DiskStalled) })
	gauge("log_entries", "Number of entries in the log.", func(s *State) float64 { return float64(s.LogEntries) })
	gauge("snapshot_size_bytes", "Size of the latest snapshot; 0 if there is none.",
		func(s *State) float64 { return float64(s.SnapshotBytes) })
	gauge("nats_connected", "1 while the node's NATS connection is up and reaches a quorum of members.",
		func(s *State) float64 { return boolToFloat(s.NATSConnected) })
	gauge("nats_shared",
		"1 while another cluster or a JetStream stream uses this cluster's subjects on an external "+
			"NATS server.", func(s *State) float64 { return boolToFloat(s.NATSShared) })
	replicated("locks_held", "Locks that have holders or waiters. All nodes report the same value; aggregate with max().",
		func(s *State) float64 { return float64(s.LocksHeld) })
	replicated("marks", "Job marks. All nodes report the same value; aggregate with max().",
		func(s *State) float64 { return float64(s.Marks) })
	replicated("mark_quota_used_ratio",
		"Highest utilization of any cluster or namespace mark quota. At 1, jobs are rejected. "+
			"All nodes report the same value; aggregate with max().", func(s *State) float64 { return s.MarkQuotaUsed })
	total("job_records_dropped_total", "Job records that were evicted or not created for lack of space.",
		func(s *State) float64 { return float64(s.JobRecordsDropped) })
	replicated("lock_waiters", "Entries in lock queues. All nodes report the same value; aggregate with max().",
		func(s *State) float64 { return float64(s.LockWaiters) })
	replicated("sessions", "Open sessions. All nodes report the same value; aggregate with max().",
		func(s *State) float64 { return float64(s.Sessions) })
	total("lock_grants_total", "Locks granted.", func(s *State) float64 { return float64(s.LockGrants) })
	total("lock_expirations_total", "Locks lost because their session or maximum hold time expired.",
		func(s *State) float64 { return float64(s.LockExpirations) })
	total("ids_allocated_total", "Numbers allocated from sequences.",
		func(s *State) float64 { return float64(s.IDsAllocated) })
	total("id_ranges_total", "Ranges allocated from sequences.", func(s *State) float64 { return float64(s.IDRanges) })
	replicated("numbers_reserved",
		"Reserved, unconfirmed numbers in gapless sequences. All nodes report the same value; aggregate with max().",
		func(s *State) float64 { return float64(s.NumbersReserved) })
	replicated("worker_pools", "Worker pools. All nodes report the same value; aggregate with max().",
		func(s *State) float64 { return float64(s.WorkerPools) })
	replicated("sequence_remaining_ratio_min",
		"Remaining fraction of the sequence that is closest to exhaustion; 1 without sequences. "+
			"All nodes report the same value; aggregate with min().", func(s *State) float64 { return s.SequenceRemaining })
	return c
}

// SetSource sets the function that returns the state for each scrape.
func (m *Metrics) SetSource(source func() State) { m.state.source.Store(&source) }

// Describe implements prometheus.Collector.
func (c *stateCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		ch <- m.desc
	}
	describeJobs(ch)
	describeShards(ch)
	ch <- upgradeStateDesc
	ch <- replicaComparisonDesc
}

// Collect implements prometheus.Collector.
func (c *stateCollector) Collect(ch chan<- prometheus.Metric) {
	s := State{SequenceRemaining: 1, CaughtUp: true, Jobs: new(Jobs), Shards: new(Shards)}
	if source := c.source.Load(); source != nil {
		s = (*source)()
	}
	for _, m := range c.metrics {
		if m.unknown != nil && m.unknown(&s) {
			continue
		}
		ch <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&s))
	}
	collectJobs(ch, &s)
	collectShards(ch, s.Shards)
	collectUpgrade(ch, s.Upgrade)
	collectReplica(ch, s.Replica)
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
