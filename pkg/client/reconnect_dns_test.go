package client

import (
	"fmt"
	"net"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/fakedns"
)

// The test replaces the default resolver, so it must not run in parallel.
func TestClientFailsOverWhileNameServerFails(t *testing.T) {
	for name, mode := range map[string]fakedns.Mode{"SERVFAIL": fakedns.Failing, "timeout": fakedns.Silent} {
		t.Run(name, func(t *testing.T) {
			names := fakedns.Install(t, map[string][]string{"n1.test.": {"127.0.0.1"}, "n2.test.": {"127.0.0.1"}})
			first := listenNATS(t, &server.Options{ServerName: "n1"})
			second := listenNATS(t, &server.Options{ServerName: "n2"})
			urls := fmt.Sprintf("nats://n1.test.:%d,nats://n2.test.:%d", first.Addr().(*net.TCPAddr).Port, second.Addr().(*net.TCPAddr).Port)
			c, err := Connect(t.Context(), urls, WithTimeout(testenv.Timeout), WithNATSOptions(nats.DontRandomize()))
			check(t, err)
			t.Cleanup(func() { _ = c.Close() })
			if !c.conn.mayFollow() {
				t.Error("mayFollow returned false for a client with host names, want true")
			}
			testenv.Eventually(t, "a lookup of the unused server", func() bool { return names.Resolved("n2.test.") })
			names.SetMode(mode)
			first.Shutdown()
			testenv.Eventually(t, "a connection to the second server", func() bool { return second.NumClients() > 0 })
		})
	}
}
