// Package daemon starts and stops a node, and provides its health checks, metrics and reload.
// The settings are in internal/config, and offline commands in internal/datadir.
//
// A node starts from the disk outwards (log, HTTP probes, NATS, Raft, service, HTTP API), so that
// clients never reach a partly started node. It transfers leadership first when it stops, then
// closes the components that serve clients before the log.
//
// [Daemon.Run] returns nil after an orderly stop. If any component fails, Run stops the others and
// returns the cause. The caller must cancel the context on a signal, and run only one Daemon per
// data directory.
//
// The routes of the embedded NATS server follow the cluster membership unless --nats-routes is set.
package daemon
