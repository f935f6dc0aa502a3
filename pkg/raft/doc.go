// Package raft implements the Raft consensus algorithm as a pure state machine. A [Core] represents
// one member. It has no goroutines, clocks, I/O, logging or built-in randomness. The caller passes
// in each input through a method call, along with the current monotonic time, and [Core.Output]
// returns the resulting work. The daemon, the tests and the simulator all run the same core.
//
// # Guarantees
//
// The following properties hold under arbitrary message loss, duplication, delay and reordering,
// and under crashes, provided that storage retains every write reported with AppendDone:
//
//   - Each term has at most one leader.
//   - If one member applies an entry, every member applies the same entry at that index.
//   - A read index covers every entry that was committed on any member before the read was
//     requested.
//   - While Lease is valid no other member is leader, provided that clock rates differ by less than
//     the drift bound.
//
// The cluster has a leader as long as a majority of voters are running, connected and able to write
// to disk without stalling.
//
// No message can cause a panic. The core does panic, with a description, as soon as an internal
// invariant is violated. That indicates a bug in this package or storage that broke its contract.
//
// # Caller responsibilities
//
//   - Call a Core from one goroutine at a time. now must never decrease, and must be read after the
//     input is dequeued.
//   - After one or more inputs, call Output and process all of its fields.
//   - Send the messages in Send immediately, without waiting for any write.
//   - Persist Append batches in Seq order; several batches may share a transaction. Then send
//     ThenSend and call AppendDone with the batch's Seq, LastTerm and Last. If MustWrite is false
//     the batch changes nothing on disk, but its ThenSend must still wait for earlier batches. If
//     Append.Snapshot is set, discard the whole log and restart it after the snapshot.
//   - If Restore is set, replace the state machine's state with that snapshot, after any entries
//     from earlier outputs and before Apply.
//   - Apply the entries in Apply in order. Report progress with ApplyDone, including the index of a
//     restored snapshot.
//   - Respond to every request in Fetch by calling Fetched, with no entries if the read failed.
//   - Call Tick no later than NextTick.
//   - Optionally, call SetConnected when a peer's connection opens or closes, for faster failover.
//   - A MsgSnapshot in Send requests a transfer of the latest snapshot to a peer. Transfer the
//     data, and deliver the message to the peer's core once the snapshot is complete and durable
//     there. Report success or failure to the sender's core with SnapshotDone. Report local
//     snapshots with SetSnapshot and log compaction with Compacted.
//   - Maintain connections to the members in Contacts, which changes whenever SoftState.Contacts
//     changes. Members stay in Contacts for a while after leaving the configuration, so that a
//     removed member, including a leader that removes itself, can be notified.
//   - All messages in Output are addressed to other members. The transport must set
//     Message.Incarnation on receipt.
//   - Do not modify the returned entries or any data passed to the core. Both are shared.
//   - Treat a failed write as fatal: discard the core and exit the process.
//   - If Step raises Stats.CommitConflicts, the cluster has two histories. Discard the core, keep its
//     storage, and do not restart the member.
//
// # Source layout
//
//   - State and dispatch: core.go holds the state. step.go validates a message and selects the
//     handler by role and type. output.go returns the work for the caller.
//   - Elections: election.go and vote.go elect a leader, and split_vote.go shortens a split
//     vote. leadership_transfer.go transfers leadership.
//   - Replication: propose.go, replicate.go and commit.go run on the leader, and follower.go on a
//     follower. durable.go delays a message until the write that it depends on is durable.
//     commit_stall.go replaces a leader whose entries do not commit.
//   - Reads: heartbeat.go, read.go and lease.go confirm leadership.
//   - Log: log.go holds the entries, membership.go the configurations, and cluster_time.go the
//     cluster time. snapshot.go replaces the log with a snapshot.
//   - Membership: config_change.go builds the next configuration. learner_catchup.go promotes
//     learners and makes the leader's other automatic changes.
//   - Data loss: bootstrap.go and log_recovery.go restrict voting by a member that may have lost
//     data. history.go detects a leader that lacks committed entries.
//
// # References
//
// Ongaro, "Consensus: Bridging Theory and Practice" (2014), chapters 3, 4, 6, 9 and 10, and
// Ongaro's correction to single-server membership changes (raft-dev, 2015). Numbered rules in
// comments refer to docs/internals/raft.md; public implementations have violated most rules.
// This package differs from the dissertation as follows:
//
//   - Pre-vote and leader stickiness are always enabled. A voter that rejects a candidate because
//     it is in contact with a leader does not adopt the candidate's term.
//   - Heartbeats are separate from appends. A heartbeat carries the receiver's match index and
//     commits at most up to that index. Its response acknowledges the round, but no log entries.
//   - A voter persists the longest promise (sticky window) that it has made and honors it after a
//     restart.
//   - A candidate sends vote requests only after its term, its self-vote and the log entries that
//     the request refers to are durable.
//   - If a peer loses entries that it had acknowledged, the leader lowers the match index to the
//     new end of the peer's log.
//   - A new member starts as a learner. The pending promotion is stored in the configuration, so
//     any leader can continue the catch-up. A leader that has removed itself tells the most
//     up-to-date follower to campaign.
//   - The caller transfers snapshots out of band. The core sees a received snapshot as a single
//     message.
package raft
