package daemon

import (
	"runtime"
	"sync/atomic"
	"testing"
)

// The test counts the handshakes that start between two turns of another goroutine, such as Raft's.
func TestBurstOfHandshakesLeavesTurnsForOthers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	burst := int64(250 * cap(handshakeTurns))
	var started atomic.Int64
	begin := make(chan struct{})
	for range burst {
		go func() {
			<-begin
			paceHandshake()
			started.Add(1)
		}()
	}
	close(begin)
	var most int64
	for seen := int64(0); seen < burst; {
		runtime.Gosched()
		now := started.Load()
		most = max(most, now-seen)
		seen = now
	}
	if most > burst/4 {
		t.Errorf("%d of %d handshakes started in one round, want at most %d", most, burst, burst/4)
	}
}
