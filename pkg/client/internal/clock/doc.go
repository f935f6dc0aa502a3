// Package clock provides the time source of pkg/client: a monotonic clock, a wall clock and timers.
// pkg/client never reads the time or sleeps through package time, so tests can control time.
//
// pkg/client/coorddtest injects a virtual clock through the option that pkg/client registers here:
//
//	opt := clock.Option(virtual).(client.Option)
//	c, err := client.Connect(ctx, url, opt)
//
// Clients can share a clock, but a client needs its own to be paused independently. Freezing a
// clock and then letting it catch up simulates a paused process: its timers fire late. Advancing
// only Wall simulates a suspended machine.
//
// A Clock does not control callers' context deadlines, the timeouts in nats.go, or the backoff
// after failed refills in pkg/idgen/alloc.
package clock
