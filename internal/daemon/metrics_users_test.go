package daemon_test

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

var idleSeries = regexp.MustCompile(`coordd_user_idle_seconds\{user="(.*)"\} (.*)`)

func idleSeconds(t *testing.T, r *nodetest.Node) map[string]float64 {
	t.Helper()
	status, page := r.Get("/metrics")
	if status != http.StatusOK {
		t.Fatalf("GET /metrics returned %d, want 200", status)
	}
	idle := map[string]float64{}
	for _, m := range idleSeries.FindAllStringSubmatch(page, -1) {
		seconds, err := strconv.ParseFloat(m[2], 64)
		testenv.Must(t, err)
		idle[m[1]] = seconds
	}
	return idle
}

func TestUserIdleTime(t *testing.T) {
	t.Parallel()
	const users = `users:
  - {user: connected, password: p, namespaces: [a]}
  - {user: streaming, password: p, namespaces: [a]}
  - {user: brief, password: p, namespaces: [a]}
  - {user: unused, password: p, namespaces: [a]}
`
	dir := t.TempDir()
	writeSecret(t, dir, users, oldToken)
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = filepath.Join(dir, "users")
	cfg.MetricsNames = true
	started := time.Now()
	r := nodetest.Start(t, cfg)
	r.WaitReady()

	conn := dialNATS(t, "nats://"+r.Config().NATSListen, nats.UserInfo("connected", "p"))
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	stream, err := r.As("Authorization", basic("streaming:p")).Open(t.Context(), client, "GET /locks/x/events")
	testenv.Must(t, err)
	defer stream.Body.Close()
	expectStatus(t, r, basic("brief:p"), 200)
	expectStatus(t, r, basic("unused:wrong"), 401)
	writeSecret(t, dir, users+"  - {user: added, password: p, namespaces: [a]}\n", oldToken)
	r.PollAccess()
	r.PollAccess()

	var idle map[string]float64
	testenv.Eventually(t, "an idle time that includes a sweep", func() bool {
		idle = idleSeconds(t, r)
		return idle["brief"] > 2.5
	})
	if len(idle) != 5 || idle["connected"] != 0 || idle["streaming"] != 0 {
		t.Errorf("the idle times are %v, want five users, and 0 for connected and streaming", idle)
	}
	if uptime := time.Since(started).Seconds(); idle["unused"] <= idle["brief"] || idle["unused"] > uptime {
		t.Errorf("the idle times are %v, want unused above brief and below the uptime of %.1f s", idle, uptime)
	}

	closed := time.Now()
	conn.nc.Close()
	testenv.Must(t, stream.Body.Close())
	testenv.Eventually(t, "the users of the closed connections to be idle", func() bool {
		idle = idleSeconds(t, r)
		return idle["connected"] > 0 && idle["streaming"] > 0
	})
	if limit := time.Since(closed).Seconds(); max(idle["connected"], idle["streaming"]) > limit {
		t.Errorf("the idle times are %v, want at most %.1f s for connected and streaming", idle, limit)
	}
}

func TestUserIdleTimeRequiresMetricsNames(t *testing.T) {
	t.Parallel()
	r, _ := startWithSecret(t, threeUsers)
	if idle := idleSeconds(t, r); len(idle) != 0 {
		t.Errorf("a node without --metrics-names exported %v, want no user names", idle)
	}
}
