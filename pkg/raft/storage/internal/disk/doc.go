// Package disk provides file system operations that logs and snapshots need and that package os
// lacks. Its durability guarantees are those of the underlying file system.
package disk
