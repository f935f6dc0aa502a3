package gateway_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestDivergedNodeDoesNotReadItsReplica(t *testing.T) {
	t.Parallel()
	r := runReady(t, nodetest.SingleConfig(t, "n1"))
	g := gateway.New(gateway.Config{
		Connect:        r.ConnectAs,
		Timeout:        nodetest.RequestTimeout,
		WithholdsReads: func() bool { return true },
		Replica:        struct{ gateway.Replica }{}, // panics if it is read
		ReadAccess: func(string) (gateway.ReadAccess, bool) {
			return gateway.ReadAccess{Namespaces: []string{"*"}}, true
		},
		SessionEvents: func(context.Context, string, uint64) (gateway.SessionEvents, error) {
			panic("the stream read the replica, want no read")
		},
	})
	defer g.Close()
	wantGatewayStatus(t, g, "GET", "/namespaces", 200)
	w := httptest.NewRecorder()
	g.ServeHTTP(w, httptest.NewRequest("GET", gateway.Base+"/sessions/1/events", nil))
	if want := "differs from the majority's"; !strings.Contains(w.Body.String(), want) {
		t.Errorf("the session's stream ended with %q, want %q", w.Body, want)
	}
}
