package daemon

import (
	"net/http"
	"path"
	"strings"

	"github.com/coordd/coordd/internal/daemon/config"
)

// requireToken passes only requests with a console token to next. It returns nil if the node has no
// token file.
func (d *Daemon) requireToken(next http.Handler) http.Handler {
	if !d.cfg.HasTokens() {
		return nil
	}
	proxies := d.trustedProxies()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		alternative := "a client certificate from `coordd pki issue --client NAME`"
		if hasForwardingHeader(r) && proxies.sent(r) {
			alternative = "" // the certificate would be the proxy's own
		}
		switch api := d.api.Load(); {
		case api == nil:
			http.Error(w, "loading", http.StatusServiceUnavailable)
		case api.AuthorizeMetrics(w, proxies.resolve(r), alternative):
			next.ServeHTTP(w, r)
		}
	})
}

// protectForwardedMetrics requires a token for the metrics and profiles that a trusted proxy
// requests for a caller. The address and the certificate of such a request are the proxy's own.
func (d *Daemon) protectForwardedMetrics(next http.Handler) http.Handler {
	byToken := d.requireToken(next)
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
