// Package node runs one member of a Raft cluster. It connects the pure core from package raft to a
// clock, a random source, storage, a transport and a state machine.
//
// # Guarantees
//
//   - Every proposal completes exactly once. A successful proposal completes on the applier
//     goroutine, right after StateMachine.Apply of its entry. [NotLeaderError], raft.ErrBusy and
//     [ErrStopped] mean that the proposal had no effect. raft.ErrLeadershipLost means that the
//     outcome is unknown.
//   - Reads through [Node.SubmitRead] or [Node.ReadBarrier] are linearizable, on both the leader
//     and followers (dissertation, section 6.4).
//   - A message that depends on a write is sent only after that write is durable. Other messages
//     are sent without waiting, so a leader replicates in parallel with its own disk write
//     (dissertation, section 10.2.1).
//   - A background failure in storage or the state machine stops the node with that error as the
//     cause. The node never runs in a partially failed state, and never retries a failed write. A
//     full disk is not a failure: operations wait for space or are retried later.
//   - A stalled disk does not block heartbeats. If the stall exceeds a limit, a leader transfers
//     leadership, and the member does not campaign until a probe write completes without stalling.
//   - If the state machine supports snapshots, the log size is bounded. The log is compacted after
//     each snapshot, except for a tail that is retained for slow followers (see [Limits]). A
//     follower that needs compacted entries receives the latest snapshot and remains a normal,
//     lagging follower meanwhile. The transfer is chunked and resumes after a broken connection.
//   - A member starts from the latest intact snapshot that is contiguous with its log. If that
//     snapshot is corrupt, the member falls back to an older one that the log still reaches, and
//     keeps the corrupt file until a newer snapshot exists. A member never starts from a state that
//     its log does not continue.
//
// # Caller responsibilities
//
//   - Callbacks passed to Submit, SubmitRead and Inspect must not block or wait for this node. They
//     may call Submit and other non-blocking methods.
//   - StateMachine.Apply is called by one goroutine at a time, in log order. After a restart, the
//     state machine receives the latest snapshot (Snapshotter.Restore) and the entries after it, or
//     the whole log if no snapshot exists. A [Durable] state machine receives the entries after its
//     own state.
//   - Snapshotter.Snapshot must return immediately, regardless of the size of the state. Use
//     copy-on-write or another immutable view.
//   - Once Start succeeds, the node owns Log, Snapshots and Transport, and closes them.
//   - [Lease] reads require that the members' clock rates differ by less than the drift bound.
//
// # Design
//
// Each goroutine owns its state exclusively. The goroutines communicate through queues, which they
// drain in batches:
//
//	messages, proposals, reads, completions → loop → immediate sends
//	                                           │ └→ appender → Log.Append → deferred sends
//	                                           ├──→ applier  → StateMachine.Apply → results, reads
//	                                           │       └→ snapshotter: view → file → Log.Compact
//	                                           ├──→ fetcher  → Log.Entries
//	                                           └──→ snapshotSender → follower's snapshotReceiver
//
// In each turn, the loop drains its inputs, feeds them to the core and processes one Output. A turn
// never waits for a disk, a peer or a callback. A goroutine that delivers a message, a proposal or
// a write completion can therefore run the turn itself if the loop is idle, which avoids a
// goroutine wakeup. Batches that queue up during a write form the appender's next write, a single
// synced transaction (group commit without a timer). The loop's queues are bounded by [Limits]. The
// later stages are bounded by the core's limits on uncommitted bytes, bytes in flight and the apply
// backlog.
//
// # Snapshots
//
// The applier captures a view between two entries when the [CompactionPolicy] or an operator
// requests a snapshot. The snapshotter saves the view, notifies the core, compacts the log and
// removes obsolete snapshots. It keeps the latest snapshot, and the previous one for as long as the
// log reaches it. [CompactionMode] controls what blocks during the save. With
// [CompactionIncremental], a checkpoint in the state machine's storage replaces the snapshot until
// a follower or a backup needs one (incremental_compaction.go, checkpoint.go).
//
// When a follower needs a snapshot, the core emits a message that the loop intercepts
// (snapshot_send.go). The latest snapshot file is sent as rate-limited Messenger requests,
// separately from heartbeats. The receiver responds to each chunk with the next offset, and
// delivers the message to its core when the file is complete and durable (snapshot_receive.go). If
// the core accepts the snapshot, the log restarts after it, and the applier then restores the state
// machine.
//
// # Membership
//
// The leader makes configuration changes on the loop, one at a time (config_change.go). A node that
// is joining, or whose address, version or metadata differ from its record, announces itself until
// the configuration matches (announce.go). A node that knows no leader looks for other members at
// the addresses in its settings (discovery.go). A member forwards leader-only operations to the
// leader (forward.go).
//
// With a [FailureDetectorFactory], the leader removes failed members (failed_member_removal.go).
// Once per heartbeat period, it checks the members that have responded to it at least once. The
// checks are suspended for 100 heartbeats after an election, and after the leader's own loop has
// run a heartbeat late.
//
// # Source layout
//
//   - Lifecycle: node.go and restore.go start a node, loop.go runs one turn, and stop.go stops the
//     node.
//   - Writes: appender.go writes the log, and then sends the votes and acknowledgements that waited
//     for the write. applier.go runs the state machine.
//   - Leadership: leadership_transfer.go transfers leadership. disk_stall.go starts a transfer when
//     the disk stalls.
//   - Compaction: compaction_policy.go decides when to take a snapshot, snapshot_capture.go and
//     snapshotter.go take and save the snapshot, and log_compaction.go removes the old entries.
//   - Membership: membership.go and forward.go have the public methods. announce.go admits a node,
//     and duplicate_member.go rejects a second node that claims to be an existing member.
//   - Reads and messages: read.go and messages.go.
//   - Reporting: publish_state.go, status.go and events.go.
//
// # References
//
// Ongaro's dissertation, sections 3.10 (leadership transfer), 4.1 and 4.2 (membership), 5.1
// (snapshots), 6.4 (reads) and 10.2 (parallel writes, batching, pipelining). See package failure
// for the φ failure detector.
package node
