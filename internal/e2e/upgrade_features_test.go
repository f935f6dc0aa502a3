//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"sync/atomic"

	"github.com/coordd/coordd/internal/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// feature is a part of the upgrade load that not every release supports.
type feature interface {
	// operate performs one operation of the load.
	operate(ctx context.Context) error
	// verify checks that c has all state that the feature has created. No load runs meanwhile.
	verify(ctx context.Context, c *cluster) error
}

// newFeature sets up a feature on a cluster that still runs the release.
type newFeature func(ctx context.Context, w *workload) feature

// httpHolds acquires and releases locks over HTTP, and keeps one hold for the whole test.
type httpHolds struct {
	w    *workload
	web  *httpClient
	key  string // idempotency key of the request that acquired kept
	kept httpHeld
}

func newHTTPHolds(ctx context.Context, w *workload) feature {
	transport := newHTTPTransport()
	w.t.Cleanup(transport.CloseIdleConnections)
	web := &httpClient{http: &http.Client{Transport: transport}, nodes: w.nodes, repeats: new(atomic.Int64)}
	f := &httpHolds{w: w, web: web, key: rand.Text()}
	var err error
	f.kept, err = f.acquireKept(ctx, web)
	testenv.Must(w.t, err)
	return f
}

// keptOverHTTP is outside the prefix "held/" of the locks that NATS clients keep.
const keptOverHTTP = "kept/http"

// acquireKept sends the same request every time.
func (f *httpHolds) acquireKept(ctx context.Context, web *httpClient) (held httpHeld, err error) {
	params := url.Values{"ttl": {"1h"}, "owner": {"http-holder"}}
	header := http.Header{"Idempotency-Key": {f.key}}
	_, err = web.ask(ctx, 0, http.MethodPost, lockPath(keptOverHTTP), params, header, &held)
	return held, err
}

// operate competes with the NATS clients for their locks.
func (f *httpHolds) operate(ctx context.Context) error {
	name, call := f.w.pick(), f.w.hist.Now()
	l, err := f.web.lock(ctx, name, "http-client", upgradeTTL, httpWait)
	if err != nil {
		return fmt.Errorf("acquire over HTTP: %w", err)
	}
	h := models.Hold{Name: name, Fence: l.fence, Count: 1}
	sure := f.w.hist.took(name, httpFirst, models.Op{Holds: []models.Hold{h}}, call)
	f.w.hist.letGo(ctx, name, httpFirst, l, sure, models.Release, h)
	return nil
}

// verify checks that the token renews the hold, and that a retry of the request returns that hold.
func (f *httpHolds) verify(ctx context.Context, c *cluster) error {
	web := &httpClient{http: f.web.http, nodes: c.nodes, repeats: f.web.repeats}
	hold := &httpHold{c: web, path: lockPath(keptOverHTTP), token: f.kept.Token, fence: f.kept.Fence}
	if err := hold.renew(ctx); err != nil {
		return fmt.Errorf("renew %s: %w", keptOverHTTP, err)
	}
	again, err := f.acquireKept(ctx, web)
	if err != nil {
		return fmt.Errorf("retry the request for %s: %w", keptOverHTTP, err)
	}
	if again.Token != f.kept.Token || again.Fence != f.kept.Fence {
		return fmt.Errorf("a retry of the request for %s returned %+v, want %+v", keptOverHTTP, again, f.kept)
	}
	return nil
}

// marks runs one job per key, each of which leaves a completion record.
type marks struct {
	client *client.Client
	fences map[string]uint64 // by key: the fence under which the job ran
}

const markedLock = "upgrade-job"

func newMarks(ctx context.Context, w *workload) feature {
	c, err := w.connect(ctx, "job-runner")
	testenv.Must(w.t, err)
	w.t.Cleanup(func() { _ = c.Close() }) // after a failure the cluster may be down
	f := &marks{client: c, fences: map[string]uint64{}}
	testenv.Must(w.t, f.operate(ctx))
	return f
}

func jobKey(n int) string { return fmt.Sprint("key-", n) }

// operate runs the job of a new key, and checks that the first job does not run again.
func (f *marks) operate(ctx context.Context) error {
	key := jobKey(len(f.fences))
	var fence uint64
	if _, err := f.client.Once(ctx, markedLock, key, func(_ context.Context, l *client.Lock) error {
		fence = l.Fence()
		return nil
	}); err != nil {
		return err
	}
	f.fences[key] = fence
	_, err := f.client.Once(ctx, markedLock, jobKey(0), func(context.Context, *client.Lock) error {
		return fmt.Errorf("job %s ran twice", jobKey(0))
	})
	return err
}

// verify checks that every job has its mark, with the fence under which the job ran.
func (f *marks) verify(ctx context.Context, c *cluster) error {
	reader, err := client.Connect(ctx, c.urls())
	if err != nil {
		return err
	}
	defer reader.Close()
	got := map[string]uint64{}
	for m, err := range reader.ListMarks(ctx, markedLock) {
		if err != nil {
			return err
		}
		got[m.Key] = m.Fence
	}
	if !maps.Equal(got, f.fences) {
		return fmt.Errorf("the fences of the marks are %v, want %v", got, f.fences)
	}
	c.t.Logf("all %d marks are present", len(got))
	return nil
}
