package server

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// send sends a request, and reads the response to its end in the background. The channel receives
// the status, or 0 if the request fails.
func send(t *testing.T, web *httptest.Server, method, path string) <-chan int {
	r, err := http.NewRequestWithContext(t.Context(), method, web.URL+"/api/v1"+path, nil)
	testenv.Must(t, err)
	status := make(chan int, 1)
	go func() {
		defer close(status)
		if response, err := web.Client().Do(r); err == nil {
			defer response.Body.Close()
			status <- response.StatusCode
			_, _ = io.Copy(io.Discard, response.Body)
		}
	}()
	return status
}

func serve(t *testing.T, h http.Handler) *httptest.Server {
	web := httptest.NewUnstartedServer(h)
	web.EnableHTTP2 = strings.HasSuffix(t.Name(), "HTTP2")
	web.StartTLS()
	t.Cleanup(web.Close)
	return web
}

func wantStatus(t *testing.T, operation string, got, want int) {
	t.Helper()
	if got != want {
		t.Errorf("%s returned status %d, want %d", operation, got, want)
	}
}

func TestShutdownEndsOnlyItsOwnLongRequests(t *testing.T) {
	t.Parallel()
	s := startReady(t, single(t))
	for _, name := range []string{"HTTP1", "HTTP2"} {
		t.Run(name, func(t *testing.T) {
			held := lock(t, connect(t, s), name)
			wait := func(web *httptest.Server, owner string) <-chan int {
				status := send(t, web, "POST", "/locks/"+name+"?ttl=1h&wait=5m&owner="+owner)
				testenv.Eventually(t, owner+" in the queue", func() bool {
					_, body := request(s.Handler(), "GET", "/api/v1/locks/"+name)
					return strings.Contains(body, owner)
				})
				return status
			}
			web := serve(t, s.Handler())
			surviving := wait(serve(t, s.Handler()), "surviving")
			ended := wait(web, "interrupted")
			for _, path := range []string{"/locks/x/events", "/members/events"} {
				wantStatus(t, path, <-send(t, web, "GET", path), http.StatusOK)
			}
			testenv.Must(t, web.Config.Shutdown(bounded(t)))
			wantStatus(t, "the wait on the stopped server", <-ended, http.StatusServiceUnavailable)
			testenv.Must(t, held.Unlock(bounded(t)))
			wantStatus(t, "the wait on the other server", <-surviving, http.StatusOK)
		})
	}
}

func TestShutdownEndsStreamThatMiddlewareDelayed(t *testing.T) {
	t.Parallel()
	s := startReady(t, single(t))
	arrived := make(chan struct{})
	shutdown, begin := context.WithCancel(t.Context())
	web := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-shutdown.Done()
		s.Handler().ServeHTTP(w, r)
	}))
	web.Config.RegisterOnShutdown(begin)
	send(t, web, "GET", "/locks/x/events")
	<-arrived
	if err := web.Config.Shutdown(bounded(t)); err != nil {
		t.Errorf("Shutdown returned %v, want nil", err)
	}
}

func TestHandlerReadsAuthorizationWithoutUsers(t *testing.T) {
	t.Parallel()
	s := startReady(t, single(t))
	for header, want := range map[string]int{"": 200, "Basic YTpi": 200, "Bearer host": 401, "Digest host": 401} {
		for path, want := range map[string]int{"/api/v1/locks": want, "/livez": 200, "/metrics": 200, "/": 200} {
			r := httptest.NewRequest("GET", path, nil)
			r.Header.Set("Authorization", header)
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, r)
			wantStatus(t, path+" with Authorization: "+header, w.Code, want)
		}
	}
}

func TestNodeIgnoresLaterWorkingDirectory(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	tokens := filepath.Join(home, "tokens")
	testenv.Must(t, os.WriteFile(tokens, []byte(strings.Repeat("a", 40)), 0o600))
	cfg := inProfile(t, testenv.Production(t), single(t))
	cfg.DataDir = "data"
	cfg.Settings["console-token-file"] = "tokens"
	cfg.Settings["compaction-entries"] = "100"
	s := startReady(t, cfg)
	t.Chdir(t.TempDir())
	if _, _, err := s.node.Config().LoadTokens(); err != nil {
		t.Errorf("reloading the tokens returned %v, want nil", err)
	}
	c := connect(t, s)
	for range 60 {
		testenv.Must(t, lock(t, c, "orders").Unlock(bounded(t)))
	}
	testenv.Eventually(t, "a snapshot in the data directory", func() bool {
		snapshots, _ := os.ReadDir(filepath.Join(home, "data", "snapshots"))
		return len(snapshots) > 0
	})
	testenv.Must(t, s.Stop(bounded(t)))
}
