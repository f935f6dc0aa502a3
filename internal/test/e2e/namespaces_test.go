//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

// connectTenant opens a Go client in a namespace until the test ends.
func (c *cluster) connectTenant(u testenv.User, ns string, opts ...client.Option) *client.Client {
	c.t.Helper()
	opts = append(opts, client.WithNamespace(ns), client.WithTimeout(testenv.Timeout),
		client.WithNATSOptions(natstest.Options(c.Profile, u)...))
	cl, err := client.Connect(c.t.Context(), c.NATSURLs(), opts...)
	testenv.Must(c.t, err)
	c.t.Cleanup(func() { _ = cl.Close() }) // a failed test may have lost its cluster
	return cl
}

func TestEndToEndNamespaceAtTenTimesItsRateLosesNoSession(t *testing.T) {
	const (
		rate = 10
		ttl  = 15 * time.Second
	)
	c := newCluster(t, buildBinary(t), 3)
	neighbor := c.Profile.AddApp(t, "quiet")
	c.Configure(testenv.ChartTimeouts...)
	c.Configure("--namespace-rate", fmt.Sprint(rate))
	c.start(c.Members...)

	web := c.Profile.HTTPClient(c.Profile.App)
	defer web.CloseIdleConnections()
	send := func(method, path, token string) string {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, c.Profile.HTTPURL(c.Members[0].HTTP)+"/api/v1"+path, nil)
		testenv.Must(t, err)
		if token != "" {
			req.Header.Set("Coordd-Token", token)
		}
		resp, err := web.Do(req)
		testenv.Must(t, err)
		defer resp.Body.Close()
		var body struct{ Token string }
		if resp.StatusCode/100 != 2 {
			t.Fatalf("%s %s returned %s, want success", method, path, resp.Status)
		}
		if token == "" {
			testenv.Must(t, json.NewDecoder(resp.Body).Decode(&body))
		}
		return body.Token
	}
	var locks []*client.Lock
	for i := range 8 {
		holder := c.connectTenant(c.Profile.App, testenv.Namespace, client.WithTTL(ttl))
		lock, err := holder.TryLock(t.Context(), fmt.Sprint("held/", i))
		testenv.Must(t, err)
		locks = append(locks, lock)
	}
	done := send("POST", "/jobs/done?key=1&ttl=10m", "")
	failed := send("POST", "/jobs/failed?key=1&ttl=10m", "")

	nc, err := natstest.Connect(c.Profile, c.Profile.App, c.NATSURLs())
	testenv.Must(t, err)
	defer nc.Close()
	var served, busy atomic.Int64
	replies, err := nc.Subscribe(nc.NewInbox(), func(msg *nats.Msg) {
		var reply struct{ Error struct{ Code string } }
		switch err := json.Unmarshal(msg.Data, &reply); {
		case err != nil: // no responders during an election
		case reply.Error.Code == "BUSY":
			busy.Add(1)
		case reply.Error.Code == "":
			served.Add(1)
		}
	})
	testenv.Must(t, err)
	began := time.Now()
	for sent := 0; time.Since(began) < ttl+time.Second; sent++ {
		testenv.Must(t, nc.PublishRequest("coord.v1.default.lock.get.a", replies.Subject, []byte("{}")))
		pause(t.Context(), time.Until(began.Add(time.Duration(sent)*time.Second/(10*rate))))
	}
	// The margin covers the burst, which each new leader grants again.
	limit := int64(rate * (time.Since(began).Seconds() + 5))
	if got := served.Load(); got == 0 || got > limit || busy.Load() == 0 {
		t.Errorf("the leader served %d requests and rejected %d, want 1 to %d and the rest", got, busy.Load(), limit)
	}

	// After this batch, the namespace has no tokens for 100 s, so only exempt requests succeed.
	batch := `{"verb":"lock.get","name":"a"}`
	for range 10 {
		batch += "," + batch
	}
	testenv.Eventually(t, "the batch to pass", func() bool {
		msg, err := nc.Request("coord.v1.default.batch", []byte(`{"commands":[`+batch+`]}`), ttl)
		return err == nil && msg.Header.Get("Nats-Service-Error-Code") == ""
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, lock := range locks {
		if err := errors.Join(lock.Valid(), lock.Unlock(ctx)); err != nil {
			t.Errorf("Unlock of %s returned %v, want the release of a held lock", lock.Name(), err)
		}
	}
	send("PUT", "/jobs/done", done)
	send("POST", "/jobs/done/done?key=1", done)
	send("POST", "/jobs/failed/fail", failed)
	if _, err := c.connectTenant(neighbor, "quiet").TryLock(ctx, "a"); err != nil {
		t.Errorf("TryLock in another namespace returned %v, want a lock", err)
	}
}

func TestEndToEndUnlistedNamespacesAddNoSeries(t *testing.T) {
	const namespaces = 10_000
	c := newCluster(t, buildBinary(t), 3)
	c.Configure(testenv.ChartTimeouts...)
	c.start(c.Members...)
	c.must(c.operate(guideQuota(t)...))
	c.must(c.operate("quota", "set", "billing", "--holds", "100"))
	series := func(nd *node, metric string, value float64) []string {
		testenv.Eventually(t, fmt.Sprint(metric, " to be ", value), func() bool { return nd.Metric(metric) == value })
		_, page := nd.Get("/metrics")
		return regexp.MustCompile(`(?m)^coordd_namespace_\S+|tenant-\d+`).FindAllString(page, -1)
	}
	before := series(c.Members[0], `coordd_namespace_quota{namespace="billing",resource="holds"}`, 100)

	nc, err := connectOperator(c.Profile, c.NATSURLs())
	testenv.Must(t, err)
	defer nc.Close()
	var next atomic.Int64
	var callers sync.WaitGroup
	for range 64 {
		callers.Go(func() {
			for i := next.Add(1); i <= namespaces && !t.Failed(); i = next.Add(1) {
				subject := fmt.Sprintf("coord.v1.tenant-%d.lock.take.a", i)
				body := fmt.Sprintf(`{"ttl":"3600s","nonce":"%024d","secret":"%024d"}`, i, i)
				err := testenv.Poll(subject, func() error {
					msg, err := nc.Request(subject, []byte(body), 5*time.Second)
					if err == nil && msg.Header.Get("Nats-Service-Error-Code") != "" {
						err = fmt.Errorf("lock.take returned %s, want a grant", msg.Data)
					}
					return err
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	for _, nd := range c.Members {
		after := series(nd, `coordd_namespace_usage{namespace="*",resource="holds"}`, namespaces)
		if diff := cmp.Diff(before, after); diff != "" {
			t.Errorf("the scrape of %s returned other series (-before +after):\n%s", nd.Name, diff)
		}
	}
}
