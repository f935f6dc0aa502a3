//go:build integration

package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// An ordinary user holds one lock and contends for another over TLS while each node restarts.
func TestProductionClusterServesThroughRollingRestart(t *testing.T) {
	t.Parallel()
	p := testenv.Production(t)
	var peers, urls []string
	for i, address := range testenv.Addresses(t, 3) {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, address))
	}
	var configs []Config
	var nodes []*Server
	for i := range peers {
		cfg := inProfile(t, p, Config{Name: fmt.Sprint("n", i), DataDir: t.TempDir(), Peers: peers,
			Settings: map[string]string{"election-timeout-min": "1s", "compaction-entries": "100"}})
		configs = append(configs, cfg)
		urls = append(urls, p.NATSURL(cfg.Settings["nats-listen"]))
		nodes = append(nodes, start(t, cfg))
	}
	for _, s := range nodes {
		testenv.Must(t, s.Ready(bounded(t)))
	}
	dial := func() *client.Client {
		c, err := client.Connect(bounded(t), strings.Join(urls, ","), client.WithNamespace(testenv.Namespace),
			client.WithTimeout(testenv.Timeout), client.WithTTL(time.Hour),
			client.WithNATSOptions(nats.Secure(p.TLSConfig()), nats.UserInfo(p.App.Name, p.App.Password)))
		testenv.Must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	holder := dial()
	kept := lock(t, holder, "kept")

	var fence, grants atomic.Uint64
	record := func(_ context.Context, l *client.Lock) error {
		grants.Add(1)
		if previous := fence.Swap(l.Fence()); previous >= l.Fence() {
			return fmt.Errorf("Do granted fencing token %d, want more than %d", l.Fence(), previous)
		}
		return nil
	}
	var finished atomic.Bool
	load, ctx := errgroup.WithContext(t.Context())
	for range 2 {
		c := dial()
		load.Go(func() (err error) {
			for err == nil && !finished.Load() {
				err = c.Do(ctx, "contended", record)
			}
			if err != nil {
				return err
			}
			return c.Close()
		})
	}
	awaitGrants := func() {
		want := grants.Load() + 30
		testenv.Eventually(t, "more grants", func() bool { return grants.Load() >= want || ctx.Err() != nil })
		testenv.Must(t, context.Cause(ctx))
	}
	web := p.HTTPClient(p.App)
	defer web.CloseIdleConnections()
	for i, cfg := range configs {
		awaitGrants()
		testenv.Must(t, nodes[i].Stop(bounded(t)))
		awaitGrants()
		nodes[i] = startReady(t, cfg)
		own := connect(t, nodes[i], client.WithNamespace(testenv.Namespace))
		testenv.Must(t, own.Do(bounded(t), "contended", record))
		testenv.Must(t, own.Close())
		response, err := web.Get(p.HTTPURL(cfg.Settings["http-listen"]) + "/api/v1/locks/kept")
		testenv.Must(t, err)
		testenv.Must(t, response.Body.Close())
		wantStatus(t, "HTTPS on "+cfg.Name, response.StatusCode, http.StatusOK)
	}
	finished.Store(true)
	testenv.Must(t, load.Wait())
	if err := kept.Unlock(bounded(t)); err != nil {
		t.Errorf("Unlock after the restarts returned %v, want nil", err)
	}
	testenv.Must(t, holder.Close())
	t.Logf("%d grants", grants.Load())
}
