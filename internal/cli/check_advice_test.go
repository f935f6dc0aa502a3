package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestConnectExplainsServiceWithoutReadyPods(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"tls://coordd.locks.svc:4222":                                 "kubectl exec",
		"tls://coordd.locks.svc.cluster.local:4222":                   "kubectl exec",
		"tls://coordd-0.coordd-headless.locks.svc.cluster.local:4222": "check that coordd is running",
	} {
		got := new(clientFlags).explain(&natsconn.Fault{URL: url, Kind: natsconn.Absent})
		if !strings.Contains(got.Error(), want) {
			t.Errorf("explain(%s) = %q, want the advice %q", url, got, want)
		}
	}
}

func TestCheckExplainsRequiredTLS(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "HTTPS required", http.StatusBadRequest)
	}))
	defer node.Close()
	probe := nodeProbe{url: node.URL, timeout: testenv.Timeout}
	_, err := probe.fetch(t.Context())
	if err == nil || !strings.Contains(err.Error(), "use https://") {
		t.Errorf("fetch returned %v, want the advice to use https://", err)
	}
}
