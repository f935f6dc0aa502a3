package node

import (
	"testing"
	"time"
)

func TestDelayedClockReadingKeepsLease(t *testing.T) {
	t.Parallel()
	var errors []time.Duration // of the next readings of the wall clock
	c := &clock{origin: time.Now()}
	c.wall = func() time.Time {
		if len(errors) == 0 {
			return time.Now()
		}
		wrong := time.Now().Add(errors[0])
		errors = errors[1:]
		return wrong
	}
	// The test itself can be descheduled.
	for range 100 {
		c.wallOffset.Store(c.currentWallOffset())
		c.setLease(time.Hour, true)
		errors = []time.Duration{time.Second, time.Second}
		if c.leased() {
			t.Fatal("leased = true after a suspend, want false")
		}
		errors = []time.Duration{-time.Second}
		if c.leased() {
			return
		}
	}
	t.Error("leased = false after one delayed reading, want true")
}
