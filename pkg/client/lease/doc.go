// Package lease computes how long a client may rely on its session, from the responses to its
// requests and readings of its monotonic and wall clocks. The package is pure, so the client and
// the simulator (internal/test/sim) share it.
package lease
