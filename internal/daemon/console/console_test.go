package console

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func get(t *testing.T, h http.Handler, method, target string) (int, string, http.Header) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	b, err := io.ReadAll(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	return w.Code, string(b), w.Result().Header
}

func testHandler(checks ...Check) http.Handler {
	live := Check{"process", func(context.Context) error { return nil }}
	return Handler(Config{Live: live, Ready: checks, Metrics: http.NotFoundHandler()})
}

func TestLivenessDoesNotDependOnReadiness(t *testing.T) {
	t.Parallel()
	h := testHandler(Check{"read", func(context.Context) error { return errors.New("no leader\nis known") }})
	if code, body, _ := get(t, h, "GET", "/livez"); code != 200 || body != "ok" {
		t.Errorf("/livez: %d %q", code, body)
	}
	if code, body, _ := get(t, h, "GET", "/readyz"); code != 503 || !strings.Contains(body, "[-]read failed: no leader is known\n") {
		t.Errorf("/readyz: %d %q", code, body)
	}
}

func TestLivenessFailsForStalledProcess(t *testing.T) {
	t.Parallel()
	h := Handler(Config{Live: Check{"process", func(context.Context) error { return errors.New("stalled") }}, Metrics: http.NotFoundHandler()})
	if code, body, _ := get(t, h, "GET", "/livez"); code != 503 || !strings.Contains(body, "[-]process failed: stalled\n") {
		t.Errorf("/livez: %d %q", code, body)
	}
}

func TestReadinessNamesItsChecks(t *testing.T) {
	t.Parallel()
	bad := errors.New("lost")
	h := testHandler(Check{"member", func(context.Context) error { return nil }}, Check{"nats", func(context.Context) error { return bad }})
	for _, tc := range []struct {
		target string
		code   int
		want   string
	}{
		{"/readyz", 503, "[+]member ok\n[-]nats failed: lost\nreadyz check failed\n"},
		{"/readyz?exclude=nats", 200, "ok"},
		{"/readyz?verbose&exclude=nats", 200, "[+]member ok\n[+]nats excluded: ok\nreadyz check passed\n"},
		{"/readyz?exclude=nats&exclude=member", 200, "ok"},
		{"/readyz?verbose&exclude=nats&exclude=none", 200, "[+]member ok\n[+]nats excluded: ok\nwarn: cannot exclude unknown check \"none\"\nreadyz check passed\n"},
	} {
		if code, body, _ := get(t, h, "GET", tc.target); code != tc.code || body != tc.want {
			t.Errorf("%s: %d %q, want %d %q", tc.target, code, body, tc.code, tc.want)
		}
	}
	for _, path := range []string{"/readyz", "/livez", "/metrics", "/", "/main.js"} {
		if code, _, head := get(t, h, "POST", path); code != 405 || head.Get("Allow") == "" {
			t.Errorf("POST %s: %d", path, code)
		}
	}
}

func TestHealthCheckTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := testHandler(Check{"read", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }})
		if code, body, _ := get(t, h, "GET", "/readyz"); code != 503 || !strings.Contains(body, "[-]read failed: context deadline exceeded") {
			t.Errorf("%d %q", code, body)
		}
	})
}

// TestPageIsSelfContained follows all references between the console's files. Each must exist on
// this host, and no file may contain inline scripts or styles, or turn text into markup.
func TestPageIsSelfContained(t *testing.T) {
	t.Parallel()
	named := regexp.MustCompile(`(?:src="|href="|from '|url\()([^"')]+)|'([\w-]+\.svg)'`)
	inline := regexp.MustCompile(`<script>|<style|\sstyle=|\son\w+="|javascript:|innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|new Function|https?://\w`)
	h, seen := testHandler(), map[string]bool{}
	for next := []string{"/"}; len(next) > 0; next = next[1:] {
		if seen[next[0]] {
			continue
		}
		seen[next[0]] = true
		code, body, head := get(t, h, "GET", next[0])
		want := cmp.Or(types[path.Ext(next[0])], "text/html") + "; charset=utf-8"
		if code != 200 || head.Get("Content-Type") != want || head.Get("X-Content-Type-Options") != "nosniff" || head.Get("Content-Security-Policy") != policy {
			t.Errorf("%s: %d %v", next[0], code, head)
		}
		if bad := inline.FindString(strings.ReplaceAll(body, "http://www.w3.org/2000/svg", "")); bad != "" {
			t.Errorf("%s has %q", next[0], bad)
		}
		for _, m := range named.FindAllStringSubmatch(body, -1) {
			if to := m[1] + m[2]; strings.Contains(to, "//") || strings.Contains(to, ":") {
				t.Errorf("%s names another host: %s", next[0], to)
			} else if !strings.HasPrefix(to, "#") {
				next = append(next, path.Join("/", to))
			}
		}
	}
	files, err := page.ReadDir("page")
	if err != nil || len(files) != len(seen) {
		t.Errorf("%d files are served, and the page uses %v (%v)", len(files), slices.Sorted(maps.Keys(seen)), err)
	}
	if code, body, _ := get(t, h, "GET", "/api/v1/locks"); code != 404 || !strings.Contains(body, `"code":"NOT_FOUND"`) {
		t.Errorf("%d %s", code, body)
	}
}

// TestContentSecurityPolicyIsStrict lists the sources that the policy must not allow.
func TestContentSecurityPolicyIsStrict(t *testing.T) {
	t.Parallel()
	for _, want := range []string{"default-src 'none'", "script-src 'self'", "connect-src 'self'", "frame-ancestors 'none'", "base-uri 'none'", "require-trusted-types-for 'script'"} {
		if !strings.Contains(policy+";", want+";") {
			t.Errorf("%q lacks %s", policy, want)
		}
	}
	if regexp.MustCompile(`unsafe|\*|https?:|data:|blob:`).MatchString(policy) {
		t.Errorf("%q allows more than the page needs", policy)
	}
}

func TestProfilingIsOffByDefault(t *testing.T) {
	t.Parallel()
	if code, _, _ := get(t, testHandler(), "GET", "/debug/pprof/"); code != 404 {
		t.Errorf("pprof is served although disabled: %d", code)
	}
	h := Handler(Config{Metrics: http.NotFoundHandler(), Pprof: true})
	if code, _, _ := get(t, h, "GET", "/debug/pprof/"); code != 200 {
		t.Errorf("pprof: %d", code)
	}
}

func TestHandlerDoesNotRedirectUncleanPaths(t *testing.T) {
	t.Parallel()
	h := Handler(Config{Metrics: http.NotFoundHandler(), Pprof: true})
	for target, want := range map[string]int{
		"//api/v1/locks/a%2Fb": 404, "/x/../api/v1/locks/a%20b": 404, "/./api/v1/locks/%C3%A4": 404, "/x//y/": 404,
		"//readyz": 200, "//": 200, "//main.js": 200, "//debug/pprof/": 200,
	} {
		if code, _, head := get(t, h, "GET", "http://node"+target); code != want || head.Get("Location") != "" {
			t.Errorf("%s: status %d, Location %q; want %d and no redirect", target, code, head.Get("Location"), want)
		}
	}
	if _, _, head := get(t, h, "GET", "/debug/pprof"); head.Get("Location") != "pprof/" {
		t.Errorf("/debug/pprof redirects to %q, want a relative URL", head.Get("Location"))
	}
}

// An absolute path would leave the prefix under which a proxy serves the page.
func TestPageUsesRelativeURLs(t *testing.T) {
	t.Parallel()
	absolute := regexp.MustCompile(`(?:src="|href="|from '|url\(|fetch\(.)/|['"}` + "`" + `]/(?:api/|readyz)`)
	files, err := page.ReadDir("page")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if body, err := page.ReadFile("page/" + f.Name()); err != nil || absolute.Match(body) {
			t.Errorf("%s has the absolute URL %q (%v)", f.Name(), absolute.Find(body), err)
		}
	}
}
