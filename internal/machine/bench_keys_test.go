package machine

import (
	"fmt"
	"runtime"
	"testing"
	"time"
)

// BenchmarkKeyedLock acquires and releases 10,000 keyed locks per second of cluster time, and reports
// the heap that each key retains. Use -benchtime=400000x, which stays below the quota.
func BenchmarkKeyedLock(b *testing.B) {
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for _, forget := range []bool{false, true} {
		b.Run(fmt.Sprint("forget=", forget), func(b *testing.B) {
			r := newRig(b)
			before := heap()
			for i := 0; b.Loop(); i++ {
				owner := fmt.Sprint("owner ", i)
				take := remembered("x", owner, time.Minute, 2*time.Minute)
				take.Body.(*Take).Sealed = make([]byte, 44) // as a gateway seals it
				holder := r.taker(owner, r.want(r.pass(100 * time.Microsecond).quiet(take).Replies[0], OK))
				release := Command{Kind: KindSessionClose}
				if forget {
					release = forgetCommand(nonceOf(take))
				}
				r.quiet(holder.fill(release))
			}
			b.ReportMetric((heap()-before)/float64(r.m.takes.Len()+r.m.spentIDs.Len()), "heap-B/key")
			runtime.KeepAlive(r)
		})
	}
}
