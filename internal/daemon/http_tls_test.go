package daemon

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// Remote clients need TLS for every request, and a certificate for all but the health checks.
func TestHTTPRemoteAccessRequiresCertificate(t *testing.T) {
	t.Parallel()
	a := credentialstest.New(t, "prod")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	far := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.RemoteAddr = "192.0.2.7:1"
			next.ServeHTTP(w, r)
		})
	}
	server := &http.Server{ConnContext: withConn, Handler: far(requireTLS(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }), false, nil))}
	done := make(chan error, 1)
	go func() { done <- server.Serve(optionalTLSListener{listener, a.Member(t, "n1").Clients(false)}) }()
	defer func() { server.Close(); <-done }()
	pair := a.Pair(t, credentials.Name{Cluster: "prod", Client: "prometheus"}, time.Hour)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		url   string
		certs []tls.Certificate
		code  int
	}{{"http://%s/livez", nil, 400}, {"https://%s/livez", nil, 200}, {"https://%s/metrics", nil, 403}, {"https://%s/metrics", []tls.Certificate{cert}, 200}} {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: test.certs}}}
		resp, err := client.Get(fmt.Sprintf(test.url, listener.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != test.code {
			t.Errorf("%s with %d certificates: %d, want %d", test.url, len(test.certs), resp.StatusCode, test.code)
		}
	}
}
