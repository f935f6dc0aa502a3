package daemon

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/console"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// httpAccess requires remote HTTP clients to use TLS and present a certificate issued for this
// cluster. /livez and /readyz require only TLS, because probes have no certificate.
type httpAccess struct {
	next       http.Handler
	log        hclog.Logger
	origins    []string
	trustLocal bool // local callers need neither TLS nor a certificate
	// requiresLogin is set if NATS authenticates clients. The API and the console then need no
	// certificate.
	requiresLogin  bool
	metricsByToken http.Handler // serves /metrics without a certificate; may be nil
	// stillValid verifies a certificate again, because a connection can outlive its certificate or CA.
	stillValid func([]*x509.Certificate) bool

	proxyWarning sync.Once
}

func (a *httpAccess) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(connKey{}).(*optionalTLSConn)
	secure := c.secure.Load() != nil
	probe := r.URL.Path == "/livez" || r.URL.Path == "/readyz"
	switch {
	case probe && (secure || c.local):
	case c.local && a.trustLocal:
		a.warnAboutProxy(r)
	case !secure:
		w.Header().Set(verb.HeaderReason, verb.ReasonTLSRequired)
		http.Error(w, "HTTPS required", http.StatusBadRequest)
		return
	case a.requiresLogin && (gateway.Serves(r) || console.Serves(r)):
	case c.certErr == nil:
		if !a.stillValid(c.chain) {
			gateway.Reconnect(w, r, a.origins)
			return
		}
	case r.URL.Path == "/metrics" && a.metricsByToken != nil:
		if r.Header.Get("Authorization") == "" {
			c.reportCertificate()
		}
		a.metricsByToken.ServeHTTP(w, r)
		return
	default:
		c.reportCertificate()
		text := "client certificate required: create one with `coordd pki issue --client NAME`"
		if !errors.Is(c.certErr, credentials.ErrNoCertificate) {
			text += fmt.Sprintf(" (the presented certificate was ignored: %v)", c.certErr)
		}
		http.Error(w, text, http.StatusForbidden)
		return
	}
	a.next.ServeHTTP(w, r)
}

// warnAboutProxy logs the first forwarded request that counts as local. The node cannot reject the
// request, because the proxy may terminate TLS and authenticate its callers.
func (a *httpAccess) warnAboutProxy(r *http.Request) {
	if !hasForwardingHeader(r) {
		return
	}
	a.proxyWarning.Do(func() {
		a.log.Warn("a proxy on this host gives its callers local access, which includes metrics and profiles " +
			"unless the node has a token file and lists the proxy in --http-trusted-proxies; " +
			"set --http-trust-local=false unless the proxy authenticates them")
	})
}

// isLocal reports whether both ends of a connection are loopback addresses. The source alone proves
// nothing: Istio's sidecar delivers remote connections from 127.0.0.6 to the pod's address.
func isLocal(c net.Conn) bool {
	return config.IsLoopback(c.RemoteAddr().String()) && config.IsLoopback(c.LocalAddr().String())
}
