package machine

import (
	"fmt"
	"testing"
)

func TestTimelineEvictedIndexBoundsEvictions(t *testing.T) {
	t.Parallel()
	r := big(t, 0)
	p := r.newcomer("p")
	use := func(from, n int) (released uint64) {
		var cs []Command
		for i := range n {
			cs = append(cs, p.fill(acquireCommand(fmt.Sprint(from+i), 0)))
		}
		for i, got := range r.quiet(cs...).Replies {
			cs[i] = p.fill(releaseCommand(fmt.Sprint(from+i), got.Lock.Fence))
		}
		r.quiet(cs...)
		return r.m.Live().Index()
	}
	restored := func() uint64 {
		m := restore(t, save(t, r.m.Live()))
		m.EstimateEvictions()
		return m.Live().EvictedIndex()
	}
	const step = 512
	first, second := use(-1, 1), use(0, step)
	if live, estimate := r.m.Live().EvictedIndex(), restored(); live != 0 || estimate != 0 {
		t.Errorf("before any eviction: %d, and %d after a snapshot", live, estimate)
	}
	for from := step; from < MaxFreeTimelines; from += step {
		use(from, step)
	}
	if live, estimate := r.m.View().EvictedIndex(), restored(); live != first || estimate != second {
		t.Errorf("after one eviction: %d, and %d after a snapshot; want %d and %d", live, estimate, first, second)
	}
}
