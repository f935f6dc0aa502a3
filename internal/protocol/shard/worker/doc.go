// Package worker makes all decisions of a shard group's worker, as a deterministic function of its
// inputs. The Go client and the simulator both drive this code.
//
// Locks alone prevent two owners, so workers may briefly disagree on the assignment. The rules in
// this package only keep the shards running.
package worker
