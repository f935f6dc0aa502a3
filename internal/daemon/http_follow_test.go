package daemon_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func awaitHTTPRead(t *testing.T, c nodetest.Caller, status int) {
	t.Helper()
	testenv.Must(t, testenv.Poll("the result of a read", func() error {
		if got, err := c.Try(t.Context(), "GET /locks", ""); err != nil || got.Status != status {
			return fmt.Errorf("GET /locks returned %v, %v; want %d", got, err, status)
		}
		return nil
	}))
}

// The servers have no route, so a caller reaches the node only through the node's server.
func TestHTTPCallersFollowTheNodesServer(t *testing.T) {
	t.Parallel()
	a := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{})
	b := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{})
	node := nodetest.Start(t, nodetest.ExternalConfig(t, "n1", a.ClientURL()+","+b.ClientURL(), ""))
	node.WaitReady()
	awaitHTTPRead(t, node.As(), http.StatusOK)
	first := node.Conn().ConnectedServerId()
	testenv.Must(t, node.Conn().ForceReconnect())
	testenv.Eventually(t, "the node to use the other server", func() bool {
		id := node.Conn().ConnectedServerId()
		return id != "" && id != first
	})
	awaitHTTPRead(t, node.As(), http.StatusOK)
}

func TestHTTPCallerRegainsItsInbox(t *testing.T) {
	t.Parallel()
	users := func(denied ...string) []*server.User {
		app := &server.Permissions{Subscribe: &server.SubjectPermission{Allow: []string{">"}, Deny: denied}}
		return []*server.User{{Username: "node", Password: "pw"}, {Username: "app", Permissions: app}}
	}
	addr := nodetest.FreeAddr(t)
	opts := server.Options{Host: "127.0.0.1", NoSigs: true, NoLog: true, NoAuthUser: "app", Users: users("_INBOX.>")}
	s := nodetest.StartExternalNATS(t, addr, opts)
	node := nodetest.Start(t, nodetest.ExternalConfig(t, "n1", "nats://node:pw@"+addr, ""))
	node.WaitReady()
	awaitHTTPRead(t, node.As(), http.StatusForbidden)
	opts.Port = server.RANDOM_PORT // keeps the listener
	opts.Users = users()
	testenv.Must(t, s.ReloadOptions(&opts))
	awaitHTTPRead(t, node.As(), http.StatusOK)
}

func TestHTTPCallersProbeIsLateWithoutNATS(t *testing.T) {
	t.Parallel()
	s := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{})
	node := nodetest.Start(t, nodetest.ExternalConfig(t, "n1", s.ClientURL(), ""))
	node.WaitReady()
	s.Shutdown()
	testenv.Eventually(t, "the node to lose NATS", node.Service().CutOff)
	probe, err := http.NewRequestWithContext(t.Context(), http.MethodHead, "http://"+node.Config().HTTPListen+"/livez", nil)
	testenv.Must(t, err)
	probe.Header.Set("User-Agent", "")
	began := time.Now()
	transport := new(http.Transport)
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(probe)
	testenv.Must(t, err)
	defer response.Body.Close()
	if took := time.Since(began); response.StatusCode != http.StatusOK || took <= time.Second {
		t.Errorf("HEAD /livez returned %d after %v, want 200 after more than 1s", response.StatusCode, took)
	}
}
