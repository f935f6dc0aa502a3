package admit

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyNodePacesOnlyItsCause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := NewHTTP(0, 0, nil)
		turns := h.paced.Lease("flood")
		turns.Resize(runtime.GOMAXPROCS(0))
		waits := func(tenant string, p Priority) bool {
			began := time.Now()
			h.Enter(t.Context(), tenant, p)
			return time.Since(began) > 0
		}
		for i := range busyRequests + FewRequests {
			if waits("flood", Normal) {
				t.Fatalf("Enter paced request %d, want %d requests without a wait", i, busyRequests+FewRequests)
			}
		}
		if flood, renewal, other := waits("flood", Normal), waits("flood", Renewal), waits("other", Normal); !flood || renewal || other {
			t.Errorf("Enter paced the flood: %t, its renewal: %t, another tenant: %t; want only the flood", flood, renewal, other)
		}
	})
}

// The test is not parallel, because it sets GOMAXPROCS.
func TestBodyTurnYields(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	h := NewHTTP(0, 0, nil)
	var ran atomic.Bool
	go ran.Store(true)
	for range 100 {
		turn, _ := h.BodyTurn(t.Context(), "flood", time.Second)
		turn.Release()
	}
	if !ran.Load() {
		t.Error("no other goroutine ran during 100 turns, want one")
	}
}
