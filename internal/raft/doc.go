// Package raft groups the parts of the Raft library (pkg/raft and pkg/transport) that coordd also
// uses directly, but that are not public API. Like the library, they know nothing of NATS or locks.
package raft
