package usage

import (
	"math"
	"testing"
)

func TestConnectionLimitFollowsTheMemoryInUse(t *testing.T) {
	const mib = 1 << 20
	c := Connections{Memory: 256 * mib, Each: 128 << 10}
	if got := c.Limit(0); got != 1024 {
		t.Errorf("Limit without connections = %d, want 1024", got)
	}
	for _, step := range []struct {
		name        string
		open        int
		cycle, live uint64
		want        int
	}{
		{"cheap connections", 1000, 1, 28 * mib, 1595},
		{"no new measurement", 1500, 1, 28 * mib, 1595},
		{"the state has grown", 1500, 2, 150 * mib, 1500},
		{"connections have closed", 600, 3, 150 * mib, 1024},
	} {
		if got := c.limitAt(step.open, step.cycle, step.live); got != step.want {
			t.Errorf("%s: the limit is %d, want %d", step.name, got, step.want)
		}
	}
	if got := new(Connections).Limit(1 << 20); got != math.MaxInt {
		t.Errorf("Limit without a memory limit = %d, want none", got)
	}
}
