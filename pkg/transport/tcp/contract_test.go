package tcp_test

import (
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/internal/wires"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// harness returns a harness for transports on sockets. The transports use TLS if authority is not
// nil.
func harness(network string, authority *credentialstest.Authority) transporttest.Harness {
	h := wires.New().Harness(network, authority, func(t testing.TB, o transporttest.Options, cfg tcp.Config) (transporttest.Tested, error) {
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if line, ok := conn.(*wires.Line); ok {
				return tryWriterLine{line}, nil
			}
			return nil, err
		}
		if network == "unix" {
			cfg.Listener = listen(t, network, o.Address)
		} else if o.Address == "" { // some tests restart a member at its address
			cfg.Listen = testenv.Addresses(t, 1)[0]
		}
		return tcp.New(cfg)
	})
	h.BindsEarly = network == "unix"
	h.Holes = func(t testing.TB) []string {
		return []string{"hole.invalid:1", neverAccepts(t, network), neverResponds(t, network)}
	}
	return h
}

// tryWriterLine makes the conformance suite use inline writes, as plain sockets do.
type tryWriterLine struct{ *wires.Line }

func (l tryWriterLine) TryWrite(b []byte) (int, error) {
	if l.Blackholed() {
		return len(b), nil
	}
	return tcp.TryWrite(l.Conn, b)
}

// listen listens at address, or at a new address if address is empty.
func listen(t testing.TB, network, address string) net.Listener {
	t.Helper()
	// The path from t.TempDir is too long for a socket address.
	if address == "" && network == "unix" {
		dir, err := os.MkdirTemp("", "coordd")
		transporttest.Must(t, err)
		t.Cleanup(func() { os.RemoveAll(dir) })
		address = filepath.Join(dir, "peer")
	}
	listener, err := net.Listen(network, cmp.Or(address, "127.0.0.1:0"))
	transporttest.Must(t, err)
	return listener
}

// neverAccepts returns an address at which the kernel completes connections that are never
// accepted, as with a suspended process.
func neverAccepts(t testing.TB, network string) string {
	listener := listen(t, network, "")
	t.Cleanup(func() { listener.Close() })
	return listener.Addr().String()
}

// neverResponds returns the address of a server that reads everything and never responds.
func neverResponds(t testing.TB, network string) string {
	listener := listen(t, network, "")
	done := make(chan struct{})
	t.Cleanup(func() {
		listener.Close()
		<-done
	})
	go func() {
		defer close(done)
		var conns []net.Conn
		for {
			conn, err := listener.Accept()
			if err != nil {
				break
			}
			conns = append(conns, conn)
		}
		for _, conn := range conns {
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

func TestConnectionReports(t *testing.T) {
	t.Parallel()
	wires.CheckConnectionReports(t, func(cfg tcp.Config) (transport.Transport, error) { return tcp.New(cfg) })
}
