//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
)

// quotaSession is an ordinary user's session over plain NATS, which lets a test resend a request.
type quotaSession struct {
	t                   *testing.T
	nc                  *nats.Conn
	namespace, envelope string
	seq                 int
}

func openQuotaSession(c *cluster, u testenv.User, namespace string) *quotaSession {
	c.t.Helper()
	nc, err := natstest.Connect(c.Profile, u, c.NATSURLs(), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	testenv.Must(c.t, err)
	c.t.Cleanup(nc.Close)
	s := &quotaSession{t: c.t, nc: nc, namespace: namespace}
	opened := s.request("session.open", `"ttl":"3600s"`, `"secret"`)
	s.envelope = fmt.Sprintf(`"session":%q,"secret":%q`, opened["session"], opened["secret"])
	return s
}

// request retries until the response is final, and requires the response to contain want.
func (s *quotaSession) request(verb, fields, want string) (response map[string]any) {
	s.t.Helper()
	var msg *nats.Msg
	testenv.Eventually(s.t, "a response to "+verb, func() bool {
		var err error
		msg, err = s.nc.Request("coord.v1."+s.namespace+"."+verb, []byte("{"+fields+"}"), 3*time.Second)
		return err == nil && !strings.Contains(string(msg.Data), `"retryable":true`)
	})
	if !strings.Contains(string(msg.Data), want) {
		s.t.Fatalf("%s returned %s, want %s", verb, msg.Data, want)
	}
	testenv.Must(s.t, json.Unmarshal(msg.Data, &response))
	return response
}

// next returns the envelope of a new command.
func (s *quotaSession) next() string {
	s.seq++
	return fmt.Sprintf(`%s,"seq":%d`, s.envelope, s.seq)
}

func TestEndToEndQuotas(t *testing.T) {
	t.Parallel()
	const granted, rejected = `"GRANTED"`, `"QUOTA"`
	p := testenv.Production(t)
	neighbor := p.AddApp(t, "other", "empty")
	c := newClusterWith(t, p, buildBinary(t), 3)
	c.start(c.Members...)
	c.must(c.operate("quota", "set", "default", "--holds", "100"))
	for u, want := range map[*testenv.User]int{&neighbor: http.StatusForbidden, &p.Operator: http.StatusOK} {
		testenv.Eventually(t, fmt.Sprintf("POST /quotas as %s to return %d", u.Name, want), func() bool {
			response, err := p.HTTPClient(*u).Post(c.Members[0].HTTPURL+"/api/v1/quotas/empty?holds=0", "", nil)
			return err == nil && response.Body.Close() == nil && response.StatusCode == want
		})
	}

	holder := openQuotaSession(c, p.App, "default")
	waiter := openQuotaSession(c, p.App, "default")
	contended := holder.request("lock.acquire.contended", holder.next(), granted)
	queued := waiter.next()
	waiter.request("lock.acquire.contended", queued, `"QUEUED"`)
	for i := range 98 {
		holder.request(fmt.Sprint("lock.acquire.n", i), holder.next(), granted)
	}
	last := holder.next()
	lastFence := fmt.Sprintf(`"fence":%q`, holder.request("lock.acquire.last", last, granted)["fence"])

	holder.request("lock.acquire.extra", holder.next(), rejected)
	holder.request("lock.acquire-all", holder.next()+`,"names":["a","b"]`, rejected)
	holder.seq++
	commands := fmt.Sprintf(`,"commands":[{"seq":%d,"verb":"lock.acquire","name":"extra"}]`, holder.seq)
	holder.request("batch", holder.envelope+commands, rejected)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	web := &httpClient{http: p.HTTPClient(p.App), nodes: c.Members, retries: new(atomic.Int64)}
	_, err := web.lock(ctx, "extra", "web", time.Minute, 0)
	if e, ok := errors.AsType[*httpError](err); !ok || e.Code != coorddv1.CodeQuota {
		t.Errorf("acquire over HTTP returned %v, want QUOTA", err)
	}
	other := openQuotaSession(c, neighbor, "other")
	other.request("lock.acquire.extra", other.next(), granted)

	holder.request("lock.acquire.last", last, lastFence)
	leader := c.waitLeader(nil)
	leader.Kill()
	holder.request("lock.acquire.last", last, lastFence)
	c.start(leader)

	c.must(c.operate("quota", "set", "default", "--holds=1", "--sessions=1", "--waiters=0", "--marks=0", "--bytes=1"))
	holder.request("session.keepalive", holder.envelope, lastFence)
	holder.request("lock.release.contended", fmt.Sprintf(`%s,"fence":%q`, holder.next(), contended["fence"]), "RELEASED")
	waiter.request("lock.acquire.contended", queued, granted)
	holder.request("lock.done.last", holder.next()+`,"key":"k",`+lastFence, `"index"`)
	holder.request("quota.get", "", `"holds":"99","waiters":"0","marks":"1"`)

	file := filepath.Join(t.TempDir(), "backup.snap")
	c.must(c.operate("snapshot", "save", file))
	c.request("coord.admin.v1.snapshot.compact", "{}", new(struct{}))
	for _, nd := range c.Members {
		nd.Kill()
	}
	dir := filepath.Join(t.TempDir(), "restored")
	restored := clusterIn(t, p, c.bin, dir)
	c.must(c.coordd("snapshot", "restore", file, "--name", "n1", "--cluster", restored.Members[0].Flag("--cluster"),
		"--data-dir", dir, "--domain", "40000"))
	for _, next := range []*cluster{c, restored} {
		next.start(next.Members...)
		s := openQuotaSession(next, neighbor, "empty")
		s.request("lock.acquire.x", s.next(), rejected)
	}
}
