package daemon_test

import (
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// Released in 0.5.0 and frozen: operators rely on the token to protect what a listed proxy forwards.
func TestForwardedMetricsAndProfilesRequireToken(t *testing.T) {
	t.Parallel()
	const token = "0123456789abcdef"
	for name, tc := range map[string]struct {
		tls, tokens bool
		proxy       string
		want        int // for a forwarded request without a token
	}{
		"TLS":            {tls: true, tokens: true, proxy: "127.0.0.1", want: 401},
		"plaintext":      {tokens: true, proxy: "127.0.0.1", want: 401},
		"no token file":  {proxy: "127.0.0.1", want: 200},
		"unlisted proxy": {tokens: true, proxy: "192.0.2.1", want: 200},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := nodetest.SingleConfig(t, "n1")
			cfg.Pprof = true
			cfg.HTTPTrustedProxies = []string{tc.proxy}
			if tc.tokens {
				cfg.ConsoleTokenFile = nodetest.UsersFile(t, token)
			}
			var proxyTLS *tls.Config // the proxy's own certificate must not count for its callers
			if tc.tls {
				authority := credentialstest.New(t, "prod")
				withTLS(t, &cfg, authority)
				proxyTLS = presenting(t, authority, "prod", time.Hour)
			}
			r := nodetest.Start(t, cfg)
			r.WaitReady()
			client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: proxyTLS}}
			expect := func(path string, header http.Header, want int) {
				t.Helper()
				request, err := http.NewRequest(http.MethodGet, r.HTTPURL()+path, nil)
				testenv.Must(t, err)
				request.Header = header
				response, err := client.Do(request)
				testenv.Must(t, err)
				response.Body.Close()
				if response.StatusCode != want {
					t.Errorf("GET %s with %v returned %d, want %d", path, header, response.StatusCode, want)
				}
			}
			caller := []string{"192.0.2.7"}
			for _, path := range []string{"/metrics", "//metrics", "/x/../%6detrics", "/debug/pprof/", "/debug//pprof/cmdline"} {
				for _, forwarding := range []string{"X-Forwarded-For", "Forwarded", "X-Real-Ip"} {
					expect(path, http.Header{forwarding: caller}, tc.want)
				}
				expect(path, http.Header{"X-Forwarded-For": caller, "Authorization": {"Bearer " + token}}, 200)
				expect(path, http.Header{}, 200)
			}
			for _, path := range []string{"/livez", "/", "/api/v1/health"} {
				expect(path, http.Header{"X-Forwarded-For": caller}, 200)
			}
		})
	}
}
