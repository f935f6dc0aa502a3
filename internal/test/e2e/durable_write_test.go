//go:build e2e || net

package e2e

// durableWriteCalls are the system calls that a slow disk delays: one for each durable write. The
// WAL and the hard-state file follow a pwrite64 with fdatasync, so a delay of both calls would make
// the disk twice as slow as requested.
var durableWriteCalls = []string{"pwrite64", "fsync", "msync"}
