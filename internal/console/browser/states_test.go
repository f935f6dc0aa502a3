package browser

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/console"
)

// TestConsoleShowsFailureStates uses fake status responses for cluster states that are hard to
// produce.
func TestConsoleShowsFailureStates(t *testing.T) {
	const well = `"lag":"0","term":"3","version":"1","uptime":"60s","http_url":"","disk_free_bytes":"1000000","nats_connected":true,"recovering":false,"removed":false,"disk_stalled":false,` +
		`"blank":false,"joining":"","first_start":"","missing":[],"refused_by":[],"told_by":"","peers":[],"links":[]`
	member := func(name, role, changes string) string {
		// For a duplicate JSON key, the last value wins.
		return `{"name":"` + name + `","role":"` + role + `","reachable":true,` + well + changes + `}`
	}
	silent := func(name string) string { return member(name, "", `,"reachable":false`) }
	for name, tc := range map[string]struct {
		nodes []string
		want  []string
	}{
		"healthy":      {[]string{member("n1", "leader", ""), member("n2", "follower", ""), member("n3", "follower", "")}, []string{"Healthy: 3/3 nodes up, tolerates 1 failure"}},
		"one down":     {[]string{member("n1", "leader", ""), member("n2", "follower", ""), silent("n3")}, []string{"Degraded: 2/3 nodes up, tolerates no failures", "n3 is unreachable"}},
		"no quorum":    {[]string{member("n1", "candidate", ""), silent("n2"), silent("n3")}, []string{"No quorum: 1/3 nodes up, 2 needed", "Holders stop when their TTL ends", "n2 and n3 are unreachable"}},
		"full disk":    {[]string{member("n1", "leader", ""), member("n2", "follower", `,"disk_stalled":true`), member("n3", "follower", "")}, []string{"n2 has a full or stalled disk", "follower, disk stalled"}},
		"recovering":   {[]string{member("n1", "leader", ""), member("n2", "follower", `,"recovering":true`), member("n3", "follower", "")}, []string{"n2 is recovering"}},
		"five":         {[]string{member("n1", "leader", ""), member("n2", "follower", ""), member("n3", "follower", ""), member("n4", "follower", ""), member("n5", "learner", "")}, []string{"Healthy: 4/4 nodes up, tolerates 1 failure"}},
		"alone":        {[]string{member("n1", "leader", "")}, []string{"Healthy: 1/1 nodes up, tolerates no failures"}},
		"bootstrap":    {[]string{member("n1", "follower", `,"first_start":"bootstrap requires all members in --peers: n2 is missing"`), silent("n2")}, []string{"n2 is missing."}},
		"another NATS": {[]string{member("n1", "leader", ""), member("n2", "follower", `,"told_by":"n1"`), member("n3", "follower", "")}, []string{"n2 is running according to n1"}},
	} {
		t.Run(name, func(t *testing.T) {
			var active []string
			for _, n := range tc.nodes {
				active = append(active, n[len(`{"name":`):len(`{"name":"n1"`)])
			}
			b := open(t, madeUp(t, `{"cluster":{"id":"1","name":"made-up","leader":"","term":"3","fence":"0"},"nodes":[`+strings.Join(tc.nodes, ",")+`],"active":[`+strings.Join(active, ",")+`],"proposed":null}`))
			for _, want := range tc.want {
				b.shows("#members", want)
			}
		})
	}
}

// TestConsoleShowsLoadingNode opens the console before and after a node has loaded its state.
func TestConsoleShowsLoadingNode(t *testing.T) {
	b := open(t, madeUp(t, ""))
	b.shows("#view", "state: loading")
	b.shows("#members", "This node is not ready")
}

// madeUp serves the console with a fake API that returns only the cluster status or, without a
// status, reports that it is loading.
func madeUp(t *testing.T, status string) string {
	loading := func(context.Context) error {
		if status == "" {
			return errors.New("loading")
		}
		return nil
	}
	page := console.Handler(console.Config{Live: console.Check{Name: "process", Run: func(context.Context) error { return nil }}, Ready: []console.Check{{Name: "state", Run: loading}}, Metrics: http.NotFoundHandler()})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.URL.Path, "/api/v1/"):
			page.ServeHTTP(w, r)
		case r.URL.Path == "/api/v1/status" && status != "":
			_, _ = w.Write([]byte(status)) // the page is closed
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(`{"error":{"code":"NOT_LEADER","number":421,"message":"this node is loading its state","retryable":true}}`))
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}
