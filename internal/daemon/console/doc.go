// Package console serves a node's health checks, metrics and web console.
//
//   - /livez reports whether the process is working. It never depends on a quorum, leader, disk or
//     NATS, because nodes must not be restarted merely for lacking a leader (Kubernetes issue
//     96886, etcd issue 13340).
//   - /readyz runs named checks and returns 503 if any fails. ?verbose lists the checks, and the
//     repeatable ?exclude=NAME skips one. The format follows the Kubernetes API server.
//   - Every response has a strict content security policy and is never cached. The console loads
//     nothing from other hosts, and calls the API like any other client.
//
// Checks must respect their context, which expires after one second for readiness and ten for
// liveness.
package console
