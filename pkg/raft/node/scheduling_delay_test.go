package node

import (
	"testing"
	"time"
)

func TestTimeoutStretchFollowsRecentDelays(t *testing.T) {
	t.Parallel()
	const ms, timeout = time.Millisecond, 100 * time.Millisecond
	var s timeoutStretch
	for _, step := range []struct {
		now, delay time.Duration
		factor     int
		changed    bool
	}{
		{0, 24 * ms, 1, false},
		{time.Second, 60 * ms, 3, true},
		{2 * time.Second, 0, 3, false},
		{3 * time.Second, time.Hour, maxStretch, true},
		{4 * time.Second, time.Second, maxStretch, false},
		{3*time.Second + delayWindow, 0, maxStretch, false},
		{4*time.Second + delayWindow, 30 * ms, 2, true},
		{4*time.Second + 2*delayWindow, 0, 1, true},
	} {
		if changed := s.observe(step.now, step.delay, timeout); changed != step.changed || s.factor != step.factor {
			t.Fatalf("%+v: got factor %d, changed %v", step, s.factor, changed)
		}
	}
}
