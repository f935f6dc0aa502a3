package policy

import (
	"testing"
	"time"
)

func TestTickIsDueAfterIdlePeriod(t *testing.T) {
	t.Parallel()
	const last, idle = int64(time.Hour), int64(IdleTick)
	for deadline, want := range map[int64]int64{NoDue: last + idle, last + 2*idle: last + idle, last + 1: last + 1} {
		if got := TickDue(deadline, last); got != want {
			t.Errorf("TickDue(%d, %d) = %d, want %d", deadline, last, got, want)
		}
	}
}

func TestPartingTickIsProposedOnlyWhenIdleAndServing(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		idle          time.Duration
		serving, want bool
	}{
		{time.Second, true, true},
		{time.Second, false, false},
		{time.Millisecond, true, false},
	} {
		if got := NeedsFinalTick(5, 5+int64(c.idle), c.serving); got != c.want {
			t.Errorf("NeedsFinalTick after %v with serving %v = %v, want %v", c.idle, c.serving, got, c.want)
		}
	}
}
