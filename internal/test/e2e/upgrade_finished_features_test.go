//go:build e2e

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// This file holds the features that the finish of 0.5.0 enables. They must stay enabled while the
// next upgrade is unfinished.

// secretKeys retries one keyed acquire of a login without a password. The hold's token depends on the
// cluster secret.
type secretKeys struct {
	web    *httpClient
	first  httpHeld
	issuer *cluster
}

// noPassword leaves the login to the client's certificate.
type noPassword struct{ http.RoundTripper }

func (n noPassword) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	return n.RoundTripper.RoundTrip(r)
}

func newSecretKeys(ctx context.Context, u *upgrade) feature {
	transport := newHTTPTransport(u.Profile)
	u.t.Cleanup(transport.CloseIdleConnections)
	if u.Profile.Secure() {
		cert, err := tls.LoadX509KeyPair(u.tenants.cert, u.tenants.key)
		testenv.Must(u.t, err)
		transport.TLSClientConfig = transport.TLSClientConfig.Clone()
		transport.TLSClientConfig.Certificates = []tls.Certificate{cert}
	}
	web := &httpClient{http: &http.Client{Transport: noPassword{transport}}, nodes: u.Members, retries: new(atomic.Int64)}
	// A node of 0.5.0 does not recognize a retry until that node has applied a configuration.
	web.excuses = func(nd *node, e *httpError) bool {
		return e.Code == coorddv1.CodeLocked && u.from.Version == "0.5.0" && nd.Process().Cmd.Path == u.old
	}
	f := &secretKeys{web: web, issuer: u.cluster}
	testenv.Must(u.t, f.acquire(ctx, &f.first))
	return f
}

func (f *secretKeys) acquire(ctx context.Context, held *httpHeld) error {
	f.web.at = (f.web.at + 1) % len(f.web.nodes)
	key := http.Header{"Idempotency-Key": {"guessable-key-of-a-workload"}}
	_, err := f.web.request(ctx, 0, http.MethodPost, lockPath("kept/keyed"), url.Values{"ttl": {"1h"}}, key, held)
	return err
}

func (f *secretKeys) operate(ctx context.Context) error {
	var again httpHeld
	if err := f.acquire(ctx, &again); err != nil {
		return fmt.Errorf("retry a keyed acquire: %w", err)
	}
	if again.Fence != f.first.Fence || again.Token != f.first.Token {
		return fmt.Errorf("the retry of a keyed acquire returned %+v, want %+v", again, f.first)
	}
	return nil
}

// verify retries at every node. A restored cluster has another ID, which is part of the token.
func (f *secretKeys) verify(ctx context.Context, c *cluster) error {
	if c != f.issuer {
		return nil
	}
	for range c.Members {
		if err := f.operate(ctx); err != nil {
			return err
		}
	}
	return nil
}

// feedCursor checks that the feed's cursors keep identifying their cluster.
type feedCursor struct {
	web    *httpClient
	tag    string
	issuer *cluster
}

func newFeedCursor(ctx context.Context, u *upgrade) feature {
	f := &feedCursor{web: u.auditorClient(), issuer: u.cluster}
	var err error
	f.tag, err = readCursorTag(ctx, f.web)
	testenv.Must(u.t, err)
	return f
}

// readCursorTag returns the digits of a cursor that precede its log index.
func readCursorTag(ctx context.Context, web *httpClient) (string, error) {
	const indexDigits = 20
	var feed struct{ Cursor string }
	if _, err := web.request(ctx, 0, http.MethodGet, "/feed", nil, nil, &feed); err != nil {
		return "", fmt.Errorf("read the feed: %w", err)
	}
	if len(feed.Cursor) <= indexDigits {
		return "", fmt.Errorf("the feed returned the cursor %s, want one that identifies its cluster", feed.Cursor)
	}
	return feed.Cursor[:len(feed.Cursor)-indexDigits], nil
}

func (f *feedCursor) operate(ctx context.Context) error { return f.verify(ctx, f.issuer) }

func (f *feedCursor) verify(ctx context.Context, c *cluster) error {
	tag, err := readCursorTag(ctx, f.web.of(c))
	if same := c == f.issuer; err == nil && (tag == f.tag) != same {
		return fmt.Errorf("the feed returned the tag %s after %s, want the same tag: %t", tag, f.tag, same)
	}
	return err
}
