// Package coarseclock caches the time, refreshing it every millisecond. Reading the system clock
// costs ten times as much as the rest of generating an ID. When IDs are generated infrequently, the
// caller reads the clock directly and no goroutine runs.
package coarseclock
