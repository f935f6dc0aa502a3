// Package backlog has the rules of package admit that the simulator also runs: how much work may be
// in progress, when a request has waited too long, and when a leader stops opening sessions.
//
// The package is pure. Times are durations since the caller started, and values are not safe for
// concurrent use.
package backlog
