package coorddtest

import (
	"errors"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"time"
)

// nats.go keeps timers in a global sync.Pool, and the runtime aborts if a timer leaves its synctest
// bubble. One bubble at a time therefore owns that pool.
var timerPool struct {
	sync.Mutex
	bubble  string
	servers int // in that bubble
}

var errParallelBubble = errors.New("a test under testing/synctest cannot be parallel, because nats.go shares timers " +
	"between tests; remove t.Parallel, or remove synctest and move the time with Server.Advance")

var bubbleInStack = regexp.MustCompile(`synctest bubble \d+`)

// currentBubble identifies the caller's bubble, or returns "".
func currentBubble() string {
	stack := make([]byte, 128)
	return string(bubbleInStack.Find(stack[:runtime.Stack(stack, false)]))
}

// acquireTimerPool fails if another bubble owns the pool.
func acquireTimerPool(bubble string) error {
	timerPool.Lock()
	defer timerPool.Unlock()
	if timerPool.servers > 0 && timerPool.bubble != bubble {
		return errParallelBubble
	}
	if bubble != "" {
		timerPool.bubble = bubble
		timerPool.servers++
		emptyPools()
	}
	return nil
}

func releaseTimerPool() {
	time.Sleep(realTimeout) // a bubble must not end before the sleeping goroutines of NATS
	emptyPools()
	timerPool.Lock()
	defer timerPool.Unlock()
	timerPool.servers--
}

// emptyPools empties every sync.Pool, whose items survive one garbage collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// rejectParallel fails a parallel test even if no other server happens to run.
func rejectParallel(t testing.TB) {
	defer func() {
		if recover() != nil {
			t.Fatalf("coorddtest: %v", errParallelBubble)
		}
	}()
	t.Setenv("COORDDTEST_SYNCTEST", "1") // panics in a parallel test
}
