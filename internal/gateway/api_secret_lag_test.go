package gateway_test

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// laggingReplica has not applied the cluster secret until a request waits for it.
type laggingReplica struct {
	*service.Service
	caughtUp atomic.Bool
}

func (l *laggingReplica) Secret() ([]byte, uint64) {
	if !l.caughtUp.Load() {
		return nil, 0
	}
	return l.Service.Secret()
}

func (l *laggingReplica) Applied() uint64 {
	if !l.caughtUp.Load() {
		return 1
	}
	return l.Service.Applied()
}

func (l *laggingReplica) AwaitApplied(ctx context.Context, index uint64) error {
	l.caughtUp.Store(true)
	return l.Service.AwaitApplied(ctx, index)
}

// sendThrough sends one request through a new gateway, which must return status 200.
func sendThrough(t *testing.T, r *nodetest.Node, cfg gateway.Config, what, key string) nodetest.Response {
	t.Helper()
	cfg.Connect = r.ConnectAs
	cfg.Cluster = r.Service().Cluster
	if cfg.VersionLimit == nil {
		cfg.VersionLimit = r.Service().VersionLimit
	}
	cfg.Timeout = nodetest.RequestTimeout
	g := gateway.New(cfg)
	defer g.Close()
	method, path, _ := strings.Cut(what, " ")
	request := httptest.NewRequest(method, gateway.Base+path, nil)
	if key != "" {
		request.Header.Set(keyHeader, key)
	}
	w := httptest.NewRecorder()
	g.ServeHTTP(w, request)
	response := nodetest.Response{Status: w.Code, Body: w.Body.String()}
	testenv.Must(t, json.Unmarshal(w.Body.Bytes(), &response.Fields))
	return response.Want(t, what, 200, "")
}

func sendLagging(t *testing.T, r *nodetest.Node, what, key string) nodetest.Response {
	t.Helper()
	replica := &laggingReplica{Service: r.Service()}
	return sendThrough(t, r, gateway.Config{Secrets: replica, Applied: replica.Applied}, what, key)
}

func TestNodeWithoutSecretSharesRetriesWithOtherNodes(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	for what, fields := range keyedRequests {
		first := sendLagging(t, r, what, "k")
		wantSameFields(t, what, r.As().Retry(what, "", keyHeader, "k").Want(t, what, 200, ""), first, fields...)
		wantSameFields(t, what, sendLagging(t, r, what, "k"), first, fields...)
	}
	sendLagging(t, r, "DELETE /locks/x?ttl=1h&owner=test", "k")
	waitFree(r, "x")
}

// A gateway without a SecretSource sends what any user of the namespace can compute.
func TestPlainValuesDoNotClaimKeyAfterUpgrade(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	plain := gateway.Config{Applied: r.Service().Applied}
	claimed := sendThrough(t, r, plain, "POST /sessions?ttl=1h", "k")
	opened := r.As().Retry("POST /sessions?ttl=1h", "", keyHeader, "k").Want(t, "open", 200, "")
	if opened.Text("session") == claimed.Text("session") {
		t.Errorf("POST /sessions returned the session of the plain values, %v, want a new session", opened)
	}

	sendThrough(t, r, plain, "POST /locks/other?ttl=1h", "held")
	acquire(t, r, "/locks/x?ttl=1h", keyHeader, "held")
	sendThrough(t, r, plain, "DELETE /locks/y?ttl=1h", "blocked")
	acquire(t, r, "/locks/y?ttl=1h", keyHeader, "blocked")
}

// A restarted or replaced node can reach the leader before it has applied a configuration.
func TestNodeWithoutVersionLimitSharesRetriesWithOtherNodes(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	const what, key = "POST /locks/x?ttl=1h", "retried"
	first := r.Do(what, keyHeader, key).Want(t, what, 200, "")
	var reads atomic.Int32
	limit := func() uint32 {
		if reads.Add(1) < 10 {
			return 0
		}
		return r.Service().VersionLimit()
	}
	replica := &laggingReplica{Service: r.Service()}
	again := sendThrough(t, r, gateway.Config{Secrets: replica, Applied: replica.Applied, VersionLimit: limit}, what, key)
	if again.Text("token") != first.Text("token") {
		t.Errorf("the retry returned %v, want the token of %v", again, first)
	}
}
