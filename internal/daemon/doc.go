// Package daemon starts and stops a node, and provides its health checks, metrics and reload. The
// settings are in internal/daemon/config, and offline commands in internal/daemon/datadir.
//
// A node starts its components in dependency order (log, HTTP probes, NATS, Raft, service, HTTP
// API), so that clients never reach a partly started node. On shutdown it transfers leadership,
// then closes the client-facing components, then the log.
//
// [Daemon.Start], [Daemon.Wait] and [Daemon.Stop] are the life cycle of every node. pkg/server
// calls them for an embedded node. `coordd serve` calls them through [Daemon.Run], which adds
// everything that affects the whole process. Only one Daemon can use a data directory.
//
// The routes of the embedded NATS server follow the cluster membership unless --nats-routes is set.
package daemon
