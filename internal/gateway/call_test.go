package gateway

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/test/testenv"
)

// heldResponse calls hold before it writes the status.
type heldResponse struct {
	*httptest.ResponseRecorder
	hold func()
}

func (w heldResponse) WriteHeader(status int) {
	w.hold()
	w.ResponseRecorder.WriteHeader(status)
}

func TestPendingRejectionsKeepNodeBusy(t *testing.T) {
	t.Parallel()
	const callers = 200
	g := newTenantRig(t, Config{ReadAccess: ownNamespace, AdmitConnection: func(*http.Request, string) bool { return false }}).g
	isBusy := func() bool {
		arrival := g.limits.Enter(t.Context(), "b", admit.Normal)
		defer g.limits.Leave()
		defer arrival.Release()
		return arrival.Held()
	}
	var requests sync.WaitGroup
	var held atomic.Int64
	resume := make(chan struct{})
	finish := sync.OnceFunc(func() {
		close(resume)
		requests.Wait()
	})
	defer finish()
	for range callers {
		requests.Go(func() {
			w := heldResponse{httptest.NewRecorder(), func() {
				held.Add(1)
				<-resume
			}}
			r := httptest.NewRequest("GET", Base+"/locks/x?namespace=a", nil)
			r.SetBasicAuth("a", "right")
			g.ServeHTTP(w, r)
			if w.Code != http.StatusTooManyRequests {
				t.Errorf("GET returned %d with %s, want %d", w.Code, w.Body, http.StatusTooManyRequests)
			}
		})
	}
	testenv.Eventually(t, "all rejections to be pending", func() bool { return held.Load() == callers })
	if !isBusy() {
		t.Errorf("the node is idle with %d pending rejections, want it to pace new requests", callers)
	}
	finish()
	if isBusy() {
		t.Error("the node is busy after all responses, want it to be idle")
	}
}
