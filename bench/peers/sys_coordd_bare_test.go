package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestHTTPReleasesTheKeyOnlyAfterASingleAttempt(t *testing.T) {
	var drop atomic.Bool
	requests := make(chan http.Header, 3)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.Header
		if drop.Swap(false) {
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, `{"token":"t","fence":"1"}`)
	}))
	defer server.Close()
	w := bareHTTP{base: server.URL, http: server.Client()}
	pair := func() {
		t.Helper()
		_, release, err := w.acquire(t.Context(), "x")
		if err != nil {
			t.Fatalf("acquire: %v", err)
		}
		if err := release(t.Context()); err != nil {
			t.Fatalf("release: %v", err)
		}
	}

	pair()
	first := (<-requests).Get("Idempotency-Key")
	if got := (<-requests).Get("Idempotency-Release"); first == "" || got != first {
		t.Errorf("after one attempt with the key %q, the release sent %q, want the same nonempty key", first, got)
	}

	drop.Store(true)
	pair()
	second := (<-requests).Get("Idempotency-Key")
	if retry := (<-requests).Get("Idempotency-Key"); second == first || retry != second {
		t.Errorf("the next acquire sent the keys %q and %q, want one key other than %q", second, retry, first)
	}
	if got := (<-requests).Get("Idempotency-Release"); got != "" {
		t.Errorf("after two attempts, the release sent the key %q, want none", got)
	}
}
