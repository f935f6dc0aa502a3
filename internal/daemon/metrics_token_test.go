package daemon_test

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// remoteListener makes loopback connections appear to come from another host.
type remoteListener struct{ net.Listener }

type remoteConn struct{ net.Conn }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 1} }

func asRemote(l net.Listener) net.Listener { return remoteListener{l} }

// serveThrough serves the node's HTTP handler on a wrapped loopback listener, and returns its address.
func serveThrough(t *testing.T, r *nodetest.Node, wrap func(net.Listener) net.Listener) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	done := make(chan error, 1)
	go func() { done <- r.ServeOn(wrap(listener)) }()
	t.Cleanup(func() {
		testenv.Must(t, listener.Close())
		<-done
	})
	return listener.Addr().String()
}

func TestMetricsAcceptTokenOverTLS(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	cfg := nodetest.SingleConfig(t, "n1")
	withTLS(t, &cfg, credentialstest.New(t, "prod"))
	cfg.NATSUsers, cfg.ConsoleTokenFile = nodetest.UsersFile(t, threeUsers), nodetest.UsersFile(t, token)
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	address := serveThrough(t, r, asRemote)

	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for _, test := range []struct {
		scheme, path, authorization string
		status                      int
	}{
		{"https", "/metrics", "Bearer " + token, 200},
		{"https", "/metrics", "", 401},
		{"https", "/metrics", "Bearer " + token + "0", 401},
		{"https", "/metrics", "Basic YTpwYQ==", 403}, // user a, restricted to namespace a
		{"https", "/debug/pprof/", "Bearer " + token, 403},
		{"http", "/metrics", "Bearer " + token, 400},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, test.scheme+"://"+address+test.path, nil)
		testenv.Must(t, err)
		req.Header.Set("Authorization", test.authorization)
		resp, err := client.Do(req)
		testenv.Must(t, err)
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != test.status || strings.Contains(string(body), "coordd_locks_held") != (test.status == 200) {
			t.Errorf("%+v: got %d %.200s", test, resp.StatusCode, body)
		}
	}
}
