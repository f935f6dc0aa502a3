// Package explorer runs the real Raft core under untimed schedules: at any step, any timer may
// fire, and any message, write or apply may complete. The simulator's realistic delays make most of
// these orders too rare to meet.
//
// A seed determines the cluster, the weights of the actions and the schedule. A run has three
// phases:
//
//  1. Random actions and faults (actions.go, operator.go, damage.go).
//  2. No faults. The cluster must become healthy (liveness.go), unless a safety rule forbids that
//     (required_stall.go).
//  3. One drill, which disturbs the healthy cluster and expects a documented result (drills.go).
//
// The files check_*.go validate every output in all phases. They use only the core's public
// interface, and compare it with what the disks stored and the members sent. Rule numbers refer to
// docs/internals/raft.md.
package explorer
