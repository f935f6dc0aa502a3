package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
)

const clusterHeader = "Coordd-Cluster"

func TestClusterHeaderIsReportedAndAccepted(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	own := r.As().Retry("POST /sessions", "").Want(t, "open a session", 200, "").Text("cluster")
	token := acquire(t, r, "/locks/x", clusterHeader, own)
	other := strings.Repeat("0", len(own))
	r.Do("DELETE /locks/x", tokenHeader, token, clusterHeader, other).Want(t, "release elsewhere", 409, "WRONG_CLUSTER")
	r.Do("POST /locks/y", clusterHeader, "").Want(t, "acquire with an empty header", 400, "BAD_REQUEST")
	r.As().Retry("PUT /locks/x", "", tokenHeader, token).Want(t, "renew after the rejected release", 200, "")

	for _, what := range []string{"GET /health", "POST /locks/x", "GET /events", "GET /unknown"} {
		if got := r.Do(what).Header.Get(clusterHeader); got != own {
			t.Errorf("%s reported cluster %q, want %q", what, got, own)
		}
	}
	probe, err := http.Head("http://" + r.Config().HTTPListen + "/livez")
	if err != nil {
		t.Fatalf("HEAD /livez returned %v, want no error", err)
	}
	probe.Body.Close()
	if got := probe.Header.Get(clusterHeader); got != own {
		t.Errorf("HEAD /livez reported cluster %q, want %q", got, own)
	}
}

// The gateway has no way to connect, so a request that passed the check would panic.
func TestClusterHeaderIsCheckedFirstOnEveryRoute(t *testing.T) {
	t.Parallel()
	pathParam := regexp.MustCompile(`\{\w+\}`)
	for own, want := range map[string]string{"b": "WRONG_CLUSTER", "": "NOT_LEADER"} {
		g := gateway.New(gateway.Config{Cluster: func() string { return own }})
		t.Cleanup(g.Close)
		for _, route := range gateway.Routes() {
			method, path, _ := strings.Cut(pathParam.ReplaceAllString(route, "1"), " ")
			request := httptest.NewRequest(method, path, nil)
			request.Header.Set(clusterHeader, "a")
			request.Header.Set("Authorization", "Bearer known-only-in-cluster-a")
			response := httptest.NewRecorder()
			g.ServeHTTP(response, request)
			if !strings.Contains(response.Body.String(), want) {
				t.Errorf("%s in cluster %q returned %d %s, want %s", route, own, response.Code, response.Body, want)
			}
		}
	}
}
