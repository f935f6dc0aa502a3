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

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// keyReleases releases keyed HTTP locks with Idempotency-Release, which writes commands of version
// 8, and then duplicates each acquire.
type keyReleases struct {
	web      *httpClient
	rejected atomic.Int64 // duplicates that returned NOT_HELD instead of the same grant
}

func newKeyReleases(_ context.Context, u *upgrade) feature {
	transport := newHTTPTransport(u.Profile)
	u.t.Cleanup(transport.CloseIdleConnections)
	return &keyReleases{web: &httpClient{http: &http.Client{Transport: transport}, nodes: u.Members, retries: new(atomic.Int64)}}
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
	for _, nd := range c.Members {
		web := *f.web
		web.nodes, web.at = []*node{nd}, 0
		for before := f.rejected.Load(); f.rejected.Load() == before; {
			if err := f.releaseAndDuplicate(ctx, &web); err != nil {
				return fmt.Errorf("wait for %s to honor Idempotency-Release: %w", nd.Name, err)
			}
		}
	}
	return nil
}
