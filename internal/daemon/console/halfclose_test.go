package console

import (
	"context"
	"net/http/httptest"
	"testing"
)

// net/http cancels the context of a request whose connection is half-closed.
func TestReadinessOutlivesRequestContext(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	testHandler(Check{"read", context.Context.Err}).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/readyz", nil))
	if w.Code != 200 {
		t.Errorf("/readyz: %d %s", w.Code, w.Body)
	}
}
