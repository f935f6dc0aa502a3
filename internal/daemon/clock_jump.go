package daemon

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	clockCheckInterval = time.Second
	// clockJump is the tolerated divergence of wall and monotonic time between two checks.
	clockJump = time.Second
)

// watchClock reports jumps of the wall clock relative to the monotonic clock, caused by a suspend
// or a clock step. The leader lease, the timestamps in IDs and the leases of local clients also
// depend on the wall clock.
func watchClock(jumped func(), log hclog.Logger) (stop func()) {
	last, lastWall := time.Now(), wallClock().Round(0)
	return inBackground(func(ctx context.Context) {
		every(ctx, clockCheckInterval, func() bool {
			now, wall := time.Now(), wallClock().Round(0)
			if skew := wall.Sub(lastWall) - now.Sub(last); skew > clockJump || skew < -clockJump {
				jumped()
				log.Warn("wall clock jumped", "by", skew)
			}
			last, lastWall = now, wall
			return true
		})
	})
}
