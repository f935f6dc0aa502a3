//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestUpgradeWithIdempotencyRelease upgrades 0.3.0 while a caller sends Idempotency-Release. The
// nodes must ignore the header while a member is old, so that a rollback stays possible. Afterwards
// they write commands that 0.3.0 cannot read, and 0.3.0 must exit without changing the log.
func TestUpgradeWithIdempotencyRelease(t *testing.T) {
	t.Parallel()
	u := newUpgrade(t, releaseOf("0.3.0"))
	f := newKeyReleases(t.Context(), u).(*keyReleases)
	u.features = append(u.features, f)
	u.loads = append(u.loads, &featureLoad{operate: f.operate})
	last := u.waitLeader(nil)
	first := u.others(last)
	u.underLoad(func() {
		u.restartWith("upgrade", first[0], u.new)
		u.serveUnder(last)
		u.restartWith("upgrade", first[1], u.new)
		u.serveUnder(first[0])
		u.restartWith("downgrade in place", first[0], u.old)
		u.serveUnder(first[0])
		u.restartWith("upgrade", first[0], u.new)
		u.serveUnder(first[1])
		if n := f.rejected.Load(); n > 0 {
			t.Errorf("%d duplicates were rejected while a member ran 0.3.0, want the same grant for all", n)
		}
		u.restartWith("upgrade", last, u.new)
		testenv.Eventually(t, "a duplicate to be rejected", func() bool { return f.rejected.Load() > 0 })
		u.serveUnder(last)
	})
	u.verify(u.cluster, "after the upgrade")

	u.stopAll()
	for _, nd := range u.nodes {
		u.expectRejection(nd, "unsupported command version 8", storedLog)
	}
	u.start(u.nodes...)
	u.verify(u.cluster, "after a restart of all nodes")
	u.finish()
}

// keyReleases releases keyed HTTP locks with Idempotency-Release, which writes commands of version
// 8, and then duplicates each acquire.
type keyReleases struct {
	web      *httpClient
	rejected atomic.Int64 // duplicates that returned NOT_HELD instead of the same grant
}

func newKeyReleases(_ context.Context, u *upgrade) feature {
	transport := newHTTPTransport(u.profile)
	u.t.Cleanup(transport.CloseIdleConnections)
	return &keyReleases{web: &httpClient{http: &http.Client{Transport: transport}, nodes: u.nodes, retries: new(atomic.Int64)}}
}

func (f *keyReleases) operate(ctx context.Context) error {
	f.web.at = (f.web.at + 1) % len(f.web.nodes)
	return f.releaseAndDuplicate(ctx, f.web)
}

// releaseAndDuplicate checks that the duplicate does not acquire the lock again.
func (f *keyReleases) releaseAndDuplicate(ctx context.Context, web *httpClient) error {
	path, key := lockPath("released/http"), rand.Text()
	acquire := func() (held httpHeld, err error) {
		_, err = web.request(ctx, 0, http.MethodPost, path, url.Values{"ttl": {upgradeTTL.String()}}, http.Header{"Idempotency-Key": {key}}, &held)
		return held, err
	}
	held, err := acquire()
	if err != nil {
		return fmt.Errorf("acquire over HTTP: %w", err)
	}
	header := http.Header{"Coordd-Token": {held.Token}, "Idempotency-Release": {key}}
	if _, err := web.request(ctx, 0, http.MethodDelete, path, nil, header, new(struct{})); err != nil {
		return fmt.Errorf("release with Idempotency-Release: %w", err)
	}
	again, err := acquire()
	var reported *httpError
	switch {
	case errors.As(err, &reported) && reported.Code == coorddv1.CodeNotHeld:
		f.rejected.Add(1)
	case err != nil:
		return fmt.Errorf("duplicate of a released acquire: %w", err)
	case again.Fence != held.Fence:
		return fmt.Errorf("a duplicate of a released acquire got fencing token %d, want %d or %s", again.Fence, held.Fence, coorddv1.CodeNotHeld)
	}
	return nil
}

// verify checks that every node honors the header.
func (f *keyReleases) verify(ctx context.Context, c *cluster) error {
	for _, nd := range c.nodes {
		web := *f.web
		web.nodes, web.at = []*node{nd}, 0
		for before := f.rejected.Load(); f.rejected.Load() == before; {
			if err := f.releaseAndDuplicate(ctx, &web); err != nil {
				return fmt.Errorf("wait for %s to honor Idempotency-Release: %w", nd.name, err)
			}
		}
	}
	return nil
}
