package machine

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
)

// heapOf returns the machine that build returns, and the heap memory that it retains.
func heapOf(build func() *Machine) (m *Machine, bytes int) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	m = build()
	runtime.GC()
	runtime.ReadMemStats(&after)
	return m, int(after.HeapAlloc) - int(before.HeapAlloc)
}

// holding returns a machine whose sessions have acquired n locks with random names, in turn.
func holding(t tb, n int) *Machine {
	r := big(t, 0)
	peers := make([]*peer, n/2000)
	for i := range peers {
		peers[i] = r.newcomer(fmt.Sprintf("orders[%d]@orders-7c9f8d6b5-x2x4z", i))
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		c := acquireCommand(fmt.Sprintf("orders/%016x", rnd.Uint64()), 0)
		r.want(r.quiet(peers[i%len(peers)].fill(c)).Replies[0], OK)
	}
	return r.m
}

// The test is not parallel, because it measures the heap of the process.
func TestLockMemoryIsBounded(t *testing.T) {
	const n, most = 20_000, 340
	m, bytes := heapOf(func() *Machine { return holding(t, n) })
	t.Logf("%d bytes per lock after acquiring", bytes/n)
	if bytes/n > most {
		t.Errorf("acquiring %d locks retains %d bytes per lock, want at most %d", n, bytes/n, most)
	}
	data := save(t, m.Live())
	restored, bytes := heapOf(func() *Machine { return restore(t, data) })
	t.Logf("%d bytes per lock after restoring", bytes/n)
	if bytes/n > most {
		t.Errorf("restoring %d locks retains %d bytes per lock, want at most %d", n, bytes/n, most)
	}
	runtime.KeepAlive(data)
	if got, want := restored.Live().Hash(), m.Live().Hash(); got != want {
		t.Errorf("Hash of the restored machine returned %x, want %x", got, want)
	}
}

// BenchmarkApplyLockUnlockNewNames never reuses a name, so each lock needs a new timeline.
func BenchmarkApplyLockUnlockNewNames(b *testing.B) {
	bm := newBench(b, 200_000)
	rnd := rand.New(rand.NewPCG(1, 2))
	b.ReportAllocs()
	for b.Loop() {
		bm.lockUnlock(fmt.Sprintf("locks/%07d/%x", rnd.IntN(200_000), rnd.Uint32()))
	}
}
