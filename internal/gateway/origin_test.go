package gateway

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// requestFrom sends a browser-like request to a gateway that allows the given origins.
func requestFrom(origin, site, host string, origins ...string) *httptest.ResponseRecorder {
	g := New(Config{Origins: origins})
	defer g.Close()
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodOptions, Base+"/locks/x", nil)
	r.Host = host
	r.Header.Set("Origin", origin)
	r.Header.Set("Sec-Fetch-Site", site)
	g.ServeHTTP(w, r)
	return w
}

func TestOriginCheckBehindProxies(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, origin, site, host, listed string
		allowed                          bool
	}{
		{"the proxy rewrites Host", "https://locks.example.org", "same-origin", "127.0.0.1:8411", "", true},
		{"the proxy adds the default port", "http://locks.example.org", "", "locks.example.org:80", "", true},
		{"TLS termination", "https://locks.example.org", "", "locks.example.org:443", "", true},
		{"listed with the default port", "https://ops.example.org", "same-site", "locks.example.org", "https://ops.example.org:443", true},
		{"listed with another port", "https://ops.example.org", "same-site", "locks.example.org", "https://ops.example.org:80", false},
		{"sibling host", "https://ops.example.org", "same-site", "locks.example.org", "", false},
		{"another port", "https://locks.example.org:8443", "same-site", "locks.example.org", "", false},
		{"another site", "https://other.example", "cross-site", "127.0.0.1:8411", "", false},
		{"no Sec-Fetch-Site", "http://other.example", "", "127.0.0.1:8411", "", false},
	} {
		if w := requestFrom(tc.origin, tc.site, tc.host, tc.listed); (w.Code != http.StatusForbidden) != tc.allowed {
			t.Errorf("%s: %d %s", tc.name, w.Code, w.Body)
		}
	}
}

func TestOriginAdviceWorks(t *testing.T) {
	t.Parallel()
	advice := regexp.MustCompile(`--http-origins ([^ "]+)`)
	for _, origin := range []string{"http://locks.example.org", "https://locks.example.org:8443", "http://[::1]:3000"} {
		m := advice.FindStringSubmatch(requestFrom(origin, "", "node").Body.String())
		if m == nil || !CheckOrigin(m[1]) || requestFrom(origin, "", "node", m[1]).Code == http.StatusForbidden {
			t.Errorf("%s: the advice %q does not work", origin, m)
		}
	}
	if w := requestFrom("null", "", "node"); w.Code != http.StatusForbidden || advice.MatchString(w.Body.String()) {
		t.Errorf("an origin that cannot be listed: %d %s", w.Code, w.Body)
	}
}

func TestOriginRejectionHasReason(t *testing.T) {
	t.Parallel()
	for _, origin := range []string{"http://locks.example.org", "null"} {
		body := requestFrom(origin, "", "node").Body.String()
		if want := `"reason":"origin_not_allowed"`; !strings.Contains(body, want) {
			t.Errorf("request from %s: got %s, want %s", origin, body, want)
		}
	}
}
