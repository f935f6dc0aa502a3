package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestWaitsEndWhenNodeStops(t *testing.T) {
	t.Parallel()
	withWaits(t, 20, func(r *nodetest.Node) {
		for _, path := range pagesDuringWaits {
			r.ExpectPage(path, 200)
		}
	})
}

// pagesDuringWaits must stay available however many requests wait.
var pagesDuringWaits = []string{"/livez", "/readyz", "/metrics", "/api/v1/locks/busy", "/api/v1/stale/locks"}

// withWaits calls during while requests wait for a lock on one node. It then requires that a
// release grants one of them, and that stopping the node fails the others: with 503, or with 504 if
// the leader is slow to confirm the cancellation.
func withWaits(t *testing.T, waits int, during func(*nodetest.Node)) {
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	if most := r.MaxLongRequests(); most < waits {
		t.Fatalf("the file descriptor limit allows only %d waits", most)
	}
	token := acquire(t, r, "/locks/busy?ttl=1h")
	ended := make(chan int, waits)
	var waiting atomic.Bool
	wait := func() {
		for t.Context().Err() == nil {
			a, err := r.As().Try(t.Context(), "POST /locks/busy?wait=1h&ttl=1h", "")
			// An overloaded node returns BUSY or TIMEOUT, or closes a connection that it could not
			// read in time.
			if !waiting.Load() && (err != nil || a.Status >= 429) {
				continue
			}
			if err != nil && t.Context().Err() == nil {
				t.Error(err)
			}
			ended <- a.Status
			return
		}
	}
	const batch = 200 // larger bursts of new connections starve each other
	for started := 0; started < waits; {
		for end := min(started+batch, waits); started < end; started++ {
			go wait()
		}
		testenv.Eventually(t, fmt.Sprint(started, " requests to wait"), func() bool {
			lock, _ := r.Do("GET /locks/busy").Fields["lock"].(map[string]any)
			return lock["waiting"] == fmt.Sprint(started)
		})
	}
	waiting.Store(true)
	during(r)
	r.Do("DELETE /locks/busy", tokenHeader, token).Want(t, "release", 200, "")
	if status := <-ended; status != 200 {
		t.Errorf("the next one: %d", status)
	}
	r.Stop()
	for range waits - 1 {
		if status := <-ended; !nodetest.Unavailable(status) {
			t.Fatalf("a wait at a node that stops: %d", status)
		}
	}
}

// Timeouts in the metrics indicate a slow cluster.
func TestMetricsDoNotCountDisconnectAsTimeout(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	acquire(t, r, "/locks/left?ttl=1h")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// Returns when ctx is canceled.
	go func() { _, _ = r.As().Try(ctx, "POST /locks/left?wait=1h&ttl=1h", "") }()
	waitQueued(r, "left", 1)
	cancel()
	testenv.Eventually(t, "the request to be counted", func() bool {
		_, body := r.Get("/metrics")
		return strings.Contains(body, `coordd_http_requests_total{code="CANCELED",op="POST /api/v1/locks/{name}"} 1`)
	})
}

// The rejection is delayed by a second, and other requests continue.
func TestWaitsBeyondLimitAreRejected(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	const most = 3
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, MaxLong: most, Timeout: nodetest.RequestTimeout})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	token := acquire(t, r, "/locks/few?ttl=1h")
	ask := func(ctx context.Context, method, path string) int {
		req, err := http.NewRequestWithContext(ctx, method, server.URL+gateway.Base+path, http.NoBody)
		if err != nil {
			t.Error(err)
			return 0
		}
		resp, err := server.Client().Do(req)
		if err != nil {
			return 0
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.StatusCode
	}
	for range most {
		wg.Go(func() { ask(ctx, "POST", "/locks/few?wait=1h&ttl=1h") })
	}
	waitQueued(r, "few", most)
	for what, want := range map[string]int{"POST /locks/few?wait=1h": 429, "GET /locks/few/events": 429, "GET /locks/few": 200,
		"POST /locks/free": 200, "POST /locks/few?wait=0ms": 423} {
		method, path, _ := strings.Cut(what, " ")
		began := time.Now()
		if got := ask(t.Context(), method, path); got != want {
			t.Errorf("%s beside %d waits: %d, want %d", what, most, got, want)
		}
		if took := time.Since(began); want == 429 && took < time.Second {
			t.Errorf("%s was rejected after %v, want at least 1s", what, took)
		}
	}
	cancel()
	waitQueued(r, "few", 0)
	r.Do("DELETE /locks/few", tokenHeader, token).Want(t, "release", 200, "")
	var got int
	testenv.Eventually(t, "the canceled requests to return", func() bool {
		got = ask(t.Context(), "POST", "/locks/few?wait=1h&ttl=1h")
		return got != 429
	})
	if got != 200 {
		t.Errorf("when there is room again: %d", got)
	}
}
