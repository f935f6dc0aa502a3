package verb

import (
	pb "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/version"
)

// The order of the rows is the order of the routes in the reference.

// Locks.
var (
	LockTake = add(Spec{
		Name: "lock.take", Access: Write, Named: true, Session: Opens,
		Request: new(pb.LockTakeRequest), Reply: new(pb.LockTakeReply),
		Route: NoRoute, Since: version.V020, Effect: Adds,
		Doc: "Open a session and acquire a lock in one request.",
	})
	LockGet = add(Spec{
		Name: "lock.get", Access: Read, Named: true, Batchable: true,
		Request: new(pb.LockGetRequest), Reply: new(pb.LockGetReply),
		Route: "GET /locks/{name}", Since: version.V010,
		Doc: "Get a lock's holders and waiters.",
	})
	LockList = add(Spec{
		Name: "lock.list", Access: Read, Batchable: true,
		Request: new(pb.LockListRequest), Reply: new(pb.LockListReply),
		Route: "GET /locks", Since: version.V010, NamesVersion: true,
		Doc: "List locks.",
	})
	LockChanges = add(Spec{
		Name: "lock.changes", Access: Read, Batchable: true,
		Request: new(pb.LockChangesRequest), Reply: new(pb.LockChangesReply),
		Route: NoRoute, Since: version.V020, NamesCluster: true,
		Doc: "List recent changes to locks and elections.",
	})
	LockWhy = add(Spec{
		Name: "lock.why", Access: Read, Named: true, Batchable: true,
		Request: new(pb.LockWhyRequest), Reply: new(pb.LockWhyReply),
		Route: "GET /locks/{name}/why", Since: version.V010, NamesCluster: true,
		Doc: "Explain a lock's state and show its recent history.",
	})
	LockForceRelease = add(Spec{
		Name: "lock.force-release", Scope: Operator, Access: Write, Named: true, Audit: true,
		Request: new(pb.LockForceReleaseRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /locks/{name}/force-release", Since: version.V010,
		Doc: "Force-release a lock.",
	})
)

// Jobs and their marks.
var (
	LockOnce = add(Spec{
		Name: "lock.once", Access: Read, Named: true, Batchable: true,
		Request: new(pb.LockOnceRequest), Reply: new(pb.LockOnceReply),
		Route: "GET /jobs/{name}", Since: version.V020, NamesVersion: true,
		Doc: "Get the status of a job key.",
	})
	JobList = add(Spec{
		Name: "job.list", Access: Read,
		Request: new(pb.JobListRequest), Reply: new(pb.JobListReply),
		Route: "GET /jobs", Since: version.V030,
		Doc: "List jobs with their states and recent attempts.",
	})
	JobGet = add(Spec{
		Name: "job.get", Access: Read, Named: true,
		Request: new(pb.JobGetRequest), Reply: new(pb.JobGetReply),
		Route: "GET /jobs/{name}/record", Since: version.V040, NamesVersion: true,
		Doc: "Get a job's state, schedule and recent attempts.",
	})
	JobForget = add(Spec{
		Name: "job.forget", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.JobForgetRequest), Reply: new(pb.JobForgetReply),
		Route: "DELETE /jobs/{name}/record", Since: version.V040, Effect: Frees,
		Doc: "Delete a job's schedule and attempts, and keep its marks.",
	})
	LockMarks = add(Spec{
		Name: "lock.marks", Access: Read, Batchable: true,
		Request: new(pb.LockMarksRequest), Reply: new(pb.LockMarksReply),
		Route: "GET /marks", Since: version.V020,
		Doc: "List job marks.",
	})
	LockUnmark = add(Spec{
		Name: "lock.unmark", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.LockUnmarkRequest), Reply: new(pb.LockUnmarkReply),
		Route: "DELETE /marks/{name}", Since: version.V020, Effect: Frees,
		Doc: "Delete one mark, or all marks of a lock.",
	})
)

// Elections.
var (
	ElectionObserve = add(Spec{
		Name: "election.observe", Access: Read, Named: true, Batchable: true,
		Request: new(pb.ElectionObserveRequest), Reply: new(pb.ElectionObserveReply),
		Route: "GET /elections/{name}", Since: version.V010, NamesCluster: true,
		Doc: "Get the leader of an election.",
	})
)

// Shards.
var (
	ShardList = add(Spec{
		Name: "shard.list", Access: Read,
		Request: new(pb.ShardListRequest), Reply: new(pb.ShardListReply),
		Route: "GET /shards", Since: version.V030,
		Doc: "List shard groups.",
	})
	ShardGet = add(Spec{
		Name: "shard.get", Access: Read,
		Request: new(pb.ShardGetRequest), Reply: new(pb.ShardGetReply),
		Route: "GET /shards/{group}", Since: version.V030,
		Doc: "Get a shard group's workers and the owner of each shard.",
	})
	ShardReport = add(Spec{
		Name: "shard.report", Access: Write, Session: Required,
		Request: new(pb.ShardReportRequest), Reply: new(pb.ShardReportReply),
		Route: "POST /shards/{group}/report", Since: version.V040, Effect: Adds,
		Doc: "Report a shard worker's count and health. Requires a session.",
	})
	ShardForget = add(Spec{
		Name: "shard.forget", Access: Write, Session: Temporary, Audit: true,
		Request: new(pb.ShardForgetRequest), Reply: new(pb.ShardForgetReply),
		Route: "DELETE /shards/{group}", Since: version.V040, Effect: Frees,
		Doc: "Delete the record of a shard group that has no workers.",
	})
)

// IDs, timestamps and sequences.
var (
	IDInspect = add(Spec{
		Name: "id.inspect", Access: Read, Batchable: true,
		Request: new(pb.IdInspectRequest), Reply: new(pb.IdInspectReply),
		Route: "GET /ids/{id}", Since: version.V010,
		Doc: "Decode an ID and find its allocation.",
	})
	TSWindow = add(Spec{
		Name: "ts.window", Access: Write,
		Request: new(pb.TimestampRequest), Reply: new(pb.TimestampReply),
		Route: "POST /timestamps", Since: version.V010, Effect: Keeps,
		Doc: "Generate strictly increasing timestamps.",
	})
	IDList = add(Spec{
		Name: "id.list", Access: Read, Batchable: true,
		Request: new(pb.SequenceListRequest), Reply: new(pb.SequenceListReply),
		Route: "GET /sequences", Since: version.V010,
		Doc: "List sequences.",
	})
	IDGet = add(Spec{
		Name: "id.get", Access: Read, Named: true, Batchable: true,
		Request: new(pb.SequenceRequest), Reply: new(pb.SequenceReply),
		Route: "GET /sequences/{name}", Since: version.V010,
		Doc: "Get a sequence.",
	})
	IDCreate = add(Spec{
		Name: "id.create", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.SequenceCreateRequest), Reply: new(pb.SequenceReply),
		Route: "POST /sequences/{name}", Since: version.V010, Effect: Adds,
		Doc: "Create a sequence.",
	})
	IDDelete = add(Spec{
		Name: "id.delete", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.SequenceRequest), Reply: new(pb.SequenceReply),
		Route: "DELETE /sequences/{name}", Since: version.V010, Effect: Frees,
		Doc: "Delete a sequence.",
	})
	IDAlloc = add(Spec{
		Name: "id.alloc", Access: Write, Named: true, Session: Optional, Batchable: true,
		Request: new(pb.SequenceAllocRequest), Reply: new(pb.SequenceAllocReply),
		Route: "POST /sequences/{name}/alloc", Since: version.V010, Effect: Adds,
		Doc: "Allocate a range of numbers.",
	})
	IDNext = add(Spec{
		Name: "id.next", Access: Write, Named: true, Session: Optional, Batchable: true,
		Request: new(pb.IdNextRequest), Reply: new(pb.IdNextReply),
		Route: "POST /sequences/{name}/next", Since: version.V010, Effect: Adds,
		Doc: "Generate IDs from a sequence.",
	})
	IDAdvance = add(Spec{
		Name: "id.advance", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.SequenceAdvanceRequest), Reply: new(pb.SequenceReply),
		Route: "POST /sequences/{name}/advance", Since: version.V010, Effect: Keeps,
		Doc: "Advance a sequence.",
	})
	IDReserve = add(Spec{
		Name: "id.reserve", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.SequenceReserveRequest), Reply: new(pb.SequenceReserveReply),
		Route: "POST /sequences/{name}/reserve", Since: version.V010, Effect: Adds,
		Doc: "Reserve a number from a gapless sequence. Requires a session.",
	})
	IDConfirm = add(Spec{
		Name: "id.confirm", Access: Write, Named: true, Session: Required, Batchable: true, Upkeep: true,
		Request: new(pb.SequenceConfirmRequest), Reply: new(pb.SequenceConfirmReply),
		Route: "POST /sequences/{name}/confirm", Since: version.V010, Effect: Frees,
		Doc: "Confirm or return a reserved number.",
	})
	IDWhose = add(Spec{
		Name: "id.whose", Access: Read, Named: true, Batchable: true,
		Request: new(pb.IdWhoseRequest), Reply: new(pb.IdWhoseReply),
		Route: "GET /sequences/{name}/whose", Since: version.V010,
		Doc: "Find the session that allocated a number.",
	})
)

// Sessions.
var (
	SessionList = add(Spec{
		Name: "session.list", Access: Read, Batchable: true,
		Request: new(pb.SessionListRequest), Reply: new(pb.SessionListReply),
		Route: "GET /sessions", Since: version.V010,
		Doc: "List sessions.",
	})
	SessionGet = add(Spec{
		Name: "session.get", Access: Read,
		Request: new(pb.SessionGetRequest), Reply: new(pb.SessionGetReply),
		Route: "GET /sessions/{session}", Since: version.V030,
		Doc: "Get a session and the locks that it holds or waits for.",
	})
	SessionOpen = add(Spec{
		Name: "session.open", Access: Write, Session: Opens,
		Request: new(pb.SessionOpenRequest), Reply: new(pb.SessionOpenReply),
		Route: "POST /sessions", Since: version.V010, Effect: Adds, NamesVersion: true,
		Doc: "Open a session to hold several locks and deduplicate retries.",
	})
	SessionKeepalive = add(Spec{
		Name: "session.keepalive", Access: Write, Session: Controls, Batchable: true, Upkeep: true,
		Request: new(pb.SessionKeepaliveRequest), Reply: new(pb.SessionReply),
		Route: "PUT /sessions/{session}", Since: version.V010, Effect: Keeps,
		Doc: "Renew a session.",
	})
	SessionClose = add(Spec{
		Name: "session.close", Access: Write, Session: Controls, Batchable: true, Upkeep: true,
		Request: new(pb.SessionCloseRequest), Reply: new(pb.SessionCloseReply),
		Route: "DELETE /sessions/{session}", Since: version.V010, Effect: Frees,
		Doc: "Close a session and release its locks.",
	})
	SessionResume = add(Spec{
		Name: "session.resume", Access: Write, Session: Controls, Upkeep: true,
		Request: new(pb.SessionResumeRequest), Reply: new(pb.SessionReply),
		Route: "POST /sessions/{session}/resume", Since: version.V010, Effect: Keeps,
		Doc: "Take over a session from another process.",
	})
)

// Lock and election verbs that require a session.
var (
	LockAcquire = add(Spec{
		Name: "lock.acquire", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LockAcquireRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /locks/{name}/acquire", Since: version.V010, Effect: Adds,
		Doc: "Acquire a lock in a session.",
	})
	LockAcquireAll = add(Spec{
		Name: "lock.acquire-all", Access: Write, Session: Required, Batchable: true,
		Request: new(pb.LockAcquireAllRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /locks", Since: version.V010, Effect: Adds,
		Doc: "Acquire several locks atomically. Requires a session.",
	})
	LockCancel = add(Spec{
		Name: "lock.cancel", Access: Write, Named: true, Session: Required, Batchable: true, Upkeep: true,
		Request: new(pb.LockCancelRequest), Reply: new(pb.LockCancelReply),
		Route: "POST /locks/{name}/cancel", Since: version.V010, Effect: Frees,
		Doc: "Cancel a queued request.",
	})
	LockRelease = add(Spec{
		Name: "lock.release", Access: Write, Named: true, Session: Required, Batchable: true, Upkeep: true,
		Request: new(pb.LockReleaseRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /locks/{name}/release", Since: version.V010, Effect: Frees,
		Doc: "Release a lock held by a session.",
	})
	LockDone = add(Spec{
		Name: "lock.done", Access: Write, Named: true, Session: Required, Batchable: true, Upkeep: true,
		Request: new(pb.LockDoneRequest), Reply: new(pb.LockDoneReply),
		Route: "POST /locks/{name}/done", Since: version.V020, Effect: Frees,
		Doc: "Release a lock held by a session and record a job as completed.",
	})
	LockFail = add(Spec{
		Name: "lock.fail", Access: Write, Named: true, Session: Required, Batchable: true, Upkeep: true,
		Request: new(pb.LockFailRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /locks/{name}/fail", Since: version.V040, Effect: Frees,
		Doc: "Release a lock held by a session and record why a job failed.",
	})
	LockHandOver = add(Spec{
		Name: "lock.hand-over", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LockHandOverRequest), Reply: new(pb.LockHandOverReply),
		Route: "POST /locks/{name}/hand-over", Since: version.V010, Effect: Frees,
		Doc: "Hand a lock over to a waiter, or request a handover.",
	})
	LockResize = add(Spec{
		Name: "lock.resize", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.LockResizeRequest), Reply: new(pb.LockResizeReply),
		Route: "POST /locks/{name}/resize", Since: version.V020, Effect: Keeps,
		Doc: "Change a semaphore's limit.",
	})
	ElectionCampaign = add(Spec{
		Name: "election.campaign", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.ElectionCampaignRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /elections/{name}/campaign", Since: version.V010, Effect: Adds,
		Doc: "Campaign for leadership. Requires a session.",
	})
	ElectionProclaim = add(Spec{
		Name: "election.proclaim", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.ElectionProclaimRequest), Reply: new(pb.ElectionProclaimReply),
		Route: "POST /elections/{name}/proclaim", Since: version.V010, Effect: Keeps,
		Doc: "Update the leader's value. Requires a session.",
	})
	ElectionResign = add(Spec{
		Name: "election.resign", Access: Write, Named: true, Session: Required, Batchable: true, Upkeep: true,
		Request: new(pb.LockReleaseRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /elections/{name}/resign", Since: version.V010, Effect: Frees,
		Doc: "Resign leadership. Requires a session.",
	})
	ElectionHandOver = add(Spec{
		Name: "election.hand-over", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LockHandOverRequest), Reply: new(pb.LockHandOverReply),
		Route: "POST /elections/{name}/hand-over", Since: version.V010, Effect: Frees,
		Doc: "Hand leadership over to a candidate, or request a handover.",
	})
)

// Barriers and latches.
var (
	BarrierWait = add(Spec{
		Name: "barrier.wait", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.BarrierWaitRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /barriers/{name}/wait", Since: version.V010, Effect: Adds,
		Doc: "Wait at a barrier. Requires a session.",
	})
	LatchWait = add(Spec{
		Name: "latch.wait", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LatchWaitRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /latches/{name}/wait", Since: version.V010, Effect: Adds,
		Doc: "Wait for a latch. Requires a session.",
	})
	LatchSet = add(Spec{
		Name: "latch.set", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.LatchSetRequest), Reply: new(pb.LatchReply),
		Route: "POST /latches/{name}/set", Since: version.V010, Effect: Adds,
		Doc: "Create a latch or set its count.",
	})
	LatchCountDown = add(Spec{
		Name: "latch.count-down", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.LatchCountDownRequest), Reply: new(pb.LatchReply),
		Route: "POST /latches/{name}/count-down", Since: version.V010, Effect: Frees,
		Doc: "Decrement a latch's count.",
	})
)

// Worker pools.
var (
	WorkerList = add(Spec{
		Name: "worker.list", Access: Read, Batchable: true,
		Request: new(pb.WorkerPoolListRequest), Reply: new(pb.WorkerPoolListReply),
		Route: "GET /workers", Since: version.V010,
		Doc: "List worker pools.",
	})
	WorkerGet = add(Spec{
		Name: "worker.get", Access: Read, Named: true, Batchable: true,
		Request: new(pb.WorkerPoolRequest), Reply: new(pb.WorkerPoolReply),
		Route: "GET /workers/{pool}", Since: version.V010,
		Doc: "Get a worker pool.",
	})
	WorkerWhose = add(Spec{
		Name: "worker.whose", Access: Read, Named: true, Batchable: true,
		Request: new(pb.WorkerWhoseRequest), Reply: new(pb.IdWhoseReply),
		Route: "GET /workers/{pool}/whose", Since: version.V010,
		Doc: "Find the session that leased a worker ID at a given time.",
	})
	WorkerAcquire = add(Spec{
		Name: "worker.acquire", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.WorkerAcquireRequest), Reply: new(pb.WorkerReply),
		Route: "POST /workers/{pool}/acquire", Since: version.V010, Effect: Adds,
		Doc: "Lease a worker ID.",
	})
	WorkerExtend = add(Spec{
		Name: "worker.extend", Access: Write, Named: true, Session: Temporary, Batchable: true, Upkeep: true,
		Request: new(pb.WorkerExtendRequest), Reply: new(pb.WorkerReply),
		Route: "POST /workers/{pool}/extend", Since: version.V010, Effect: Keeps,
		Doc: "Extend a worker lease by one window.",
	})
	WorkerRelease = add(Spec{
		Name: "worker.release", Access: Write, Named: true, Session: Temporary, Batchable: true, Upkeep: true,
		Request: new(pb.WorkerReleaseRequest), Reply: new(pb.WorkerReleaseReply),
		Route: "POST /workers/{pool}/release", Since: version.V010, Effect: Frees,
		Doc: "Release a worker lease.",
	})
	WorkerConfirm = add(Spec{
		Name: "worker.confirm", Scope: Operator, Access: Write, Named: true, Audit: true,
		Request: new(pb.WorkerConfirmRequest), Reply: new(pb.WorkerPoolReply),
		Route: "POST /workers/{pool}/confirm", Since: version.V010,
		Doc: "Allow a restored pool to grant leases again.",
	})
	WorkerAcceptClock = add(Spec{
		Name: "worker.accept-clock", Scope: Operator, Access: Write, Audit: true,
		Request: new(pb.WorkerAcceptClockRequest), Reply: new(pb.WorkerAcceptClockReply),
		Route: "POST /clock/accept", Since: version.V010,
		Doc: "Accept the leader's clock as correct.",
	})
)

// Batch carries verbs that are Batchable.
var Batch = add(Spec{
	Name: "batch", Access: Write,
	Request: new(pb.BatchRequest), Reply: new(pb.BatchReply),
	Route: "POST /batch", Since: version.V010,
	Doc: "Execute several commands of a session in one log entry.",
})

// Namespaces.
var (
	NamespaceTotals = add(Spec{
		Name: "namespace.totals", Access: Read,
		Request: new(pb.TotalsRequest), Reply: new(pb.TotalsReply),
		Route: "GET /totals", Since: version.V030, Unmetered: true,
		Doc: "Count a namespace's locks, holders, waiters and sessions.",
	})
	NamespaceFeed = add(Spec{
		Name: "namespace.feed", Access: Read,
		Request: new(pb.FeedRequest), Reply: new(pb.FeedReply),
		Route: "GET /feed", Since: version.V030,
		Doc: "List recent expiries, forced releases, deadlocks and leader changes.",
	})
)

// Reads that do not need the leader.
var (
	AnyLockList = add(Spec{
		Name: "any.lock.list", Scope: AnyNode, Base: LockList,
		Route: "GET /any/locks", Since: version.V020,
		Doc: "List locks on any node. The read is linearizable unless min_index is set.",
	})
	AnyLockGet = add(Spec{
		Name: "any.lock.get", Scope: AnyNode, Base: LockGet,
		Route: "GET /any/locks/{name}", Since: version.V020,
		Doc: "Get a lock on any node.",
	})
	AnyIDGet = add(Spec{
		Name: "any.id.get", Scope: AnyNode, Base: IDGet,
		Route: "GET /any/sequences/{name}", Since: version.V020,
		Doc: "Get a sequence on any node.",
	})
	StaleLockList = add(Spec{
		Name: "stale.lock.list", Scope: Stale, Base: LockList,
		Route: "GET /stale/locks", Since: version.V010,
		Doc: "List locks from a node's local, possibly stale state. Works without a leader.",
	})
	StaleLockGet = add(Spec{
		Name: "stale.lock.get", Scope: Stale, Base: LockGet,
		Route: "GET /stale/locks/{name}", Since: version.V010,
		Doc: "Get a lock from a node's local, possibly stale state. Works without a leader.",
	})
	StaleLockWhy = add(Spec{
		Name: "stale.lock.why", Scope: Stale, Base: LockWhy,
		Route: "GET /stale/locks/{name}/why", Since: version.V030,
		Doc: "Explain a lock from a node's local state.",
	})
	StaleJobList = add(Spec{
		Name: "stale.job.list", Scope: Stale, Base: JobList,
		Route: "GET /stale/jobs", Since: version.V030,
		Doc: "List jobs from a node's local state.",
	})
	StaleJobGet = add(Spec{
		Name: "stale.job.get", Scope: Stale, Base: JobGet,
		Route: "GET /stale/jobs/{name}/record", Since: version.V040,
		Doc: "Get a job from a node's local state.",
	})
	StaleShardList = add(Spec{
		Name: "stale.shard.list", Scope: Stale, Base: ShardList,
		Route: "GET /stale/shards", Since: version.V030,
		Doc: "List shard groups from a node's local state.",
	})
	StaleShardGet = add(Spec{
		Name: "stale.shard.get", Scope: Stale, Base: ShardGet,
		Route: "GET /stale/shards/{group}", Since: version.V030,
		Doc: "Get a shard group from a node's local state.",
	})
	StaleIDList = add(Spec{
		Name: "stale.id.list", Scope: Stale, Base: IDList,
		Route: "GET /stale/sequences", Since: version.V030,
		Doc: "List sequences from a node's local state.",
	})
	StaleSessionList = add(Spec{
		Name: "stale.session.list", Scope: Stale, Base: SessionList,
		Route: "GET /stale/sessions", Since: version.V030,
		Doc: "List sessions from a node's local state.",
	})
	StaleSessionGet = add(Spec{
		Name: "stale.session.get", Scope: Stale, Base: SessionGet,
		Route: "GET /stale/sessions/{session}", Since: version.V030,
		Doc: "Get a session from a node's local state.",
	})
	StaleNamespaceTotals = add(Spec{
		Name: "stale.namespace.totals", Scope: Stale, Base: NamespaceTotals,
		Route: "GET /stale/totals", Since: version.V030, Unmetered: true,
		Doc: "Get the totals from a node's local state.",
	})
	StaleNamespaceFeed = add(Spec{
		Name: "stale.namespace.feed", Scope: Stale, Base: NamespaceFeed,
		Route: "GET /stale/feed", Since: version.V030,
		Doc: "List recent events from a node's local state.",
	})
)

// Cluster administration.
var (
	MemberList = add(Spec{
		Name: "member.list", Scope: Admin, Access: Read,
		Request: new(pb.MemberListRequest), Reply: new(pb.MemberListReply),
		Route: "GET /members", Since: version.V010,
		Doc: "List the members.",
	})
	MemberState = add(Spec{
		Name: "member.state", Scope: Admin, Access: Read,
		Request: new(pb.MemberListRequest), Reply: new(pb.MemberEvent),
		Route: "GET /members/state", Since: version.V020,
		Doc: "Get the leader and each member's reachability and readiness.",
	})
	MemberAdd = add(Spec{
		Name: "member.add", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberAddRequest), Reply: new(pb.MemberReply),
		Route: "POST /members", Since: version.V010,
		Doc: "Add a member.",
	})
	MemberRemove = add(Spec{
		Name: "member.remove", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberRequest), Reply: new(pb.MemberReply),
		Route: "DELETE /members/{name}", Since: version.V010,
		Doc: "Remove a member.",
	})
	MemberReplace = add(Spec{
		Name: "member.replace", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberReplaceRequest), Reply: new(pb.MemberReply),
		Route: "POST /members/{name}/replace", Since: version.V010,
		Doc: "Allow a member to rejoin with an empty data directory.",
	})
	MemberPromote = add(Spec{
		Name: "member.promote", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberRequest), Reply: new(pb.MemberReply),
		Route: "POST /members/{name}/promote", Since: version.V010,
		Doc: "Promote a learner to voter.",
	})
	MemberStandby = add(Spec{
		Name: "member.standby", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberStandbyRequest), Reply: new(pb.MemberReply),
		Route: "POST /members/{name}/standby", Since: version.V010,
		Doc: "Prevent a member from becoming leader, or allow it again.",
	})
	SnapshotSave = add(Spec{
		Name: "snapshot.save", Scope: Admin, Access: Read, Audit: true,
		Request: new(pb.SnapshotSaveRequest), Reply: new(pb.SnapshotSaveReply),
		Route: NoRoute, Since: version.V010,
		Doc: "Create a snapshot, or fetch its next chunk.",
	})
	SnapshotCompact = add(Spec{
		Name: "snapshot.compact", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.SnapshotCompactRequest), Reply: new(pb.SnapshotCompactReply),
		Route: "POST /snapshot/compact", Since: version.V030,
		Doc: "Take a snapshot and compact the log, on one member or on all.",
	})
	LeaderTransfer = add(Spec{
		Name: "leader.transfer", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.LeaderTransferRequest), Reply: new(pb.LeaderTransferReply),
		Route: "POST /leader/transfer", Since: version.V010,
		Doc: "Transfer leadership to another member.",
	})
	UpgradeFinish = add(Spec{
		Name: "upgrade.finish", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.UpgradeFinishRequest), Reply: new(pb.UpgradeFinishReply),
		Route: "POST /upgrade/finish", Since: version.V050, NamesVersion: true,
		Doc: "Finish an upgrade, which enables the new formats and makes a rollback impossible.",
	})
	FenceAdvance = add(Spec{
		Name: "fence.advance", Scope: Operator, Access: Write, Audit: true,
		Request: new(pb.FenceAdvanceRequest), Reply: new(pb.FenceAdvanceReply),
		Route: "POST /fence/advance", Since: version.V040,
		Doc: "Make all later fencing tokens greater than a value.",
	})
)

// Quotas.
var (
	QuotaGet = add(Spec{
		Name: "quota.get", Access: Read,
		Request: new(pb.QuotaGetRequest), Reply: new(pb.QuotaGetReply),
		Route: "GET /quota", Since: version.V040, NamesVersion: true, Unmetered: true,
		Doc: "Get a namespace's usage and limits.",
	})
	QuotaList = add(Spec{
		Name: "quota.list", Scope: Admin, Access: Read,
		Request: new(pb.QuotaListRequest), Reply: new(pb.QuotaListReply),
		Route: "GET /quotas", Since: version.V040,
		Doc: "List the usage and limits of all namespaces.",
	})
	QuotaSet = add(Spec{
		Name: "quota.set", Scope: Operator, Access: Write, Audit: true,
		Request: new(pb.QuotaSetRequest), Reply: new(pb.QuotaSetReply),
		Route: "POST /quotas/{namespace}", Since: version.V040,
		Doc: "Set or reset the quota of a namespace, or the default quota.",
	})
)
