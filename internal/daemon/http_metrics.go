package daemon

import (
	"net/http"
	"path"
	"strings"

	"github.com/coordd/coordd/internal/config"
)

// requireToken passes only requests with a console token to next, and rejects the others with the
// given advice. It returns nil if the node has no token file.
func (d *Daemon) requireToken(next http.Handler, advice string) http.Handler {
	if !d.cfg.HasTokens() {
		return nil
	}
	proxies := d.trustedProxies()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch api := d.api.Load(); {
		case api == nil:
			http.Error(w, "loading", http.StatusServiceUnavailable)
		case api.AuthorizeMetrics(w, proxies.resolve(r), advice):
			next.ServeHTTP(w, r)
		}
	})
}

// The advice for a request without a token.
const (
	forwardedAdvice = "send a bearer token from --console-token-file"
	remoteAdvice    = forwardedAdvice + ", or a client certificate from `coordd pki issue --client NAME`"
)

// protectForwardedMetrics requires a token for the metrics and profiles that a trusted proxy
// requests for a caller. The address and the certificate of such a request are the proxy's own.
func (d *Daemon) protectForwardedMetrics(next http.Handler) http.Handler {
	byToken := d.requireToken(next, forwardedAdvice)
	if byToken == nil {
		return next
	}
	proxies := d.trustedProxies()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := path.Clean("/" + r.URL.Path) // as the console does
		protected := page == "/metrics" || d.cfg.Pprof && strings.HasPrefix(page+"/", "/debug/pprof/")
		if protected && hasForwardingHeader(r) && proxies.sent(r) {
			byToken.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (d *Daemon) trustedProxies() trustedProxies {
	proxies, _ := config.ParseTrustedProxies(d.cfg.HTTPTrustedProxies) // Config.Complete has validated the list
	return proxies
}
