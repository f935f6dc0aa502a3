// Package memberfiles distinguishes a new data directory from one that has lost its hard-state file,
// and measures its free space.
package memberfiles
