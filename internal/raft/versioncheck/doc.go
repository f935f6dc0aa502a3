// Package versioncheck decides which command versions a leader may propose, and which nodes it may
// admit. Together, the rules ensure that every admitted member can read the log and the snapshot.
//
// The package is pure: pkg/raft/node, the service and the simulator run the same code.
package versioncheck
