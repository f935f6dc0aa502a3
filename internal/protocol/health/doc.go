// Package health decides what is wrong with a member, how many failures a cluster tolerates, and
// whether a member can stop or leave. The commands, the leader, the metrics and the console all use
// its results, and have no rules of their own.
//
// The package is pure: its only input is the status that the nodes report. A member without a status
// never counts as healthy. The Raft library has separate rules, because it knows nothing of NATS.
package health
