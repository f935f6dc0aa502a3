package gateway_test

import (
	"fmt"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// everyRoute returns a request for each route of the API, and a lock wait.
func everyRoute(t *testing.T, r *nodetest.Node) []string {
	t.Helper()
	requests := []string{"POST /locks/x?wait=30s"}
	paths, _ := r.Do("GET /openapi.json").Fields["paths"].(map[string]any)
	placeholder := regexp.MustCompile(`\{\w+\}`)
	for path, methods := range paths {
		for method := range methods.(map[string]any) {
			if path, ok := strings.CutPrefix(path, "/api/v1"); ok && method != "parameters" {
				requests = append(requests, strings.ToUpper(method)+" "+placeholder.ReplaceAllString(path, "x"))
			}
		}
	}
	slices.Sort(requests)
	return requests
}

func startThrottled(t *testing.T, perSecond float64) *nodetest.Node {
	t.Helper()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NamespaceRate = perSecond
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	return r
}

var rateRejections = regexp.MustCompile(`coordd_quota_refusals_total\{kind="rate"\} (\d+)`)

func countRateRejections(t *testing.T, r *nodetest.Node) int {
	t.Helper()
	_, metrics := r.Get("/metrics")
	match := rateRejections.FindStringSubmatch(metrics)
	if match == nil {
		t.Fatalf("GET /metrics returned no match of %v, want one", rateRejections)
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

func TestLongPauseIsReportedWithoutRetry(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 1e-6)
	r.Do("GET /locks/x").Want(t, "the first request", 200, "")
	throttled := 0
	for _, request := range everyRoute(t, r) {
		before := countRateRejections(t, r)
		got := r.As().Once(request, "")
		if got.Status == 504 { // a leader whose heartbeat is late drops the rejection, because it has no lease
			before = countRateRejections(t, r)
			got = r.As().Once(request, "")
		}
		n := countRateRejections(t, r) - before
		if n == 0 {
			continue // the route is exempt, or needs more parameters
		}
		throttled++
		if n > 2 { // a read at any node also tries the leader
			t.Errorf("%s caused %d rejections, want at most 2", request, n)
		}
		if strings.HasSuffix(request, "/events") {
			continue // a stream starts, and reads at its turn
		}
		if got.Want(t, request, 429, "BUSY"); got.Header.Get("Retry-After") != "60" || !strings.Contains(got.Body, verb.ReasonRateLimit) {
			t.Errorf("%s returned %v with Retry-After %q, want the reason and 60", request, got, got.Header.Get("Retry-After"))
		}
	}
	if throttled < 20 {
		t.Errorf("the rate limit rejected %d routes, want at least 20", throttled)
	}
}

func TestCallerSlightlyOverItsRateSucceeds(t *testing.T) {
	t.Parallel()
	const rate = 10
	r := startThrottled(t, rate)
	for i := range 3 * rate {
		request := fmt.Sprint("POST /locks/x", i)
		if i%2 == 0 {
			request = "POST /ids"
		}
		r.As().Once(request, "").Want(t, request, 200, "")
	}
}

func TestGatewayLeavesRetryToCallerThatAsks(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 1)
	for range 100 { // a slow machine can stay below the rate for a while
		got := r.As().Once("GET /locks/x", "", verb.ThrottledHeader, "0")
		if got.Status != 200 {
			got.Want(t, "a throttled request", 429, "BUSY")
			r.As().Once("GET /locks/x", "", verb.ThrottledHeader, "1").Want(t, "its retry", 200, "")
			r.As().Once("GET /locks/x", "", verb.ThrottledHeader, "yes").Want(t, "an invalid header", 400, "BAD_REQUEST")
			return
		}
	}
	t.Error("100 requests succeeded, want a 429")
}

// A retry starts at the first step, so a rejected later step could repeat forever.
func TestAdmittedRequestCompletesAllSteps(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 1e-6)
	admitted := 0
	for i := range 10 {
		before := countRateRejections(t, r)
		got := r.As().Once(fmt.Sprintf("POST /jobs/j%d?key=k", i), "", verb.ThrottledHeader, "1")
		if got.Status == 200 {
			admitted++
		} else if n := countRateRejections(t, r) - before; got.Status != 429 || n != 1 {
			t.Fatalf("job %d returned %v after %d rejections, want 200, or 429 after one", i, got, n)
		}
	}
	if admitted != 2 { // the second job begins with two of the five tokens, and needs three
		t.Errorf("the rate limit admitted %d jobs, want 2", admitted)
	}
}

func TestSnowflakeCallerGetsItsTurn(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 1e-6)
	r.Do("GET /locks/x").Want(t, "the first request", 200, "")
	// The generator would retry for the whole timeout of this gateway.
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, Timeout: 2 * testenv.Timeout})
	defer g.Close()
	request := httptest.NewRequest("POST", gateway.Base+"/ids?format=snowflake", nil)
	request.Header.Set(verb.ThrottledHeader, "0")
	w := httptest.NewRecorder()
	var responded atomic.Bool
	go func() {
		g.ServeHTTP(w, request)
		responded.Store(true)
	}()
	testenv.Eventually(t, "the response", responded.Load)
	if w.Code != 429 || !strings.Contains(w.Body.String(), verb.ReasonRateLimit) {
		t.Errorf("POST /ids returned %d %s, want 429 with a turn", w.Code, w.Body)
	}
}

func TestSnowflakeCallersShareFailedLease(t *testing.T) {
	t.Parallel()
	r := startThrottled(t, 1e-6)
	r.Do("GET /locks/x").Want(t, "the first request", 200, "")
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, Timeout: time.Second})
	defer g.Close()
	const callers = 64
	before := countRateRejections(t, r)
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			w := httptest.NewRecorder()
			g.ServeHTTP(w, httptest.NewRequest("POST", gateway.Base+"/ids?format=snowflake", nil))
			if w.Code != 429 && w.Code != 504 { // a busy machine can miss the short timeout
				t.Errorf("POST /ids returned %d %s, want 429", w.Code, w.Body)
			}
		})
	}
	wg.Wait()
	// Each lease takes the whole timeout, and the rate limit rejects it at least once.
	if n := countRateRejections(t, r) - before; n >= callers/2 {
		t.Errorf("%d callers of one pool caused %d rejections, want only those of a shared lease", callers, n)
	}
}
