package browser

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestConsoleBehindProxy uses the console through a proxy that terminates TLS, rewrites Host, and
// serves the node under two path prefixes.
func TestConsoleBehindProxy(t *testing.T) {
	c := startWithLogins(t, testenv.DefaultProfile(t))
	holder := c.clientAs("worker", "wörk", client.WithOwner("stuck"))
	_, err := holder.Lock(t.Context(), "orders/42")
	testenv.Must(t, err)
	target, err := url.Parse(c.Members[0].HTTPURL)
	testenv.Must(t, err)
	backend := &http.Transport{TLSClientConfig: c.Profile.TLSConfig()}
	t.Cleanup(backend.CloseIdleConnections)
	forward := &httputil.ReverseProxy{Transport: backend, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	var down atomic.Bool
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch prefix := "/" + strings.Split(r.URL.Path, "/")[1]; {
		case prefix != "/prod" && prefix != "/staging":
			t.Errorf("the page requested %s, outside its prefix", r.URL)
		case down.Load() && strings.Contains(r.URL.Path, "/api/"):
			http.Error(w, "<h1>Bad Gateway</h1>", http.StatusBadGateway)
		default:
			http.StripPrefix(prefix, forward).ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)

	b := open(t, proxy.URL+"/prod/#/locks/orders%2F42")
	b.shows("#view", proxy.URL+"/prod/api/v1/locks")
	b.click("#who button", "Log in")
	b.press("chief\tboss")
	b.click("dialog:open button", "Log in")
	b.shows(".holders", "stuck")

	down.Store(true)
	b.shows("#cut-off", "has been unreachable since")
	down.Store(false)
	b.holds(`document.getElementById('cut-off').innerText === ''`)

	b.click("button.danger", "Force")
	b.press("through the proxy")
	b.click("dialog:open button", "Force release")
	b.shows(".timeline", "through the proxy")

	// Another prefix may be another cluster, which must not receive this login.
	b.do(chromedp.Navigate(proxy.URL + "/staging/"))
	b.shows("#view", proxy.URL+"/staging/api/v1/locks")
}
