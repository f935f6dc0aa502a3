// Package bootstrap decides whether a node with an empty log, static members and join addresses
// may create a cluster, and whether the only member of a cluster must yield to another cluster. The
// package is pure, so the node and the simulator run the same bootstrap decision.
//
// The Raft core checks that all static members have empty logs. That is not enough once the cluster
// has grown: all static members may have lost their data while later members still run.
package bootstrap
