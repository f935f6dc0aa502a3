package coorddtest

import (
	"runtime"
	"testing"
	"time"
)

// inBubble reports whether the caller runs under testing/synctest, whose clock has no monotonic
// reading.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0)
}

// emptyTimerPool empties the global sync.Pool in which nats.go keeps timers, because the runtime
// aborts if a timer leaves its bubble. A pooled item survives one garbage collection.
func emptyTimerPool() {
	runtime.GC()
	runtime.GC()
}

// rejectParallel fails a parallel test, because the other tests would share that pool.
func rejectParallel(t testing.TB) {
	defer func() {
		if recover() != nil {
			t.Fatal("coorddtest: a test under testing/synctest cannot be parallel, because nats.go shares timers " +
				"between tests; remove t.Parallel, or remove synctest and move the time with Server.Advance")
		}
	}()
	t.Setenv("COORDDTEST_SYNCTEST", "1") // panics in a parallel test
}
