// Package policy decides what the service of a leader does, and does none of it: what a leadership begins with, and what it does while
// NATS is well or lost; which calls become the next log entry; which timestamps may be given; when a Tick is due; and what may be said
// about a request that was not taken. For every node it decides when a read is answered, waits or is refused.
// The service and the simulator (internal/test/sim) use the same code.
//
// It is a function of its inputs: instants come in, as the time since the caller's start on its monotonic clock where nothing else
// is said, and nothing here waits, locks or sends. One goroutine at a time uses a value.
package policy
