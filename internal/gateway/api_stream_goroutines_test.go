package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// The test is not parallel, because it compares the goroutines of the process. Only the server of an
// embedding program offers HTTP/2.
func TestEndedStreamsLeaveNoGoroutines(t *testing.T) {
	const (
		streamsPerUser = 50
		password       = "password-of-all"
		entry          = "  - {user: %s, password: %s, status: true, namespaces: [default]}\n"
	)
	kept := "users:\n" + fmt.Sprintf(entry+entry, "killed-1", password, "killed-2", password)
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, kept+fmt.Sprintf(entry+entry, "removed", password, "changed", password))
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	nodetest.WaitLeader([]*nodetest.Node{r})
	g := gateway.New(gateway.Config{
		Connect:    r.ConnectAs,
		KeepCaller: 20 * time.Millisecond,
		Timeout:    nodetest.RequestTimeout,
		SessionEvents: func(context.Context, string, uint64) (gateway.SessionEvents, error) {
			return gateway.SessionEvents{}, nil
		},
	})
	var servers []*httptest.Server
	for _, http2 := range []bool{false, true} {
		server := httptest.NewUnstartedServer(g)
		server.EnableHTTP2 = http2
		server.Config.IdleTimeout = 100 * time.Millisecond
		server.StartTLS()
		defer server.Close()
		servers = append(servers, server)
	}
	defer g.Close()
	before := goleak.IgnoreCurrent()

	paths := []string{"/locks/a/events", "/events", "/sessions/1/events", "/members/events", "/operations"}
	killed, kill := context.WithCancel(t.Context())
	defer kill()
	for _, user := range []string{"killed-1", "killed-2", "removed", "changed"} {
		ctx := t.Context()
		if strings.HasPrefix(user, "killed") {
			ctx = killed
		}
		for i := range streamsPerUser {
			server, path := servers[i%len(servers)], paths[i%len(paths)]
			method, body := http.MethodGet, ""
			if path == "/operations" {
				method = http.MethodPost
				body = `{"operations":[{"method":"GET","path":"/locks/b/events"}]}`
			}
			request, err := http.NewRequestWithContext(ctx, method, server.URL+gateway.Base+path, strings.NewReader(body))
			testenv.Must(t, err)
			request.Header.Set("Content-Type", "application/json")
			request.SetBasicAuth(user, password)
			response, err := server.Client().Do(request)
			testenv.Must(t, err)
			go func() {
				defer response.Body.Close()
				_, _ = io.Copy(io.Discard, response.Body) // fails if the client is killed
			}()
			if response.StatusCode != http.StatusOK {
				t.Fatalf("%s %s returned status %d, want a stream", method, path, response.StatusCode)
			}
		}
	}

	kill()
	testenv.Must(t, os.WriteFile(cfg.NATSUsers, []byte(kept+fmt.Sprintf(entry, "changed", "another-password")), 0o600))
	testenv.Must(t, r.Tune(config.Tunables{LogLevel: "info", PhiThreshold: 16}))
	testenv.Must(t, testenv.Poll("the goroutines of the streams to end", func() error { return goleak.Find(before) }))
}
