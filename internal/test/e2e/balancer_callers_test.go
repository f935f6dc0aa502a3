//go:build e2e

package e2e

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	// blockedLock is held for the whole run, so a wait for it ends only when its caller
	// disconnects.
	blockedLock = "blocked/always"

	// leakTTL outlasts the test, so expiry cannot hide a leak.
	leakTTL = time.Hour
	// orphanTTL applies to acquires without a key while nodes are being killed. Only expiry cleans
	// up the holds that a killed node leaves behind.
	orphanTTL = 20 * time.Second
)

// proxied is a load of HTTP callers that follow the documented retry rules through a proxy. Each
// acquire has its own owner.
type proxied struct {
	*workload
	proxy []*node
	// net/http resends a request with a key if a reused connection breaks, which would hide an
	// unknown outcome.
	fresh     *http.Client
	reusing   *http.Client
	elections *history
	owners    atomic.Int64
	calm      atomic.Bool // nodes are no longer being killed

	mu       sync.Mutex
	counts   map[string]int
	rejected map[string]rejection // by owner
	// By owner: the start of the last read that showed its hold or wait.
	lastSeen map[string]time.Time
	orphans  map[string]bool // owners whose hold or wait may last until its TTL
}

// rejection is a response after which the caller must neither hold nor wait.
type rejection struct {
	at  time.Time
	err error
}

func newProxied(c *cluster, b *balancer) *proxied {
	transport := newHTTPTransport(c.Profile)
	c.t.Cleanup(transport.CloseIdleConnections)
	p := &proxied{workload: newWorkload(c, 3), proxy: []*node{endpoint(c.Profile, b.addr)},
		fresh: &http.Client{Transport: b.client.Transport}, reusing: &http.Client{Transport: transport},
		counts: map[string]int{}, rejected: map[string]rejection{}, lastSeen: map[string]time.Time{}, orphans: map[string]bool{}}
	p.elections = p.history(models.Election())
	return p
}

func (p *proxied) client(h *http.Client) *httpClient {
	return &httpClient{http: h, nodes: p.proxy, retries: new(atomic.Int64)}
}

func (p *proxied) update(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *proxied) count(what string) { p.update(func() { p.counts[what]++ }) }

// covered returns an error that names a kind of call that has not occurred yet.
func (p *proxied) covered() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, what := range []string{"granted with key", "granted without key", "LOCKED with key", "LOCKED without key",
		"WAIT_TIMEOUT with key", "WAIT_TIMEOUT without key", "renewed", "proclaimed", "released",
		"disconnected with key, no faults", "disconnected without key, no faults", "canceled by key"} {
		if p.counts[what] == 0 {
			return fmt.Errorf("%q is not among %v", what, p.counts)
		}
	}
	return nil
}

// statusOf returns the HTTP status of an error response, and 0 for any other error.
func statusOf(err error) int {
	if e := (*httpError)(nil); errors.As(err, &e) {
		return e.status
	}
	return 0
}

// notExecuted reports whether an error promises that the request had no effect and may be retried.
func notExecuted(err error) bool {
	return statusOf(err) == http.StatusServiceUnavailable || statusOf(err) == http.StatusTooManyRequests
}

func outcomeUnknown(err error) bool {
	return err != nil && (statusOf(err) == 0 || statusOf(err) == http.StatusGatewayTimeout)
}

// acquisition is one caller's attempt to acquire a lock or to win an election.
type acquisition struct {
	*httpClient
	id                int
	name, path, owner string
	params            url.Values
	header            http.Header
	keyed, calm       bool
	hist              *history
}

func (p *proxied) newAcquisition(id int, name string, wait time.Duration) *acquisition {
	a := &acquisition{httpClient: p.client(p.reusing), id: id, name: name, path: lockPath(name), hist: p.hist,
		owner: fmt.Sprint("caller-", p.owners.Add(1)), header: http.Header{}, keyed: rand.IntN(2) == 0, calm: p.calm.Load()}
	ttl := leakTTL
	if a.keyed {
		a.httpClient = p.client(p.fresh)
		a.header.Set("Idempotency-Key", a.owner)
	} else if !a.calm {
		ttl = orphanTTL
	}
	a.params = url.Values{"owner": {a.owner}, "ttl": {ttl.String()}, "wait": {wait.String()}}
	return a
}

func (a *acquisition) kind() string {
	if a.keyed {
		return "with key"
	}
	return "without key"
}

func (a *acquisition) post(ctx context.Context, into *httpHeld) error {
	return a.attempt(ctx, testenv.Timeout, http.MethodPost, a.path+"?"+a.params.Encode(), a.header, into)
}

// call runs one caller until load is cancelled. The last acquisition runs to completion.
func (p *proxied) call(load context.Context, id int) {
	for ; load.Err() == nil; pause(load, time.Duration(rand.IntN(300))*time.Millisecond) {
		ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Timeout)
		wait := []time.Duration{0, 0, time.Second, 4 * time.Second}[rand.IntN(4)]
		var err error
		switch n := rand.IntN(6); n {
		case 0:
			err = p.disconnect(ctx, p.newAcquisition(id, blockedLock, time.Hour))
		case 1, 2:
			a := p.newAcquisition(id, "leader/"+p.pick(), wait)
			a.path, a.hist = "/elections/"+url.PathEscape(a.name), p.elections
			a.params.Set("value", base64.StdEncoding.EncodeToString([]byte(a.owner)))
			err = p.acquire(ctx, a)
		default:
			err = p.acquire(ctx, p.newAcquisition(id, p.pick(), wait))
		}
		if cancel(); err != nil {
			p.t.Errorf("caller %d: %v", id, err)
		}
	}
}

// acquire sends the request, retries it if it has a key and an unknown outcome, and uses the hold.
func (p *proxied) acquire(ctx context.Context, a *acquisition) error {
	var held httpHeld
	call, sent := a.hist.Now(), time.Now()
	err := a.post(ctx, &held)
	if a.keyed && outcomeUnknown(err) {
		p.count("retried with key")
		sent, err = a.request(ctx, time.Minute, http.MethodPost, a.path, a.params, a.header, &held)
	}
	var e *httpError
	switch {
	case err == nil:
		if took := time.Duration(a.hist.Now() - call); took < diskDelay {
			return fmt.Errorf("a grant took %v: no disk write was delayed", took)
		}
		p.count("granted " + a.kind())
		h := &httpHold{c: a.httpClient, path: a.path, token: held.Token, fence: held.Fence}
		return errors.Join(h.trust(sent, held.ExpiresIn), p.use(ctx, a, h, call))
	case errors.As(err, &e) && (e.Code == "LOCKED" || e.Code == "WAIT_TIMEOUT" || notExecuted(err)):
		p.count(e.Code + " " + a.kind())
		p.update(func() { p.rejected[a.owner] = rejection{time.Now(), fmt.Errorf("%s %s: %w", a.name, a.kind(), err)} })
		return p.read(ctx, a)
	case outcomeUnknown(err) && !a.keyed:
		p.count("unknown outcome without key")
		p.update(func() { p.orphans[a.owner] = !a.calm })
		return nil
	}
	return fmt.Errorf("acquire %s as %s %s: %w", a.name, a.owner, a.kind(), err)
}

// use records a grant, renews or proclaims, reads, and releases.
func (p *proxied) use(ctx context.Context, a *acquisition, h *httpHold, call int64) error {
	hold := models.Hold{Name: a.name, Fence: h.fence, Count: 1}
	if a.hist == p.elections {
		hold.Value = a.owner
	}
	a.hist.recordGrant(a.name, a.id, models.Op{Holds: []models.Hold{hold}}, call)
	var err error
	if a.hist == p.elections {
		for i := 0; i < 2 && err == nil; i++ {
			hold.Value = fmt.Sprint(a.owner, "/", i)
			err = errors.Join(p.proclaim(ctx, a, h, hold), p.read(ctx, a))
		}
	} else if err = errors.Join(h.renew(ctx), p.read(ctx, a)); err == nil {
		p.count("renewed")
	}
	releasing := a.hist.Now()
	err = errors.Join(err, h.Unlock(ctx))
	switch {
	case h.Valid() != nil: // an outage outlasted a short TTL
		p.t.Logf("%s released %s late: %v; errors: %v", a.owner, a.name, h.Valid(), err)
		p.count("may have expired")
		a.hist.ended(a.name, a.id, call, []models.Hold{hold})
	case err != nil:
		a.hist.ended(a.name, a.id, call, []models.Hold{hold})
		return fmt.Errorf("%s holds %s with fencing token %d: %w", a.owner, a.name, h.fence, err)
	default:
		a.hist.Add(a.name, a.id, models.Op{Kind: models.Release, Holds: []models.Hold{hold}}, releasing, a.hist.Now())
		p.count("released")
	}
	p.ops.Add(1)
	return nil
}

// proclaim sets a leader's value. An attempt with an unknown outcome may take effect at any later
// time, or never.
func (p *proxied) proclaim(ctx context.Context, a *acquisition, h *httpHold, hold models.Hold) error {
	path := a.path + "?" + url.Values{"value": {base64.StdEncoding.EncodeToString([]byte(hold.Value))}}.Encode()
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		op, call := models.Op{Kind: models.Proclaim, Holds: []models.Hold{hold}}, a.hist.Now()
		var renewed httpHeld
		sent := time.Now()
		switch err := a.attempt(ctx, testenv.Timeout, http.MethodPut, path, h.header(), &renewed); {
		case err == nil:
			a.hist.Add(a.name, a.id, op, call, a.hist.Now())
			p.count("proclaimed")
			return h.trust(sent, renewed.ExpiresIn)
		case outcomeUnknown(err):
			op.Maybe = true
			a.hist.Add(a.name, a.id, op, call, models.Never)
		case !notExecuted(err):
			return fmt.Errorf("proclaim: %w", err)
		}
	}
	return ctx.Err()
}

// read adds a linearizable read of the lock or election to its history.
func (p *proxied) read(ctx context.Context, a *acquisition) error {
	began, call := time.Now(), a.hist.Now()
	l, err := a.getLock(ctx, a.name)
	if err != nil {
		return fmt.Errorf("read %s: %w", a.name, err)
	}
	p.saw(began, &l)
	op := l.read(a.name)
	if a.hist == p.elections {
		var e struct {
			Leader *struct {
				Fence uint64 `json:"fence,string"`
				Value []byte `json:"value"`
			} `json:"leader"`
		}
		if _, err := a.request(ctx, 0, http.MethodGet, a.path, nil, nil, &e); err != nil {
			return fmt.Errorf("read %s: %w", a.name, err)
		}
		if op.Holds = nil; e.Leader != nil {
			op.Holds = []models.Hold{{Name: a.name, Fence: e.Leader.Fence, Count: 1, Value: string(e.Leader.Value)}}
		}
	}
	a.hist.Add(a.name, a.id, op, call, a.hist.Now())
	return nil
}

// disconnect waits for the blocked lock and closes the connection once the caller is in the queue.
func (p *proxied) disconnect(ctx context.Context, a *acquisition) error {
	if a.keyed && rand.IntN(3) == 0 {
		a.params.Set("keep_place", "true")
	}
	waiting, hangUp := context.WithCancel(ctx)
	defer hangUp()
	result := make(chan error, 1)
	go func() {
		result <- a.post(waiting, new(httpHeld))
		hangUp()
	}()
	for reader := p.client(p.reusing); waiting.Err() == nil; pause(waiting, 100*time.Millisecond) {
		if l, err := reader.getLock(waiting, a.name); err == nil && l.has(a.owner) {
			hangUp()
		}
	}
	err := <-result
	switch {
	case notExecuted(err):
		p.update(func() { p.rejected[a.owner] = rejection{time.Now(), fmt.Errorf("%s %s: %w", a.name, a.kind(), err)} })
		return nil
	case !outcomeUnknown(err):
		return fmt.Errorf("the wait of %s for %s ended with %v", a.owner, a.name, err)
	case a.calm && errors.Is(err, context.Canceled) && !a.params.Has("keep_place"):
		// The node must clean up on its own.
		p.count("disconnected " + a.kind() + ", no faults")
		return nil
	case !a.keyed:
		p.update(func() { p.orphans[a.owner] = !a.calm })
		return nil
	}
	if _, err := a.request(ctx, 0, http.MethodDelete, a.path, a.params, a.header, new(struct{})); err != nil {
		return fmt.Errorf("cancel the wait of %s: %w", a.owner, err)
	}
	p.count("canceled by key")
	return nil
}

// saw records the holders and waiters that a read returned.
func (p *proxied) saw(began time.Time, l *httpLock) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, owner := range l.owners() {
		if began.After(p.lastSeen[owner]) {
			p.lastSeen[owner] = began
		}
	}
}

// holdersAndWaiters returns the lock of each owner that holds or waits.
func (p *proxied) holdersAndWaiters(ctx context.Context) (map[string]string, error) {
	var list struct{ Locks []httpLockState }
	began, err := p.client(p.reusing).request(ctx, 0, http.MethodGet, "/locks", url.Values{"limit": {"1000"}}, nil, &list)
	all := map[string]string{}
	for _, state := range list.Locks {
		l := &httpLock{Lock: state}
		p.saw(began, l)
		for _, owner := range l.owners() {
			all[owner] = state.Name
		}
	}
	return all, err
}

// monitor reads all locks until ctx ends, to catch a grant that follows its rejection.
func (p *proxied) monitor(ctx context.Context) {
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		if _, err := p.holdersAndWaiters(ctx); err != nil && ctx.Err() == nil {
			p.t.Errorf("list the locks: %v", err)
		}
	}
}

const blockerOwner = "blocker"

func (p *proxied) holdBlocked() *httpHold {
	ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Timeout)
	defer cancel()
	h, err := p.client(p.reusing).lock(ctx, blockedLock, blockerOwner, leakTTL, 0)
	testenv.Must(p.t, err)
	return h
}

// expectNothingLeft checks, after the callers have stopped, that only orphans outlast the
// documented time, and that they expire.
func (p *proxied) expectNothingLeft(blocker *httpHold) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 3*testenv.Timeout)
	defer cancel()
	left := func(excused func(owner string) bool) error {
		all, err := p.holdersAndWaiters(ctx)
		var list struct{ Sessions []struct{ Owner, TTL string } }
		if err == nil {
			_, err = p.client(p.reusing).request(ctx, 0, http.MethodGet, "/sessions", url.Values{"limit": {"1000"}}, nil, &list)
		}
		for _, s := range list.Sessions {
			all[s.Owner] += fmt.Sprintf(" (session with TTL %s; rejection: %v)", s.TTL, p.rejected[s.Owner].err)
		}
		maps.DeleteFunc(all, func(owner, _ string) bool { return excused(owner) })
		if err == nil && len(all) > 0 {
			err = fmt.Errorf("%d owners remain: %v", len(all), all)
		}
		return err
	}
	// The margin covers delayed writes and the grace period that sessions get after an election on
	// a busy host.
	testenv.Must(p.t, testenv.PollFor(3*sessionLinger, "holds, waits and sessions to end", func() error {
		return left(func(owner string) bool { return owner == blockerOwner || p.orphans[owner] })
	}))
	testenv.Must(p.t, errors.Join(blocker.renew(ctx), blocker.Unlock(ctx)))
	testenv.Must(p.t, testenv.Poll("orphans to expire", func() error { return left(func(string) bool { return false }) }))
}

// check logs the load statistics and checks the histories and rejections.
func (p *proxied) check() {
	var counts []string
	for _, what := range slices.Sorted(maps.Keys(p.counts)) {
		counts = append(counts, fmt.Sprint(p.counts[what], " ", what))
	}
	p.t.Log(strings.Join(counts, "; "))
	for owner, r := range p.rejected {
		if after := p.lastSeen[owner].Sub(r.at); after > 0 {
			p.t.Errorf("%s held or waited %v after its rejection: %v", owner, after, r.err)
		}
	}
	p.hist.check()
	p.elections.check()
}
