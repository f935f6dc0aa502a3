package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// readyLimit is the timeout for one run of the readiness checks. liveLimit is longer, because the
// prober has its own timeout and a node must not be restarted just because its host is CPU-starved.
const (
	readyLimit = time.Second
	liveLimit  = 10 * time.Second
)

// Check is a named health check. Run returns nil on success, or the reason for the failure.
type Check struct {
	Name string
	Run  func(ctx context.Context) error
}

// outcome is the result of one check.
type outcome struct {
	name     string
	err      error
	excluded bool
}

// runChecks concurrently runs all checks that are not excluded. A timeout counts as a failure.
func runChecks(ctx context.Context, limit time.Duration, checks []Check, exclude []string) []outcome {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out := make([]outcome, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		out[i].name = c.Name
		if slices.Contains(exclude, c.Name) {
			out[i].excluded = true
			continue
		}
		wg.Go(func() {
			out[i].err = c.Run(ctx)
		})
	}
	wg.Wait()
	return out
}

// healthHandler serves the result of named checks.
func healthHandler(name string, limit time.Duration, checks []Check) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !onlyReads(w, r) {
			return
		}
		q := r.URL.Query()
		// Ignore cancellation of r.Context, because a probe may half-close its connection and still
		// read the response.
		results := runChecks(context.WithoutCancel(r.Context()), limit, checks, q["exclude"])
		var b strings.Builder
		ok := true
		for _, o := range results {
			switch {
			case o.excluded:
				fmt.Fprintf(&b, "[+]%s excluded: ok\n", o.name)
			case o.err != nil:
				ok = false
				fmt.Fprintf(&b, "[-]%s failed: %s\n", o.name, oneLine(o.err.Error()))
			default:
				fmt.Fprintf(&b, "[+]%s ok\n", o.name)
			}
		}
		for _, e := range q["exclude"] {
			if !slices.ContainsFunc(checks, func(c Check) bool { return c.Name == e }) {
				fmt.Fprintf(&b, "warn: cannot exclude unknown check %q\n", e)
			}
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if !ok {
			fmt.Fprintf(&b, "%s check failed\n", name)
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if q.Has("verbose") {
			fmt.Fprintf(&b, "%s check passed\n", name)
		} else {
			b.Reset()
			b.WriteString("ok")
		}
		_, _ = w.Write([]byte(b.String())) // fails only if the client disconnected
	}
}

// oneLine collapses white space, so that a reason fits on one line.
func oneLine(s string) string {
	return strings.Join(strings.Fields(s), " ")
}

// onlyReads rejects methods other than GET and HEAD.
func onlyReads(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return true
	}
	w.Header().Set("Allow", "GET, HEAD")
	http.Error(w, "method not allowed: use GET or HEAD", http.StatusMethodNotAllowed)
	return false
}
