package daemon

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
)

// With the race detector, the test also shows that the check is safe during a reconnect.
func TestConnectedWithTLSDuringReconnect(t *testing.T) {
	t.Parallel()
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true})
	testenv.Must(t, err)
	s.Start()
	defer s.WaitForShutdown()
	defer s.Shutdown()
	if !s.ReadyForConnections(testenv.Timeout) {
		t.Fatal("the NATS server did not start, want a listening server")
	}
	nc, err := nats.Connect(s.ClientURL(), nats.Timeout(testenv.Timeout))
	testenv.Must(t, err)
	defer nc.Close()

	plain, secure := &config.Config{NATSExternal: s.ClientURL()}, &config.Config{NATSExternal: "nats://a,TLS://b"}
	testenv.Must(t, nc.ForceReconnect())
	testenv.Eventually(t, "a connection with a TLS URL", func() bool { return connectedWithTLS(nc, secure) })
	if connectedWithTLS(nc, plain) {
		t.Error("connectedWithTLS returned true for a plaintext connection, want false")
	}
	nc.Close()
	if connectedWithTLS(nc, secure) {
		t.Error("connectedWithTLS returned true for a closed connection, want false")
	}
}
