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
package datadir
