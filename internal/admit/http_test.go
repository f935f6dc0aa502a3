package admit

import (
	"runtime"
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
