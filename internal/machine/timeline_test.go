package machine

import (
	"fmt"
	"maps"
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

// useLocks acquires and releases n locks, whose names are the numbers starting at from.
func (p *peer) useLocks(from, n int) {
	for i := from; i < from+n; i++ {
		grant := p.r.send(p.fill(acquireCommand(fmt.Sprint(i), 0)))
		p.r.send(p.fill(releaseCommand(fmt.Sprint(i), grant.Lock.Fence)))
	}
}

func TestTimelinesWithinShareOutlastFlood(t *testing.T) {
	t.Parallel()
	r, quiet := newFinishedRig(t)
	first := r.openIn("first", "flooder")
	second := r.openIn("second", "flooder")
	const share = MaxFreeTimelines / 3
	quiet.useLocks(0, 100)
	first.useLocks(0, MaxFreeTimelines)
	saved := save(t, r.m.Live())
	index := r.index
	seq := second.seq

	var hashes [][32]byte
	for _, m := range []*Machine{r.m, restore(t, saved)} {
		r.m = m
		r.index = index
		second.seq = seq
		second.useLocks(0, MaxFreeTimelines)
		r.verify()
		hashes = append(hashes, replicaHash(m))
		kept := map[string]int{}
		m.timelines.all.Scan(func(key string, _ timelineRef) bool {
			kept[keyNamespace(key)]++
			return true
		})
		want := map[string]int{"ns": 100, "first": share, "second": MaxFreeTimelines - share - 100}
		if !maps.Equal(kept, want) {
			t.Errorf("the namespaces keep %v timelines, want %v", kept, want)
		}
		r.fence = 0
	}
	if hashes[0] != hashes[1] {
		t.Error("a restored replica evicted other timelines, want the same state")
	}
	restored := restore(t, save(t, r.m.Live()))
	restored.EstimateEvictions()
	if got, evicted := restored.Live().EvictedIndex(), r.m.Live().EvictedIndex(); got < evicted {
		t.Errorf("EvictedIndex returned %d after a restore, want at least %d", got, evicted)
	}
}
