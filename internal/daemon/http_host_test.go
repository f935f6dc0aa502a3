package daemon

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
)

func TestHTTPMisdirectedRequestAdviceWorks(t *testing.T) {
	t.Parallel()
	ask := func(host, advertised string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Host = host
		checkHost(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), advertised).ServeHTTP(w, r)
		return w
	}
	for _, host := range []string{"locks.example.org", "Locks.Example.org.", "locks.example.org:8443", "locks.example.org:", "coordd_nodes"} {
		_, advice, _ := strings.Cut(strings.TrimSpace(ask(host, "").Body.String()), "--http-advertise ")
		if err := config.CheckAddress(advice, false); err != nil {
			t.Errorf("Host %s: the node rejects its own advice: %v", host, err)
		}
		if w := ask(host, advice); w.Code != http.StatusOK {
			t.Errorf("Host %s with --http-advertise %s: %d %s", host, advice, w.Code, w.Body)
		}
	}
	if w := ask("a;b", ""); w.Code != http.StatusMisdirectedRequest || strings.Contains(w.Body.String(), "--http-advertise") {
		t.Errorf("an invalid host: %d %s, want 421 without the advice", w.Code, w.Body)
	}
}
