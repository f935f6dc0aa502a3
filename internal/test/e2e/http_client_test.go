//go:build e2e || net

package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
)

// httpAttemptTimeout bounds one request, in addition to its wait time.
const httpAttemptTimeout = 10 * time.Second

// httpClient is a well-behaved HTTP API client that uses only net/http. It logs in as the ordinary
// user, sticks to the node that last responded, and fails over to the next one. It is not safe for
// concurrent use.
type httpClient struct {
	http    *http.Client
	nodes   []*node
	at      int
	retries *atomic.Int64
	retried func(error) // receives each error that request retries; may be nil
	// excuses, if set, reports whether to retry an error that is not retryable.
	excuses func(*node, *httpError) bool
}

// newHTTPTransport returns a transport that many clients can share.
func newHTTPTransport(p *testenv.Profile) *http.Transport {
	return &http.Transport{
		DialContext:         (&net.Dialer{Timeout: time.Second}).DialContext,
		TLSClientConfig:     p.TLSConfig(),
		MaxIdleConnsPerHost: 64,
	}
}

// httpError is the API's error object.
type httpError struct {
	Code      string `json:"code"`
	Message   string `json:"message"`
	Retryable bool   `json:"retryable"`
	status    int
}

func (e *httpError) Error() string { return e.Code + ": " + e.Message }

// request retries a request until it gets a definite response. All requests here are idempotent
// because they have a key or a token, or are read-only. It returns the send time of the last
// attempt, from which expires_in is measured.
func (c *httpClient) request(ctx context.Context, wait time.Duration, method, path string, params url.Values, header http.Header, into any) (time.Time, error) {
	for {
		sent := time.Now()
		err := c.attempt(ctx, wait+httpAttemptTimeout, method, path+"?"+params.Encode(), header, into)
		if err == nil {
			return sent, nil
		}
		var reported *httpError
		final := errors.As(err, &reported) && !reported.Retryable && reported.Code != "OUTCOME_UNKNOWN"
		if final && c.excuses != nil && c.excuses(c.nodes[c.at], reported) {
			final = false
		}
		if ctx.Err() != nil || final {
			return sent, err
		}
		if c.retried != nil {
			c.retried(err)
		}
		c.retries.Add(1)
		c.at = (c.at + 1) % len(c.nodes)
		pause(ctx, 20*time.Millisecond)
	}
}

func (c *httpClient) attempt(ctx context.Context, limit time.Duration, method, path string, header http.Header, into any) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	nd := c.nodes[c.at]
	req, err := http.NewRequestWithContext(ctx, method, nd.HTTPURL+"/api/v1"+path, nil)
	if err != nil {
		return err
	}
	maps.Copy(req.Header, header)
	if nd.Profile.Secure() {
		req.SetBasicAuth(nd.Profile.App.Name, nd.Profile.App.Password)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		var reported struct{ Error httpError }
		if err := json.Unmarshal(body, &reported); err != nil {
			return fmt.Errorf("status %d with %q: %w", resp.StatusCode, body, err)
		}
		reported.Error.status = resp.StatusCode
		if resp.StatusCode == http.StatusUnauthorized && hasUnreliableLogins(nd.Process()) {
			reported.Error.status = http.StatusServiceUnavailable
			reported.Error.Retryable = true
		}
		return &reported.Error
	}
	return json.Unmarshal(body, into)
}

// unreliableLogins has the paths of the released binaries that can reject a correct password while
// they start. The client treats such a rejection as an unavailable node.
var unreliableLogins sync.Map

func hasUnreliableLogins(p *testenv.Process) bool {
	if p == nil {
		return false
	}
	_, found := unreliableLogins.Load(p.Cmd.Path)
	return found
}

// httpHold is a lock acquired over HTTP.
type httpHold struct {
	c     *httpClient
	path  string
	token string
	fence uint64
	since time.Time // send time of the request that last extended the lease
	until time.Time // the lock is guaranteed to be held until then
}

// httpHeld is the response body that describes a hold.
type httpHeld struct {
	Fence     uint64 `json:"fence,string"`
	Token     string `json:"token"`
	ExpiresIn string `json:"expires_in"`
}

func lockPath(name string) string { return "/locks/" + url.PathEscape(name) }

// lock acquires a lock, waiting if necessary. After a wait, the hold is Valid only once it has been
// renewed.
func (c *httpClient) lock(ctx context.Context, name, owner string, ttl, wait time.Duration) (*httpHold, error) {
	h := &httpHold{c: c, path: lockPath(name)}
	params := url.Values{"ttl": {ttl.String()}, "wait": {wait.String()}, "owner": {owner}}
	var r httpHeld
	sent, err := c.request(ctx, wait, http.MethodPost, h.path, params, http.Header{"Idempotency-Key": {rand.Text()}}, &r)
	if err != nil {
		return nil, err
	}
	h.token, h.fence = r.Token, r.Fence
	return h, h.trust(sent, r.ExpiresIn)
}

func (h *httpHold) trust(sent time.Time, expiresIn string) error {
	left, err := time.ParseDuration(expiresIn)
	h.since = sent
	h.until = sent.Add(left)
	return err
}

func (h *httpHold) header() http.Header { return http.Header{"Coordd-Token": {h.token}} }

// renew renews the hold through any node.
func (h *httpHold) renew(ctx context.Context) error {
	var r httpHeld
	sent, err := h.c.request(ctx, 0, http.MethodPut, h.path, nil, h.header(), &r)
	if err != nil {
		return err
	}
	if r.Fence != h.fence {
		return fmt.Errorf("the fence changed from %d to %d after a renewal", h.fence, r.Fence)
	}
	return h.trust(sent, r.ExpiresIn)
}

// renewAtEach renews the hold through each of the nodes, without failover.
func (h *httpHold) renewAtEach(ctx context.Context, nodes []*node) error {
	for _, nd := range nodes {
		c, at := *h.c, *h
		c.nodes, c.at, at.c = []*node{nd}, 0, &c
		if err := at.renew(ctx); err != nil {
			return fmt.Errorf("renew %s at %s: %w", h.path, nd.Name, err)
		}
	}
	return nil
}

// Valid implements holding.
func (h *httpHold) Valid() error {
	if over := time.Since(h.until); over >= 0 {
		return fmt.Errorf("the hold expired %v ago", over)
	}
	return nil
}

// Unlock implements holding.
func (h *httpHold) Unlock(ctx context.Context) error {
	_, err := h.c.request(ctx, 0, http.MethodDelete, h.path, nil, h.header(), new(struct{}))
	return err
}

// httpLock is the API's view of a lock at a point in cluster time.
type httpLock struct {
	Now  int64         `json:"now,string"`
	Lock httpLockState `json:"lock"`
}

type httpLockState struct {
	Name    string `json:"name"`
	Holders []struct {
		Owner string `json:"owner"`
		Fence uint64 `json:"fence,string"`
	} `json:"holders"`
	Queue []struct {
		Owner string `json:"owner"`
	} `json:"queue"`
}

func (c *httpClient) getLock(ctx context.Context, name string) (l httpLock, err error) {
	_, err = c.request(ctx, 0, http.MethodGet, lockPath(name), nil, nil, &l)
	return l, err
}

// owners returns the owners that hold the lock or wait for it.
func (l *httpLock) owners() (all []string) {
	for _, h := range l.Lock.Holders {
		all = append(all, h.Owner)
	}
	for _, w := range l.Lock.Queue {
		all = append(all, w.Owner)
	}
	return all
}

// has reports whether owner holds the lock or waits for it.
func (l *httpLock) has(owner string) bool { return slices.Contains(l.owners(), owner) }

// read converts a linearizable read of a lock to a history operation.
func (l *httpLock) read(name string) models.Op {
	op := models.Op{Kind: models.Read, Name: name}
	for _, h := range l.Lock.Holders {
		op.Holds = append(op.Holds, models.Hold{Name: name, Fence: h.Fence, Count: 1})
	}
	return op
}

// draw allocates IDs from a sequence. With a key, a retry returns the same IDs.
func (c *httpClient) draw(ctx context.Context, seq, format string, count int, key bool) ([]string, error) {
	header := http.Header{}
	if key {
		header.Set("Idempotency-Key", rand.Text())
	}
	var r struct{ IDs []string }
	_, err := c.request(ctx, 0, http.MethodPost, "/ids", url.Values{"seq": {seq}, "format": {format}, "count": {fmt.Sprint(count)}}, header, &r)
	if err == nil && len(r.IDs) != count {
		err = fmt.Errorf("got %d IDs, want %d", len(r.IDs), count)
	}
	return r.IDs, err
}
