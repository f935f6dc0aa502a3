// Package datadir works on snapshot files and on the data directory of a stopped node.
//
// [Restore] creates the first member of a new cluster from a snapshot file, and [Recover] creates
// it from a surviving member's directory. Neither deletes existing data. If either is interrupted,
// [CheckFinished] prevents a node from starting on the result. [Inspect] reads a whole snapshot and
// verifies that it can be restored; [Verify] checks its integrity with bounded memory.
//
// Restore and Recover use [node.Recovery], and also renew the state and swap the directories.
//
// Before recovering a directory, or advising on a damaged one, the package probes the other
// members: a cluster that still has a quorum needs no recovery.
//
// # Files in the data directory
//
// The files belong together: none may be edited, deleted or restored individually.
//
//   - badger/ is the Raft log.
//   - journal is the 16 MiB write-ahead log (decision 0010). Recovery replays it into Badger.
//   - sidecar has the term, the vote and the last durable log position, by which a node detects
//     lost entries.
//   - snapshots/ has the snapshots of the state machine.
//   - before-repair/ is a copy of a damaged log, which the node deletes once it has recovered the
//     missing entries.
//   - ballast is reserved space, which the node frees to start on a full disk.
package datadir
