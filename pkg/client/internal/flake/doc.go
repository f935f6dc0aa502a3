// Package flake generates Snowflake IDs, made of a timestamp, a worker and a step, from
// consecutively leased time windows.
//
// Each ID of a window is issued at most once, and a previously leased window is never mistaken for
// a new one. The IDs of a source increase, even across windows and workers. Neither guarantee
// depends on a clock, which only selects a millisecond within the window. An ID's timestamp is the
// later of the previous ID's timestamp and the window's start plus the cluster time elapsed since.
// The step starts at a random value and never restarts. When it wraps, IDs spill into the next
// millisecond.
//
// The Lessor must grant each window to only one source.
package flake
