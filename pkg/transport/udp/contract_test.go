package udp_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/internal/wires"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
	"github.com/coordd/coordd/pkg/transport/udp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// harness returns a harness for transports on sockets. The transports use TLS if authority is not
// nil.
func harness(authority *credentialstest.Authority) transporttest.Harness {
	a := newFakeNetwork()
	h := a.Harness("tcp", authority, func(t testing.TB, o transporttest.Options, cfg tcp.Config) (transporttest.Tested, error) {
		if o.Address == "" { // some tests restart a member at its address
			cfg.Listen = testenv.Addresses(t, 1)[0]
		}
		return udp.New(udp.Config{Socket: a.socket(o.Member), TCP: cfg})
	})
	h.Transport = udp.Name
	return h
}

func TestConnectionReports(t *testing.T) {
	t.Parallel()
	wires.CheckConnectionReports(t, func(cfg tcp.Config) (transport.Transport, error) { return udp.New(udp.Config{TCP: cfg}) })
}
