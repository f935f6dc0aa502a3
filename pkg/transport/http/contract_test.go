package http

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"testing"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/internal/tier"
	"github.com/coordd/coordd/pkg/transport/internal/wires"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

func TestMain(m *testing.M) {
	// net/http closes a connection with an unread request body after 500 ms.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// TestContract runs the parts of the contract suite that do not depend on real time. The
// integration tests run all parts on each variant.
func TestContract(t *testing.T) {
	tier.SkipRealTime(t)
	contract(t, Version1, false, false)
}

func contract(t *testing.T, version Version, secure, mounted bool) {
	t.Parallel()
	raw := &carrier{path: DefaultPath, version: version}
	var authority *credentialstest.Authority
	var seven *tls.Config
	if secure {
		a := credentialstest.New(t, "test")
		authority, seven = &a, a.Member(t, "n7").Peers()
		seven.NextProtos = raw.Protocols(true)
	}
	transporttest.Run(t, func(testing.TB) transporttest.Harness {
		h := wires.New().Harness("tcp", authority, func(t testing.TB, o transporttest.Options, cfg tcp.Config) (transporttest.Tested, error) {
			if o.Address == "" { // some tests restart a member at its address
				cfg.Listen = testenv.Addresses(t, 1)[0]
			}
			if mounted {
				return newApplication(t, Config{TCP: cfg, Version: version}, cfg.Credentials.Clients(false), nil), nil
			}
			return New(Config{TCP: cfg, Version: version})
		})
		h.Transport, h.BindsEarly = Name, mounted
		h.Raw = func(t testing.TB, address string) (conn net.Conn) {
			testenv.Eventually(t, "a stream is opened", func() bool {
				var err error
				conn, err = raw.Open(t.Context(), address, func() (net.Conn, error) {
					if secure {
						return tls.Dial("tcp", address, seven)
					}
					return net.Dial("tcp", address)
				})
				return err == nil
			})
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		return h
	})
}

// application is a transport mounted in an application's server.
type application struct {
	*Transport
	server   *http.Server
	listener net.Listener
}

// newApplication serves at TCP.Listen. secure and middleware may be nil.
func newApplication(t testing.TB, cfg Config, secure *tls.Config, middleware func(http.Handler) http.Handler) application {
	listener, err := net.Listen("tcp", cfg.TCP.Listen)
	transporttest.Must(t, err)
	cfg.TCP.Listen, cfg.TCP.Advertise = "", listener.Addr().String()
	tr, err := New(cfg)
	transporttest.Must(t, err)
	mux := http.NewServeMux()
	mux.Handle(DefaultPath, tr)
	server := &http.Server{Handler: mux, TLSConfig: secure, ErrorLog: log.New(io.Discard, "", 0)}
	if middleware != nil {
		server.Handler = middleware(mux)
	}
	if secure != nil {
		go server.ServeTLS(listener, "", "")
	} else {
		go server.Serve(listener)
	}
	return application{tr, server, listener}
}

func (a application) Close(ctx context.Context) error {
	defer a.listener.Close() // the server may not have started using the listener
	defer a.server.Close()
	return a.Transport.Close(ctx)
}

func TestConnectionReports(t *testing.T) {
	t.Parallel()
	for _, version := range []Version{Version1, Version2} {
		t.Run(string(version), func(t *testing.T) {
			wires.CheckConnectionReports(t, func(cfg tcp.Config) (transport.Transport, error) {
				return New(Config{TCP: cfg, Version: version})
			})
		})
	}
}
