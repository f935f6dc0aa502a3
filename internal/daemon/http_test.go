package daemon_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestHTTPServerHasLimits(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	r.WaitReady()
	c, err := net.Dial("tcp", r.Config().HTTPListen)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testenv.Eventually(t, "the connection is counted", func() bool { return r.HTTPConns() > 0 })
}

func TestNodeReportsAdvertisedNATSURL(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSAdvertise = "localhost:14222"
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	r.ExpectPage("/api/v1/status", http.StatusOK, "nats://localhost:14222")
}

// TestHTTPRejectsForeignHost sends requests with a foreign Host header, as in DNS rebinding.
func TestHTTPRejectsForeignHost(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.HTTPAdvertise, cfg.Pprof = "n1.example.org:8411", true
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	ask := func(host, path string) (int, string) {
		req, err := http.NewRequest(http.MethodGet, "http://"+r.Config().HTTPListen+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(body)
	}
	for _, host := range []string{"127.0.0.1:1", "127.0.0.1", "[::1]:8411", "[::1]", "localhost:8411", "LOCALHOST", "n1.example.org", "N1.example.org.:80"} {
		// /metrics may time out under load.
		if code, body := ask(host, "/debug/pprof/cmdline"); code != http.StatusOK {
			t.Errorf("a page of %s: %d %s", host, code, body)
		}
	}
	for _, path := range []string{"/", "/metrics", "/debug/pprof/cmdline", "/api/v1/locks"} {
		for _, host := range []string{"evil.example", "evil.example:8411", "127.0.0.1.evil.example", "localhost.evil.example"} {
			if code, body := ask(host, path); code != http.StatusMisdirectedRequest || !strings.Contains(body, "--http-advertise") {
				t.Errorf("%s of %s: %d %.100s", path, host, code, body)
			}
		}
	}
	if _, body := ask("evil.example", "/api/v1/locks"); !strings.HasPrefix(body, `{"error":{"code":"DENIED"`) {
		t.Errorf("programs can't read %s", body)
	}
	for _, path := range []string{"/livez", "/readyz"} {
		if code, body := ask("node.internal", path); code == http.StatusMisdirectedRequest {
			t.Errorf("%s: %d %s", path, code, body)
		}
	}
}

// While a large state loads, only the HTTP listener is up: the node is live but not ready.
func TestHTTPWhileStateLoads(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	d := daemon.New(cfg, io.Discard)
	if err := d.StartHTTP(); err != nil {
		t.Fatal(err)
	}
	defer d.StopHTTP(t.Context())
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, want := range map[string]struct {
		code int
		body string
	}{"/livez": {200, "ok"}, "/readyz": {503, "loading"}, "/metrics": {503, "loading"}, "/api/v1/locks": {503, "loading"}, "/": {200, "main.js"}, "/api.js": {200, "readyz"}} {
		resp, err := client.Get("http://" + cfg.HTTPListen + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil || resp.StatusCode != want.code || !strings.Contains(string(body), want.body) {
			t.Errorf("%s: %d %s %v, want %d and %q", path, resp.StatusCode, body, err, want.code, want.body)
		}
	}
}
