package coorddtest

import (
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// A response may arrive before the requesting goroutine has armed its timer. If time advanced
// meanwhile, the timeout would start too late.
func TestClockWaitsForTimeoutToBeSet(t *testing.T) {
	t.Parallel()
	line := newTimeline()
	k := line.clock()
	timer := k.NewTimer(clock.Never)
	asked := messages{arrived: 1, open: 1}
	k.Notify(clock.Sent)
	if why := line.pendingWork(k, asked); why == "" {
		t.Error("the client is idle before its timer is armed")
	}
	timer.Reset(time.Second)
	if why := line.pendingWork(k, asked); why != "" {
		t.Errorf("with the timer armed: %s", why)
	}
}

// After a timeout, the caller hands its request to another goroutine and sets its own timer. If
// time advanced to that timer, the request would never be retried.
func TestClockWaitsForRetry(t *testing.T) {
	t.Parallel()
	line := newTimeline()
	k := line.clock()
	request := k.NewTimer(clock.Never)
	asked := messages{arrived: 1, open: 1}
	request.Reset(time.Second)
	line.moveTo(time.Second)
	<-request.C()
	k.NewTimer(time.Minute)
	if why := line.pendingWork(k, asked); why == "" {
		t.Error("the client is idle before the request is retried")
	}
	request.Reset(time.Second)
	if why := line.pendingWork(k, asked); why != "" {
		t.Errorf("after the retry: %s", why)
	}
}

// A goroutine can stall between setting the timer of its request and receiving from it. Time must
// wait for it however long that takes, or the retry is skipped.
func TestClockWaitsForStalledRequest(t *testing.T) {
	t.Parallel()
	line := newTimeline()
	k := line.clock()
	k.NewTimer(clock.Never).Reset(time.Second)
	line.moveTo(time.Second)
	for range 2 * unobservedPolls {
		line.poll()
	}
	if why := line.pendingWork(k, messages{arrived: 1, open: 1}); why == "" {
		t.Error("time may advance before the request is retried")
	}
}
