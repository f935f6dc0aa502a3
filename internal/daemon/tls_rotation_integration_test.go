//go:build integration

package daemon_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
)

// writer opens sessions sequentially through a selectable node, and records the longest gap between
// successes.
type writer struct {
	mu      sync.Mutex
	through *nodetest.Node
	longest time.Duration
	writes  int
}

func (w *writer) use(r *nodetest.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.through = r
}

func (w *writer) run(ctx context.Context) {
	last := time.Now()
	pace := time.NewTicker(10 * time.Millisecond) // an unpaced writer starves the other clusters
	defer pace.Stop()
	for ; ctx.Err() == nil; <-pace.C {
		w.mu.Lock()
		conn := w.through.Conn()
		w.mu.Unlock()
		msg, err := conn.Request("coord.v1.default.session.open", []byte(`{"ttl":"5s"}`), time.Second)
		if err != nil || msg.Header.Get("Nats-Service-Error") != "" {
			continue
		}
		w.mu.Lock()
		w.writes++
		w.longest = max(w.longest, time.Since(last))
		w.mu.Unlock()
		last = time.Now()
	}
}

// wrote reports whether a write succeeded since the last step.
func (w *writer) wrote() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writes > 0
}

// step returns the number of writes since the last step, and the longest gap.
func (w *writer) step() (writes int, longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	writes, longest = w.writes, w.longest
	w.writes, w.longest = 0, 0
	return writes, longest
}

// rolling restarts the nodes one at a time with changed settings, and points the writer at a
// running node.
func rolling(t *testing.T, nodes []*nodetest.Node, w *writer, change func(*config.Config)) {
	t.Helper()
	for i, old := range nodes {
		w.use(nodes[(i+1)%len(nodes)])
		old.Stop()
		cfg := *old.Config()
		change(&cfg)
		nodes[i] = nodetest.Start(t, cfg)
		nodes[i].WaitReady() // a quorum is reachable over both Raft and NATS
	}
}

// The test migrates from plaintext to TLS, then to new certificates and a new CA, as described in
// docs/security.md. Meanwhile a writer sends requests across the NATS routes.
func TestTLSMigrationAndCARotation(t *testing.T) {
	t.Parallel()
	first, second := credentialstest.New(t, "prod"), credentialstest.New(t, "prod")
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		cfgs[i].Cluster = "prod"
	}
	nodes := nodetest.StartAll(t, cfgs)
	w := &writer{through: nodes[0]}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); w.run(ctx) }()
	defer func() { cancel(); <-done }()
	dirs := map[string]string{}
	put := func(signs, other credentialstest.Authority) {
		for _, r := range nodes {
			signs.Files(t, dirs[r.Config().Name], r.Config().Name, other)
			if err := r.Tune(config.Tunables{LogLevel: "debug", PhiThreshold: 16}); err != nil {
				t.Error(err)
			}
		}
	}
	same := func(*config.Config) {}
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"both kinds", func() {
			rolling(t, nodes, w, func(c *config.Config) {
				dirs[c.Name] = t.TempDir()
				files := first.Files(t, dirs[c.Name], c.Name)
				c.NodeTLSCert, c.NodeTLSKey, c.NodeTLSCA, c.Insecure = files.Cert, files.Key, files.Authority, true
			})
		}},
		{"TLS alone", func() { rolling(t, nodes, w, func(c *config.Config) { c.Insecure = false }) }},
		{"new certificates", func() { put(first, first); rolling(t, nodes, w, same) }},
		{"new authority", func() { put(first, second); put(second, first); put(second, second); rolling(t, nodes, w, same) }},
	} {
		step.do()
		for _, r := range nodes {
			testenv.Eventually(t, "TLS with all", func() bool {
				for _, s := range r.Transport().Stats() {
					if !s.Secure {
						return false
					}
				}
				return len(r.NATS().Remotes()) == len(nodes)-1
			})
		}
		if step.name == "both kinds" {
			for _, r := range nodes {
				testenv.Eventually(t, "TLS on routes", func() bool { return r.NATS().RouteTLS() })
			}
		}
		testenv.Eventually(t, "a write during "+step.name, w.wrote)
		writes, longest := w.step()
		t.Logf("%s: %d writes, longest gap %v", step.name, writes, longest.Round(time.Millisecond))
	}
	if i := slices.IndexFunc(nodes, func(r *nodetest.Node) bool { return r.Config().Insecure }); i >= 0 {
		t.Error("a node still accepts both")
	}
}
