package daemon_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestClusterHeaderIsCheckedFirstOnEveryRoute, in the gateway, covers each route of the API.
func TestClusterHeaderOnPagesOutsideTheAPI(t *testing.T) {
	t.Parallel()
	const header = "Coordd-Cluster"
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.Pprof = true
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	own := r.Do("GET /health").Header.Get(header)
	if own == "" {
		t.Fatal("GET /health reported no cluster, want an ID")
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	expect := func(path, cluster string, want int) {
		t.Helper()
		for _, method := range []string{http.MethodGet, http.MethodHead} {
			request, err := http.NewRequestWithContext(t.Context(), method, r.HTTPURL()+path, nil)
			testenv.Must(t, err)
			request.Header.Set(header, cluster)
			response, err := client.Do(request)
			testenv.Must(t, err)
			testenv.Must(t, response.Body.Close())
			if response.StatusCode != want {
				t.Errorf("%s %s for cluster %q returned %d, want %d", method, path, cluster, response.StatusCode, want)
			}
			if got := response.Header.Get(header); got != own {
				t.Errorf("%s %s reported cluster %q, want %q", method, path, got, own)
			}
		}
	}
	for path, wantForOther := range map[string]int{
		"/api/v1/health": 409,
		"/readyz":        503,
		"//readyz":       503,
		"/livez":         200,
		"/metrics":       200,
		"/debug/pprof/":  200,
		"/":              200,
	} {
		expect(path, own, 200)
		expect(path, strings.Repeat("0", len(own)), wantForOther)
	}
	expect("/readyz", "", 503)
}
