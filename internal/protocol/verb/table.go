package verb

import pb "github.com/coordd/coordd/api/coordd/v1"

// The order of the rows is the order of the routes in the reference.

// Locks.
var (
	LockTake = add(Spec{
		Name: "lock.take", Access: Write, Named: true, Session: Opens,
		Request: new(pb.LockTakeRequest), Reply: new(pb.LockTakeReply),
		Route: NoRoute,
		Doc:   "Open a session and acquire a lock in one request.",
	})
	LockGet = add(Spec{
		Name: "lock.get", Access: Read, Named: true, Batchable: true,
		Request: new(pb.LockGetRequest), Reply: new(pb.LockGetReply),
		Route: "GET /locks/{name}",
		Doc:   "Get a lock's holders and waiters.",
	})
	LockList = add(Spec{
		Name: "lock.list", Access: Read, Batchable: true,
		Request: new(pb.LockListRequest), Reply: new(pb.LockListReply),
		Route: "GET /locks",
		Doc:   "List locks.",
	})
	LockChanges = add(Spec{
		Name: "lock.changes", Access: Read, Batchable: true,
		Request: new(pb.LockChangesRequest), Reply: new(pb.LockChangesReply),
		Route: NoRoute,
		Doc:   "List recent changes to locks and elections.",
	})
	LockWhy = add(Spec{
		Name: "lock.why", Access: Read, Named: true, Batchable: true,
		Request: new(pb.LockWhyRequest), Reply: new(pb.LockWhyReply),
		Route: "GET /locks/{name}/why",
		Doc:   "Explain a lock's state and show its recent history.",
	})
	LockForceRelease = add(Spec{
		Name: "lock.force-release", Scope: Operator, Access: Write, Named: true, Audit: true,
		Request: new(pb.LockForceReleaseRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /locks/{name}/force-release",
		Doc:   "Force-release a lock.",
	})
)

// Jobs and their marks.
var (
	LockOnce = add(Spec{
		Name: "lock.once", Access: Read, Named: true, Batchable: true,
		Request: new(pb.LockOnceRequest), Reply: new(pb.LockOnceReply),
		Route: "GET /jobs/{name}",
		Doc:   "Get the status of a job key.",
	})
	JobList = add(Spec{
		Name: "job.list", Access: Read,
		Request: new(pb.JobListRequest), Reply: new(pb.JobListReply),
		Route: "GET /jobs",
		Doc:   "List jobs with their states and recent attempts.",
	})
	JobGet = add(Spec{
		Name: "job.get", Access: Read, Named: true,
		Request: new(pb.JobGetRequest), Reply: new(pb.JobGetReply),
		Route: "GET /jobs/{name}/record",
		Doc:   "Get a job's state, schedule and recent attempts.",
	})
	JobForget = add(Spec{
		Name: "job.forget", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.JobForgetRequest), Reply: new(pb.JobForgetReply),
		Route: "DELETE /jobs/{name}/record",
		Doc:   "Delete a job's schedule and attempts, and keep its marks.",
	})
	LockMarks = add(Spec{
		Name: "lock.marks", Access: Read, Batchable: true,
		Request: new(pb.LockMarksRequest), Reply: new(pb.LockMarksReply),
		Route: "GET /marks",
		Doc:   "List job marks.",
	})
	LockUnmark = add(Spec{
		Name: "lock.unmark", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.LockUnmarkRequest), Reply: new(pb.LockUnmarkReply),
		Route: "DELETE /marks/{name}",
		Doc:   "Delete one mark, or all marks of a lock.",
	})
)

// Elections.
var (
	ElectionObserve = add(Spec{
		Name: "election.observe", Access: Read, Named: true, Batchable: true,
		Request: new(pb.ElectionObserveRequest), Reply: new(pb.ElectionObserveReply),
		Route: "GET /elections/{name}",
		Doc:   "Get the leader of an election.",
	})
)

// Shards.
var (
	ShardList = add(Spec{
		Name: "shard.list", Access: Read,
		Request: new(pb.ShardListRequest), Reply: new(pb.ShardListReply),
		Route: "GET /shards",
		Doc:   "List shard groups.",
	})
	ShardGet = add(Spec{
		Name: "shard.get", Access: Read,
		Request: new(pb.ShardGetRequest), Reply: new(pb.ShardGetReply),
		Route: "GET /shards/{group}",
		Doc:   "Get a shard group's workers and the owner of each shard.",
	})
	ShardReport = add(Spec{
		Name: "shard.report", Access: Write, Session: Required,
		Request: new(pb.ShardReportRequest), Reply: new(pb.ShardReportReply),
		Route: "POST /shards/{group}/report",
		Doc:   "Report a shard worker's count and health. Requires a session.",
	})
	ShardForget = add(Spec{
		Name: "shard.forget", Access: Write, Session: Temporary, Audit: true,
		Request: new(pb.ShardForgetRequest), Reply: new(pb.ShardForgetReply),
		Route: "DELETE /shards/{group}",
		Doc:   "Delete the record of a shard group that has no workers.",
	})
)

// IDs, timestamps and sequences.
var (
	IDInspect = add(Spec{
		Name: "id.inspect", Access: Read, Batchable: true,
		Request: new(pb.IdInspectRequest), Reply: new(pb.IdInspectReply),
		Route: "GET /ids/{id}",
		Doc:   "Decode an ID and find its allocation.",
	})
	TSWindow = add(Spec{
		Name: "ts.window", Access: Write,
		Request: new(pb.TimestampRequest), Reply: new(pb.TimestampReply),
		Route: "POST /timestamps",
		Doc:   "Generate strictly increasing timestamps.",
	})
	IDList = add(Spec{
		Name: "id.list", Access: Read, Batchable: true,
		Request: new(pb.SequenceListRequest), Reply: new(pb.SequenceListReply),
		Route: "GET /sequences",
		Doc:   "List sequences.",
	})
	IDGet = add(Spec{
		Name: "id.get", Access: Read, Named: true, Batchable: true,
		Request: new(pb.SequenceRequest), Reply: new(pb.SequenceReply),
		Route: "GET /sequences/{name}",
		Doc:   "Get a sequence.",
	})
	IDCreate = add(Spec{
		Name: "id.create", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.SequenceCreateRequest), Reply: new(pb.SequenceReply),
		Route: "POST /sequences/{name}",
		Doc:   "Create a sequence.",
	})
	IDDelete = add(Spec{
		Name: "id.delete", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.SequenceRequest), Reply: new(pb.SequenceReply),
		Route: "DELETE /sequences/{name}",
		Doc:   "Delete a sequence.",
	})
	IDAlloc = add(Spec{
		Name: "id.alloc", Access: Write, Named: true, Session: Optional, Batchable: true,
		Request: new(pb.SequenceAllocRequest), Reply: new(pb.SequenceAllocReply),
		Route: "POST /sequences/{name}/alloc",
		Doc:   "Allocate a range of numbers.",
	})
	IDNext = add(Spec{
		Name: "id.next", Access: Write, Named: true, Session: Optional, Batchable: true,
		Request: new(pb.IdNextRequest), Reply: new(pb.IdNextReply),
		Route: "POST /sequences/{name}/next",
		Doc:   "Generate IDs from a sequence.",
	})
	IDAdvance = add(Spec{
		Name: "id.advance", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.SequenceAdvanceRequest), Reply: new(pb.SequenceReply),
		Route: "POST /sequences/{name}/advance",
		Doc:   "Advance a sequence.",
	})
	IDReserve = add(Spec{
		Name: "id.reserve", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.SequenceReserveRequest), Reply: new(pb.SequenceReserveReply),
		Route: "POST /sequences/{name}/reserve",
		Doc:   "Reserve a number from a gapless sequence. Requires a session.",
	})
	IDConfirm = add(Spec{
		Name: "id.confirm", Access: Write, Named: true, Session: Required,
		Batchable: true, Upkeep: true,
		Request: new(pb.SequenceConfirmRequest), Reply: new(pb.SequenceConfirmReply),
		Route: "POST /sequences/{name}/confirm",
		Doc:   "Confirm or return a reserved number.",
	})
	IDWhose = add(Spec{
		Name: "id.whose", Access: Read, Named: true, Batchable: true,
		Request: new(pb.IdWhoseRequest), Reply: new(pb.IdWhoseReply),
		Route: "GET /sequences/{name}/whose",
		Doc:   "Find the session that allocated a number.",
	})
)

// Sessions.
var (
	SessionList = add(Spec{
		Name: "session.list", Access: Read, Batchable: true,
		Request: new(pb.SessionListRequest), Reply: new(pb.SessionListReply),
		Route: "GET /sessions",
		Doc:   "List sessions.",
	})
	SessionGet = add(Spec{
		Name: "session.get", Access: Read,
		Request: new(pb.SessionGetRequest), Reply: new(pb.SessionGetReply),
		Route: "GET /sessions/{session}",
		Doc:   "Get a session and the locks that it holds or waits for.",
	})
	SessionOpen = add(Spec{
		Name: "session.open", Access: Write, Session: Opens,
		Request: new(pb.SessionOpenRequest), Reply: new(pb.SessionOpenReply),
		Route: "POST /sessions",
		Doc:   "Open a session to hold several locks and deduplicate retries.",
	})
	SessionKeepalive = add(Spec{
		Name: "session.keepalive", Access: Write, Session: Controls,
		Batchable: true, Upkeep: true,
		Request: new(pb.SessionKeepaliveRequest), Reply: new(pb.SessionReply),
		Route: "PUT /sessions/{session}",
		Doc:   "Renew a session.",
	})
	SessionClose = add(Spec{
		Name: "session.close", Access: Write, Session: Controls,
		Batchable: true, Upkeep: true,
		Request: new(pb.SessionCloseRequest), Reply: new(pb.SessionCloseReply),
		Route: "DELETE /sessions/{session}",
		Doc:   "Close a session and release its locks.",
	})
	SessionResume = add(Spec{
		Name: "session.resume", Access: Write, Session: Controls, Upkeep: true,
		Request: new(pb.SessionResumeRequest), Reply: new(pb.SessionReply),
		Route: "POST /sessions/{session}/resume",
		Doc:   "Take over a session from another process.",
	})
)

// Lock verbs that require a session.
var (
	LockAcquire = add(Spec{
		Name: "lock.acquire", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LockAcquireRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /locks/{name}/acquire",
		Doc:   "Acquire a lock in a session.",
	})
	LockAcquireAll = add(Spec{
		Name: "lock.acquire-all", Access: Write, Session: Required, Batchable: true,
		Request: new(pb.LockAcquireAllRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /locks",
		Doc:   "Acquire several locks atomically. Requires a session.",
	})
	LockCancel = add(Spec{
		Name: "lock.cancel", Access: Write, Named: true, Session: Required,
		Batchable: true, Upkeep: true,
		Request: new(pb.LockCancelRequest), Reply: new(pb.LockCancelReply),
		Route: "POST /locks/{name}/cancel",
		Doc:   "Cancel a queued request.",
	})
	LockRelease = add(Spec{
		Name: "lock.release", Access: Write, Named: true, Session: Required,
		Batchable: true, Upkeep: true,
		Request: new(pb.LockReleaseRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /locks/{name}/release",
		Doc:   "Release a lock held by a session.",
	})
	LockDone = add(Spec{
		Name: "lock.done", Access: Write, Named: true, Session: Required,
		Batchable: true, Upkeep: true,
		Request: new(pb.LockDoneRequest), Reply: new(pb.LockDoneReply),
		Route: "POST /locks/{name}/done",
		Doc:   "Release a lock held by a session and record a job as completed.",
	})
	LockFail = add(Spec{
		Name: "lock.fail", Access: Write, Named: true, Session: Required,
		Batchable: true, Upkeep: true,
		Request: new(pb.LockFailRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /locks/{name}/fail",
		Doc:   "Release a lock held by a session and record why a job failed.",
	})
	LockHandOver = add(Spec{
		Name: "lock.hand-over", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LockHandOverRequest), Reply: new(pb.LockHandOverReply),
		Route: "POST /locks/{name}/hand-over",
		Doc:   "Hand a lock over to a waiter, or request a handover.",
	})
	LockResize = add(Spec{
		Name: "lock.resize", Access: Write, Named: true, Session: Temporary, Batchable: true, Audit: true,
		Request: new(pb.LockResizeRequest), Reply: new(pb.LockResizeReply),
		Route: "POST /locks/{name}/resize",
		Doc:   "Change a semaphore's limit.",
	})
)

// Election verbs that require a session.
var (
	ElectionCampaign = add(Spec{
		Name: "election.campaign", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.ElectionCampaignRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /elections/{name}/campaign",
		Doc:   "Campaign for leadership. Requires a session.",
	})
	ElectionProclaim = add(Spec{
		Name: "election.proclaim", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.ElectionProclaimRequest), Reply: new(pb.ElectionProclaimReply),
		Route: "POST /elections/{name}/proclaim",
		Doc:   "Update the leader's value. Requires a session.",
	})
	ElectionResign = add(Spec{
		Name: "election.resign", Access: Write, Named: true, Session: Required,
		Batchable: true, Upkeep: true,
		Request: new(pb.LockReleaseRequest), Reply: new(pb.LockReleaseReply),
		Route: "POST /elections/{name}/resign",
		Doc:   "Resign leadership. Requires a session.",
	})
	ElectionHandOver = add(Spec{
		Name: "election.hand-over", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LockHandOverRequest), Reply: new(pb.LockHandOverReply),
		Route: "POST /elections/{name}/hand-over",
		Doc:   "Hand leadership over to a candidate, or request a handover.",
	})
)

// Barriers and latches.
var (
	BarrierWait = add(Spec{
		Name: "barrier.wait", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.BarrierWaitRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /barriers/{name}/wait",
		Doc:   "Wait at a barrier. Requires a session.",
	})
	LatchWait = add(Spec{
		Name: "latch.wait", Access: Write, Named: true, Session: Required, Batchable: true,
		Request: new(pb.LatchWaitRequest), Reply: new(pb.LockAcquireReply),
		Route: "POST /latches/{name}/wait",
		Doc:   "Wait for a latch. Requires a session.",
	})
	LatchSet = add(Spec{
		Name: "latch.set", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.LatchSetRequest), Reply: new(pb.LatchReply),
		Route: "POST /latches/{name}/set",
		Doc:   "Create a latch or set its count.",
	})
	LatchCountDown = add(Spec{
		Name: "latch.count-down", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.LatchCountDownRequest), Reply: new(pb.LatchReply),
		Route: "POST /latches/{name}/count-down",
		Doc:   "Decrement a latch's count.",
	})
)

// Worker pools.
var (
	WorkerList = add(Spec{
		Name: "worker.list", Access: Read, Batchable: true,
		Request: new(pb.WorkerPoolListRequest), Reply: new(pb.WorkerPoolListReply),
		Route: "GET /workers",
		Doc:   "List worker pools.",
	})
	WorkerGet = add(Spec{
		Name: "worker.get", Access: Read, Named: true, Batchable: true,
		Request: new(pb.WorkerPoolRequest), Reply: new(pb.WorkerPoolReply),
		Route: "GET /workers/{pool}",
		Doc:   "Get a worker pool.",
	})
	WorkerWhose = add(Spec{
		Name: "worker.whose", Access: Read, Named: true, Batchable: true,
		Request: new(pb.WorkerWhoseRequest), Reply: new(pb.IdWhoseReply),
		Route: "GET /workers/{pool}/whose",
		Doc:   "Find the session that leased a worker ID at a given time.",
	})
	WorkerAcquire = add(Spec{
		Name: "worker.acquire", Access: Write, Named: true, Session: Temporary, Batchable: true,
		Request: new(pb.WorkerAcquireRequest), Reply: new(pb.WorkerReply),
		Route: "POST /workers/{pool}/acquire",
		Doc:   "Lease a worker ID.",
	})
	WorkerExtend = add(Spec{
		Name: "worker.extend", Access: Write, Named: true, Session: Temporary,
		Batchable: true, Upkeep: true,
		Request: new(pb.WorkerExtendRequest), Reply: new(pb.WorkerReply),
		Route: "POST /workers/{pool}/extend",
		Doc:   "Extend a worker lease by one window.",
	})
	WorkerRelease = add(Spec{
		Name: "worker.release", Access: Write, Named: true, Session: Temporary,
		Batchable: true, Upkeep: true,
		Request: new(pb.WorkerReleaseRequest), Reply: new(pb.WorkerReleaseReply),
		Route: "POST /workers/{pool}/release",
		Doc:   "Release a worker lease.",
	})
	WorkerConfirm = add(Spec{
		Name: "worker.confirm", Scope: Operator, Access: Write, Named: true, Audit: true,
		Request: new(pb.WorkerConfirmRequest), Reply: new(pb.WorkerPoolReply),
		Route: "POST /workers/{pool}/confirm",
		Doc:   "Allow a restored pool to grant leases again.",
	})
	WorkerAcceptClock = add(Spec{
		Name: "worker.accept-clock", Scope: Operator, Access: Write, Audit: true,
		Request: new(pb.WorkerAcceptClockRequest), Reply: new(pb.WorkerAcceptClockReply),
		Route: "POST /clock/accept",
		Doc:   "Accept the leader's clock as correct.",
	})
)

// Batches.
var (
	Batch = add(Spec{
		Name: "batch", Access: Write,
		Request: new(pb.BatchRequest), Reply: new(pb.BatchReply),
		Route: "POST /batch",
		Doc:   "Execute several commands of a session in one log entry.",
	})
)

// Namespaces.
var (
	NamespaceTotals = add(Spec{
		Name: "namespace.totals", Access: Read,
		Request: new(pb.TotalsRequest), Reply: new(pb.TotalsReply),
		Route: "GET /totals",
		Doc:   "Count a namespace's locks, holders, waiters and sessions.",
	})
	NamespaceFeed = add(Spec{
		Name: "namespace.feed", Access: Read,
		Request: new(pb.FeedRequest), Reply: new(pb.FeedReply),
		Route: "GET /feed",
		Doc:   "List recent expiries, forced releases, deadlocks and leader changes.",
	})
)

// Reads that do not need the leader.
var (
	AnyLockList = add(Spec{
		Name: "any.lock.list", Scope: AnyNode, Base: LockList,
		Route: "GET /any/locks",
		Doc:   "List locks on any node. The read is linearizable unless min_index is set.",
	})
	AnyLockGet = add(Spec{
		Name: "any.lock.get", Scope: AnyNode, Base: LockGet,
		Route: "GET /any/locks/{name}",
		Doc:   "Get a lock on any node.",
	})
	AnyIDGet = add(Spec{
		Name: "any.id.get", Scope: AnyNode, Base: IDGet,
		Route: "GET /any/sequences/{name}",
		Doc:   "Get a sequence on any node.",
	})
	StaleLockList = add(Spec{
		Name: "stale.lock.list", Scope: Stale, Base: LockList,
		Route: "GET /stale/locks",
		Doc:   "List locks from a node's local, possibly stale state. Works without a leader.",
	})
	StaleLockGet = add(Spec{
		Name: "stale.lock.get", Scope: Stale, Base: LockGet,
		Route: "GET /stale/locks/{name}",
		Doc:   "Get a lock from a node's local, possibly stale state. Works without a leader.",
	})
	StaleLockWhy = add(Spec{
		Name: "stale.lock.why", Scope: Stale, Base: LockWhy,
		Route: "GET /stale/locks/{name}/why",
		Doc:   "Explain a lock from a node's local state.",
	})
	StaleJobList = add(Spec{
		Name: "stale.job.list", Scope: Stale, Base: JobList,
		Route: "GET /stale/jobs",
		Doc:   "List jobs from a node's local state.",
	})
	StaleJobGet = add(Spec{
		Name: "stale.job.get", Scope: Stale, Base: JobGet,
		Route: "GET /stale/jobs/{name}/record",
		Doc:   "Get a job from a node's local state.",
	})
	StaleShardList = add(Spec{
		Name: "stale.shard.list", Scope: Stale, Base: ShardList,
		Route: "GET /stale/shards",
		Doc:   "List shard groups from a node's local state.",
	})
	StaleShardGet = add(Spec{
		Name: "stale.shard.get", Scope: Stale, Base: ShardGet,
		Route: "GET /stale/shards/{group}",
		Doc:   "Get a shard group from a node's local state.",
	})
	StaleIDList = add(Spec{
		Name: "stale.id.list", Scope: Stale, Base: IDList,
		Route: "GET /stale/sequences",
		Doc:   "List sequences from a node's local state.",
	})
	StaleSessionList = add(Spec{
		Name: "stale.session.list", Scope: Stale, Base: SessionList,
		Route: "GET /stale/sessions",
		Doc:   "List sessions from a node's local state.",
	})
	StaleSessionGet = add(Spec{
		Name: "stale.session.get", Scope: Stale, Base: SessionGet,
		Route: "GET /stale/sessions/{session}",
		Doc:   "Get a session from a node's local state.",
	})
	StaleNamespaceTotals = add(Spec{
		Name: "stale.namespace.totals", Scope: Stale, Base: NamespaceTotals,
		Route: "GET /stale/totals",
		Doc:   "Get the totals from a node's local state.",
	})
	StaleNamespaceFeed = add(Spec{
		Name: "stale.namespace.feed", Scope: Stale, Base: NamespaceFeed,
		Route: "GET /stale/feed",
		Doc:   "List recent events from a node's local state.",
	})
)

// Cluster administration.
var (
	MemberList = add(Spec{
		Name: "member.list", Scope: Admin, Access: Read,
		Request: new(pb.MemberListRequest), Reply: new(pb.MemberListReply),
		Route: "GET /members",
		Doc:   "List the members.",
	})
	MemberState = add(Spec{
		Name: "member.state", Scope: Admin, Access: Read,
		Request: new(pb.MemberListRequest), Reply: new(pb.MemberEvent),
		Route: "GET /members/state",
		Doc:   "Get the leader and each member's reachability and readiness.",
	})
	MemberAdd = add(Spec{
		Name: "member.add", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberAddRequest), Reply: new(pb.MemberReply),
		Route: "POST /members",
		Doc:   "Add a member.",
	})
	MemberRemove = add(Spec{
		Name: "member.remove", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberRequest), Reply: new(pb.MemberReply),
		Route: "DELETE /members/{name}",
		Doc:   "Remove a member.",
	})
	MemberReplace = add(Spec{
		Name: "member.replace", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberReplaceRequest), Reply: new(pb.MemberReply),
		Route: "POST /members/{name}/replace",
		Doc:   "Allow a member to rejoin with an empty data directory.",
	})
	MemberPromote = add(Spec{
		Name: "member.promote", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberRequest), Reply: new(pb.MemberReply),
		Route: "POST /members/{name}/promote",
		Doc:   "Promote a learner to voter.",
	})
	MemberStandby = add(Spec{
		Name: "member.standby", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.MemberStandbyRequest), Reply: new(pb.MemberReply),
		Route: "POST /members/{name}/standby",
		Doc:   "Prevent a member from becoming leader, or allow it again.",
	})
	SnapshotSave = add(Spec{
		Name: "snapshot.save", Scope: Admin, Access: Read, Audit: true,
		Request: new(pb.SnapshotSaveRequest), Reply: new(pb.SnapshotSaveReply),
		Route: NoRoute,
		Doc:   "Create a snapshot, or fetch its next chunk.",
	})
	SnapshotCompact = add(Spec{
		Name: "snapshot.compact", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.SnapshotCompactRequest), Reply: new(pb.SnapshotCompactReply),
		Route: "POST /snapshot/compact",
		Doc:   "Take a snapshot and compact the log, on one member or on all.",
	})
	LeaderTransfer = add(Spec{
		Name: "leader.transfer", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.LeaderTransferRequest), Reply: new(pb.LeaderTransferReply),
		Route: "POST /leader/transfer",
		Doc:   "Transfer leadership to another member.",
	})
	UpgradeFinish = add(Spec{
		Name: "upgrade.finish", Scope: Admin, Access: Write, Audit: true,
		Request: new(pb.UpgradeFinishRequest), Reply: new(pb.UpgradeFinishReply),
		Route: "POST /upgrade/finish",
		Doc:   "Finish an upgrade, which enables the new formats and ends the rollback.",
	})
)
