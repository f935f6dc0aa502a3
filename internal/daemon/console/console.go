package console

import (
	"embed"
	"encoding/json"
	"io/fs"
	"net/http"
	"net/http/pprof"
	"path"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Config configures [Handler].
type Config struct {
	// Live is the /livez check. It must not depend on the cluster's state.
	Live Check
	// Ready holds the /readyz checks, in display order.
	Ready []Check
	// Metrics serves /metrics.
	Metrics http.Handler
	// Pprof adds Go's profiles under /debug/pprof/.
	Pprof bool
}

// page holds the web console. The console fetches all data from the API, so a node can serve it
// while still starting.
//
//go:embed page/*.html page/*.css page/*.js page/*.svg
var page embed.FS

// types maps file extensions to content types. The host's MIME table is not used, because it may
// contain values that browsers reject.
var types = map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}

// Handler returns the handler for health checks, metrics and the web console.
func Handler(cfg Config) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/livez", healthHandler("livez", liveLimit, []Check{cfg.Live}))
	mux.HandleFunc("/readyz", healthHandler("readyz", readyLimit, cfg.Ready))
	mux.HandleFunc("/metrics", func(w http.ResponseWriter, r *http.Request) {
		if onlyReads(w, r) {
			cfg.Metrics.ServeHTTP(w, r)
		}
	})
	servePage(mux)
	mux.HandleFunc("/", notFound)
	if cfg.Pprof {
		mux.HandleFunc("/debug/pprof", func(w http.ResponseWriter, _ *http.Request) {
			// Use a relative URL to preserve a proxy's path prefix.
			w.Header().Set("Location", "pprof/")
			w.WriteHeader(http.StatusMovedPermanently)
		})
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return withSafeHeaders(withCleanPath(mux))
}

// withCleanPath serves a path such as //readyz without a redirect. ServeMux's redirect to the clean
// path would drop a proxy's path prefix and escape the path twice, so an API client that followed
// the redirect would acquire a different lock.
func withCleanPath(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clean := path.Clean("/" + r.URL.Path)
		if clean != "/" && strings.HasSuffix(r.URL.Path, "/") {
			clean += "/"
		}
		if clean != r.URL.Path {
			r = r.Clone(r.Context())
			r.URL.Path = clean
			r.URL.RawPath = ""
		}
		next.ServeHTTP(w, r)
	})
}

// servePage serves each console file under its name, and index.html as /.
func servePage(mux *http.ServeMux) {
	names, err := fs.Glob(page, "page/*")
	if err != nil {
		panic(err) // fails only if the pattern is malformed
	}
	for _, name := range names {
		at := "/" + path.Base(name)
		if at == "/index.html" {
			at = "/{$}"
		}
		mux.HandleFunc(at, func(w http.ResponseWriter, r *http.Request) {
			if onlyReads(w, r) {
				w.Header().Set("Content-Type", types[path.Ext(name)]+"; charset=utf-8")
				// Read on demand, so that idle nodes do not keep a copy of the embedded file.
				body, _ := page.ReadFile(name)
				_, _ = w.Write(body) // fails only if the client disconnected
			}
		})
	}
}

// notFound responds with a 404 in the API's error format, which API callers expect.
func notFound(w http.ResponseWriter, r *http.Request) {
	e := coorddv1.NewError(coorddv1.CodeNotFound, "path "+r.URL.Path+" not found")
	body, err := json.Marshal(map[string]any{"error": map[string]any{"code": e.Code, "number": e.Number,
		"message":   e.Message,
		"retryable": e.Retryable, "leader": "", "details": map[string]any{}}})
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusNotFound)
	_, _ = w.Write(append(body, '\n')) // fails only if the client disconnected
}

// policy is the content security policy, which allows the console to access only its own node.
// Trusted Types prevent text such as a lock name from being interpreted as markup or script.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// withSafeHeaders sets the security and caching headers.
func withSafeHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

// Serves reports whether r requests one of the console's static files, which contain no cluster
// data.
func Serves(r *http.Request) bool {
	if r.URL.Path == "/" {
		return true
	}
	_, err := fs.Stat(page, "page/"+path.Base(r.URL.Path))
	return err == nil && r.URL.Path == "/"+path.Base(r.URL.Path)
}
