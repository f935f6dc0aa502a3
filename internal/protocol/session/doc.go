// Package session tracks a client session's locks and pending requests, based on replies, events
// and the current time. The package is pure. The Go client (pkg/client) drives it with a real
// connection, timers and contexts, and the simulator (internal/test/sim) drives it in virtual time.
//
// docs/internals/connection.md gives the timing rules and their files.
package session
