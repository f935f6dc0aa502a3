package daemon

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// StartExternalNATS starts a NATS server beside the nodes.
func StartExternalNATS(t *testing.T, addr string, opts server.Options) *server.Server {
	t.Helper()
	opts.Host, opts.NoSigs, opts.NoLog = "127.0.0.1", true, true
	if _, err := fmt.Sscanf(addr, "127.0.0.1:%d", &opts.Port); err != nil {
		t.Fatal(err)
	}
	s, err := server.NewServer(&opts)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(testenv.Timeout) {
		t.Fatal("the outside server does not start")
	}
	return s
}

func ExternalConfig(t *testing.T, name, url, prefix string) Config {
	t.Helper()
	cfg := SingleConfig(t, name)
	cfg.Cluster, cfg.NATSListen, cfg.NATSExternal, cfg.SubjectPrefix = name, "", url, prefix
	return cfg
}

// TryLock takes a lock by a client of its own.
func TryLock(t *testing.T, url string, opts ...client.Option) (*client.Lock, error) {
	t.Helper()
	c, err := client.Connect(t.Context(), url, append(opts, client.WithTimeout(RequestTimeout), client.WithTTL(time.Hour))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.TryLock(t.Context(), "one")
}
