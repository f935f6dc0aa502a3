package gateway

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
)

var streamPaths = []string{"/locks/x/events", "/elections/x/events", "/events", "/sessions/1/events", "/members/events"}

// TestStreamRequestsSurviveAnUnavailableNode checks the status and the CORS header, either of
// which can close an EventSource permanently.
func TestStreamRequestsSurviveAnUnavailableNode(t *testing.T) {
	t.Parallel()
	const page = "https://ops.example.org"
	origins := []string{page}
	failing := func(err error) *Gateway {
		g := New(Config{Origins: origins, Connect: func(Login, ...nats.Option) (*nats.Conn, error) { return nil, err }})
		t.Cleanup(g.Close)
		return g
	}
	stopped := failing(errors.New("unused"))
	stopped.Close()
	request := func(h http.Handler, path, origin string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", Base+path, nil)
		r.Header.Set("Origin", origin)
		h.ServeHTTP(w, r)
		return w
	}
	for state, h := range map[string]http.Handler{
		"loading":      http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { Unavailable(w, r, origins, "loading") }),
		"stopping":     stopped,
		"without NATS": failing(nats.ErrNoServers),
	} {
		for _, path := range streamPaths {
			w := request(h, path, page)
			if w.Code != 200 || w.Header().Get("Content-Type") != eventStream || w.Header().Get("Access-Control-Allow-Origin") != page ||
				!strings.HasPrefix(w.Body.String(), "retry: ") || strings.Contains(w.Body.String(), "event:") {
				t.Errorf("%s, %s: %d %v %q", state, path, w.Code, w.Header(), w.Body)
			}
		}
		if w := request(h, "/locks/x", page); w.Code != 503 {
			t.Errorf("%s: a plain read got %d, want 503", state, w.Code)
		}
		if w := request(h, "/events", "https://other.example.org"); w.Code != 403 {
			t.Errorf("%s: a foreign page got %d, want 403", state, w.Code)
		}
	}
	if w := request(failing(nats.ErrAuthorization), "/events", page); w.Code != 401 {
		t.Errorf("a rejected login got %d, want 401", w.Code)
	}
}
