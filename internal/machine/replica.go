package machine

import (
	"io"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/idgen"
)

// Replica is a [Machine] as other packages use it.
//
// The compiler instantiates every B-tree of the state again in each package that can reach the type
// of a Machine or a View, which takes about four seconds per package. Replica and Reader hide those
// types.
type Replica interface {
	Apply(e Entry) Result
	Preview(cs []Command, at idgen.Moment) (replies []Reply, propose []Command)
	Renew(r Renewal) error
	ReinstateDefaults(data []byte, secret [ClusterSecretBytes]byte) error
	ResumeJobs(wall int64, next NextRun)
	NextDue() (int64, bool)
	EstimateEvictions()
	Live() Reader
	View() Reader
}

// NewReplica is [New] for other packages.
//
//go:noinline
func NewReplica() Replica { return replica{New()} }

// RestoreReplica is [Restore] for other packages.
//
//go:noinline
func RestoreReplica(r io.Reader) (Replica, error) {
	m, err := Restore(r)
	if err != nil {
		return nil, err
	}
	return replica{m}, nil
}

type replica struct{ *Machine }

func (r replica) Live() Reader { return r.Machine.Live() }
func (r replica) View() Reader { return r.Machine.View() }

// Reader is a [View] as other packages use it. The methods are documented there.
type Reader interface {
	stateReader
	sessionReader
	lockReader
	jobReader
	shardReader
	idReader
}

type stateReader interface {
	Index() uint64
	Term() uint64
	Version() uint32
	Now() int64
	Wall() int64
	Serving() bool
	Restored() bool
	EndedUpTo() int64
	Counts() Counts
	Namespaces(after string, limit int) []string
	Totals(ns string) Totals
	UserDefaults() UserDefaults
	Quota(ns string) QuotaInfo
	Quotas(after string, limit int) []QuotaInfo
	Save(w io.Writer) error
	Hash() [32]byte
	ReplicaHash(proceed func() bool) (sum [32]byte, ok bool)
	Summary() Summary
}

type sessionReader interface {
	HasSession(id uint64) bool
	Secret() *ClusterSecret
	HasEarlierRequests() bool
	IsEarlierTake(ns string, nonce, later []byte) bool
	IsEarlierOpen(ns string, nonce []byte, secret SecretHash) bool
	ProvesSession(ns string, id uint64, secret SecretHash) (live, future bool)
	Session(ns string, id uint64) (SessionInfo, bool)
	Sessions(ns, ownerPrefix string, afterID uint64, limit int) []SessionInfo
	SearchSessions(ns, ownerPrefix string, search *Search, afterID uint64, limit int) []SessionInfo
	SessionLocks(id uint64, after string, limit int) []SessionLock
	LastEvent(ns string, id uint64) (seq uint64, ended bool)
}

type lockReader interface {
	Fence() uint64
	Lock(ns, name string) (LockInfo, bool)
	LockRef(ns, name string) (LockRef, bool)
	Locks(q LockQuery) []LockInfo
	SearchLocks(q LockQuery) (found []LockInfo, last string)
	AscendLocks(ns, prefix, from string, f func(LockRef) bool)
	Holder(ns, name string, fence uint64) (HolderInfo, bool)
	Timeline(ns, name string) []Transition
	EvictedIndex() uint64
}

type jobReader interface {
	Mark(ns, name, key string) (Mark, bool)
	Marks(ns, prefix, after string, limit int) []Mark
	AscendMarks(ns, prefix, after string, f func(*Mark) bool)
	MarkQuotaUsed() float64
	RunMark(ns, name, key string, byTime bool) (mark Mark, found bool)
	RunHolder(ns, name, key string, byTime bool) (HolderInfo, bool)
	FirstKey(ns, name, key string) string
	CheckJobStart(ns, name string, fence uint64) (Code, string)
	JobsEnabled() bool
	Job(ns, name string, wall int64) (JobRecord, JobState)
	JobRecord(ns, name string) (JobRecord, bool)
	JobState(ns, name string, wall int64) JobState
	JobUnknown(ns, name string, wall int64) bool
	JobNeedsAttention(ns, name string, wall int64) bool
	AscendJobs(ns, prefix, after string, f func(name string) bool)
	JobTotals() JobTotals
	JobCounts(wall int64, names int) JobCounts
	UnhealthyJobs(ns string, wall int64) JobProblems
}

type shardReader interface {
	ShardRecord(ns string, g shard.Group) (shard.Record, bool)
	RelevantShardEntries(ns string, g shard.Group, session uint64) []shard.Entry
	ShardStatus(ns string, g shard.Group, now int64) shard.Status
	ShardGroups(ns string, now int64) []ShardGroupInfo
	ShardNamespaces() []string
	firstGroupKey(from string) string
}

type idReader interface {
	Domain() uint16
	Sequence(ns, name string) (SeqInfo, bool)
	Sequences(ns, prefix, after string, limit int) []SeqInfo
	SearchSequences(ns, prefix string, search *Search, after string, limit int) []SeqInfo
	LowestRemainingRatio() float64
	Pool(ns, name string) (PoolInfo, bool)
	Pools(ns, prefix, after string, limit int) []PoolInfo
	Clock() idgen.Clock
	ClockSeen() (wall int64, ok bool)
	Stamps() (hi int64, restored bool)
	Whose(ns, name string, id, generation uint64, number int64) (Origin, bool)
	WhoseUUID(ns string, id uint32, number int64) (Origin, bool)
	WhoseUUID7(ns string, number int64) (Origin, bool)
	WhoseWorker(ns, pool string, worker uint32, millis int64) (Origin, bool)
}
