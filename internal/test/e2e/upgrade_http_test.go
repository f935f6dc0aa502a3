//go:build e2e

package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// The first byte of a token is its form.
const (
	anyTokenForm = 0
	oldTokenForm = 1
	newTokenForm = 2 // names the cluster; 0.2.0 rejects it
)

// httpUpgrade is an upgrade with callers that acquire, wait, renew and release over HTTP.
type httpUpgrade struct {
	*upgrade
	http   *http.Client
	form   atomic.Int32 // form that tokens must currently have
	names  atomic.Int64
	tokens [newTokenForm + 1]atomic.Int64 // number of tokens issued, by form
	kept   []keptHold
}

// keptHold is held from some stage of the upgrade to the end of the test.
type keptHold struct {
	*httpHold
	name string
}

// TestUpgradeUnderHTTPLoad upgrades 0.2.0 while HTTP callers use old and new nodes. No acquire may
// be rejected, and every token must renew at every node. One member is rolled back in place while
// another is still old. Tokens keep the old form until the upgrade is finished. 0.2.0 must then exit
// without changing the log.
func TestUpgradeUnderHTTPLoad(t *testing.T) {
	t.Parallel()
	u := &httpUpgrade{upgrade: newUpgrade(t, releaseOf("0.2.0"))}
	u.http = &http.Client{Transport: newHTTPTransport(u.Profile)}
	defer u.http.CloseIdleConnections()
	u.form.Store(oldTokenForm)
	for id := range 4 {
		u.loads = append(u.loads, &featureLoad{operate: (&httpCaller{u, httpFirst + id, id > 0}).operate})
	}

	u.underLoad(u.forward)
	t.Logf("%d tokens of the old form, %d of the new form", u.tokens[oldTokenForm].Load(), u.tokens[newTokenForm].Load())

	u.expectRollbackEnded("this program reads up to")
	u.checkKept()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	for _, h := range u.kept {
		testenv.Must(t, h.Unlock(ctx))
	}
	u.finish()
}

// storedLog returns the term, the vote and a hash of the entries in a data directory. 0.2.0 opens
// the storage, which rewrites files, before it reaches a command that it cannot read, so the files
// themselves cannot be compared.
func storedLog(t *testing.T, dir string) map[string]string {
	t.Helper()
	clone := t.TempDir() // opening the original would recover it before the release does
	testenv.Must(t, system("cp", "-R", dir+"/.", clone))
	id, err := badgerlog.Identify(clone)
	testenv.Must(t, err)
	log, err := badgerlog.Open(badgerlog.Options{Dir: clone, ClusterName: id.ClusterName, Member: id.Member, MemberName: id.MemberName})
	testenv.Must(t, err)
	st, hash := log.State(), sha256.New()
	for next := st.Base.Last + 1; next <= st.Last; {
		entries, err := log.Entries(next, st.Last+1, 1<<20)
		testenv.Must(t, err)
		for _, e := range entries {
			fmt.Fprintln(hash, e.Index, e.Term, e.Data)
		}
		next += uint64(len(entries))
	}
	testenv.Must(t, log.Close())
	return map[string]string{"term": fmt.Sprint(st.HardState.Term), "vote": fmt.Sprint(st.HardState.Vote),
		"entries": fmt.Sprintf("%d to %d: %x", st.Base.Last+1, st.Last, hash.Sum(nil))}
}

func (u *httpUpgrade) forward() {
	last := u.waitLeader(nil)
	first := u.Others(last)
	u.keepOnePerNode()
	u.restartWith("upgrade", first[0], u.new)
	u.stage(last)
	u.restartWith("upgrade", first[1], u.new)
	u.stage(first[0])
	u.restartWith("downgrade in place", first[0], u.old)
	u.stage(first[1])
	u.restartWith("upgrade", first[0], u.new)
	u.stage(first[1])

	u.restartWith("upgrade", last, u.new)
	u.serveUnder(first[1])
	u.form.Store(anyTokenForm)
	u.finishUpgrade()
	for _, nd := range u.Members {
		testenv.Eventually(u.t, nd.Name+" to issue tokens of the new form", func() bool {
			ctx, cancel := bounded()
			defer cancel()
			h, err := u.client(nd).lock(ctx, u.newName("probe"), "probe", upgradeTTL, 0)
			testenv.Must(u.t, err)
			testenv.Must(u.t, errors.Join(h.renewAtEach(ctx, u.Members), h.Unlock(ctx)))
			return tokenForm(h.token) == newTokenForm
		})
	}
	u.form.Store(newTokenForm)
	u.stage(last)
}

// stage runs the load under a leader, and checks every kept hold at every node.
func (u *httpUpgrade) stage(leader *node) {
	u.serveUnder(leader)
	u.keepOnePerNode()
	u.checkKept()
}

// client returns a client of the nodes. An upgrade excuses a missing leader and an unknown outcome,
// but no other error, such as BUSY.
func (u *httpUpgrade) client(nodes ...*node) *httpClient {
	return &httpClient{http: u.http, nodes: nodes, at: rand.IntN(len(nodes)), retries: new(atomic.Int64), retried: func(err error) {
		if !outcomeUnknown(err) && statusOf(err) != http.StatusServiceUnavailable {
			u.fail("HTTP request", err)
		}
	}}
}

func (u *httpUpgrade) newName(prefix string) string { return fmt.Sprint(prefix, "/", u.names.Add(1)) }

func tokenForm(token string) int32 {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) == 0 {
		return -1
	}
	return int32(b[0])
}

// checkForm checks a token against the form that was required when its request started, unless the
// requirement has changed since.
func (u *httpUpgrade) checkForm(token string, want int32) error {
	got := tokenForm(token)
	if got != oldTokenForm && got != newTokenForm || want != anyTokenForm && want == u.form.Load() && got != want {
		return fmt.Errorf("a token has form %d, want %d", got, want)
	}
	u.tokens[got].Add(1)
	return nil
}

// acquireKept sends the same request for a name every time.
func (u *httpUpgrade) acquireKept(ctx context.Context, nd *node, name string) (*httpHold, error) {
	c := u.client(nd)
	var held httpHeld
	_, err := c.request(ctx, 0, http.MethodPost, lockPath(name), url.Values{"ttl": {"1h"}}, http.Header{"Idempotency-Key": {name}}, &held)
	return &httpHold{c: c, path: lockPath(name), token: held.Token, fence: held.Fence}, err
}

func (u *httpUpgrade) keepOnePerNode() {
	ctx, cancel := context.WithTimeout(u.t.Context(), testenv.Timeout)
	defer cancel()
	for _, nd := range u.Members {
		name := u.newName("kept")
		h, err := u.acquireKept(ctx, nd, name)
		testenv.Must(u.t, err)
		testenv.Must(u.t, u.checkForm(h.token, u.form.Load()))
		u.kept = append(u.kept, keptHold{h, name})
	}
}

// checkKept checks that every token renews at every node, and that a retry of its request returns
// the same grant there.
func (u *httpUpgrade) checkKept() {
	ctx, cancel := context.WithTimeout(u.t.Context(), testenv.Timeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, h := range u.kept {
		wg.Go(func() {
			if err := h.renewAtEach(ctx, u.Members); err != nil {
				u.t.Error(err)
			}
			for _, nd := range u.Members {
				again, err := u.acquireKept(ctx, nd, h.name)
				if err == nil {
					err = again.renew(ctx)
				}
				if err != nil || again.fence != h.fence {
					u.t.Errorf("a retry for %s at %s returned fence %d, want %d: %v", h.name, nd.Name, again.fence, h.fence, err)
				}
			}
		})
	}
	wg.Wait()
}

// httpCaller is one caller of the load. With a key it waits for the locks of the NATS clients.
// Without a key it uses a new lock each time, because a stopping node may leave that lock held.
type httpCaller struct {
	u     *httpUpgrade
	id    int
	keyed bool
}

func (f *httpCaller) operate(ctx context.Context) error {
	u := f.u
	c, form, call := u.client(u.Members...), u.form.Load(), u.hist.Now()
	name, h, err := f.acquire(ctx, c)
	if err != nil {
		return fmt.Errorf("acquire over HTTP: %w", err)
	}
	hold := models.Hold{Name: name, Fence: h.fence, Count: 1}
	sure := u.hist.recordGrant(name, f.id, models.Op{Holds: []models.Hold{hold}}, call)
	c.at = rand.IntN(len(c.nodes))
	err = errors.Join(u.checkForm(h.token, form), h.renew(ctx))
	c.at = rand.IntN(len(c.nodes))
	u.hist.release(ctx, name, f.id, h, sure, models.Release, hold)
	return err
}

func (f *httpCaller) acquire(ctx context.Context, c *httpClient) (name string, h *httpHold, err error) {
	if f.keyed {
		name = f.u.pick()
		h, err = c.lock(ctx, name, "http-client", upgradeTTL, httpWait)
		return name, h, err
	}
	for ; ctx.Err() == nil; pause(ctx, f.u.pace) {
		var held httpHeld
		name = f.u.newName("unkeyed")
		err = c.attempt(ctx, httpAttemptTimeout, http.MethodPost, lockPath(name)+"?ttl="+upgradeTTL.String(), nil, &held)
		if err == nil {
			return name, &httpHold{c: c, path: lockPath(name), token: held.Token, fence: held.Fence}, nil
		}
		c.retried(err)
		c.at = (c.at + 1) % len(c.nodes)
	}
	return name, nil, errors.Join(ctx.Err(), err)
}
