package nodetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Main runs the tests of a package and fails if they leak goroutines.
func Main(m *testing.M) {
	// net/http keeps a rejected connection for half a second after its server has closed, which is
	// longer than goleak waits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// LogBuffer collects a log.
type LogBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *LogBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Node is a daemon that a test runs.
type Node struct {
	*daemon.Daemon
	T      *testing.T
	Log    *LogBuffer
	Cancel context.CancelFunc
	done   chan error
}

// FreeAddr returns an unused loopback address.
func FreeAddr(t *testing.T) string {
	t.Helper()
	return testenv.Addresses(t, 1)[0]
}

// SingleConfig returns the settings of a single node that a busy machine does not disturb. A sole
// voter campaigns at once, so the long election timeout only raises the limit for a stalled disk.
func SingleConfig(t *testing.T, name string) config.Config {
	t.Helper()
	return config.Config{Name: name, DataDir: t.TempDir(), CheckQuorum: true, PeerListen: "127.0.0.1:0", NATSListen: FreeAddr(t), HTTPListen: FreeAddr(t),
		LogLevel: "debug", LogFormat: "text", ElectionTimeoutMax: RequestTimeout, GracefulStopTimeout: RequestTimeout}
}

// RequestTimeout bounds one request, and leaves time for retries within testenv.Timeout.
const RequestTimeout = testenv.Timeout / 4

// Start starts a node and stops it when the test ends. Start does not wait for readiness.
func Start(t *testing.T, cfg config.Config) *Node {
	t.Helper()
	return StartWith(t, cfg, func(*daemon.Daemon) {})
}

// StartWith is like Start, but calls change before the daemon runs.
func StartWith(t *testing.T, cfg config.Config, change func(*daemon.Daemon)) *Node {
	t.Helper()
	if err := cfg.Complete(); err != nil {
		t.Fatal(err)
	}
	r := &Node{T: t, Log: &LogBuffer{}, done: make(chan error, 1)}
	r.Daemon = daemon.New(cfg, r.Log)
	r.SetAPITimeout(RequestTimeout)
	change(r.Daemon)
	ctx, cancel := context.WithCancel(context.Background())
	r.Cancel = cancel
	go func() { r.done <- r.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		var ended error
		select {
		case ended = <-r.done:
			// If the shutdown timed out, Run has returned while the log is still closing.
			if n := r.Raft(); n != nil {
				select {
				case <-n.Done():
				case <-time.After(testenv.Timeout):
					t.Error("the log did not close")
				}
			}
		case <-time.After(testenv.Timeout):
			t.Error("the daemon did not stop")
		}
		if t.Failed() {
			t.Logf("log of %s, which ended with %v:\n%s", cfg.Name, ended, r.Log)
		}
	})
	return r
}

// Wait waits for Run and leaves its result for Cleanup.
func (r *Node) Wait() error {
	r.T.Helper()
	select {
	case err := <-r.done:
		r.done <- err
		return err
	case <-time.After(testenv.Timeout):
		r.T.Fatalf("the daemon did not stop:\n%s", r.Log)
		return nil
	}
}

// Get requests a path at the node's HTTP address and returns the status and body.
func (r *Node) Get(path string) (int, string) {
	return testenv.Get("http://" + r.Config().HTTPListen + path)
}

// ExpectPage polls path until the response has the status code and contains every text.
func (r *Node) ExpectPage(path string, code int, texts ...string) {
	r.T.Helper()
	testenv.Must(r.T, testenv.Poll(fmt.Sprintf("%s of %s to be %d with %q", path, r.Config().Name, code, texts), func() error {
		got, body := r.Get(path)
		if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
			return fmt.Errorf("%d %.2000s", got, body)
		}
		return nil
	}))
}

// WaitReady waits until /readyz succeeds.
func (r *Node) WaitReady() {
	r.T.Helper()
	testenv.Must(r.T, testenv.WaitReady(r.Config().HTTPListen, nil))
}

// Stop stops the node and fails the test if Run returns an error.
func (r *Node) Stop() {
	r.T.Helper()
	r.Cancel()
	if err := r.Wait(); err != nil {
		r.T.Error(err)
	}
}

// Overlap starts a subtest that mostly waits for the clock. Unlike a parallel subtest, it occupies
// none of the slots of -parallel. The parent must wait for wg.
func Overlap(t *testing.T, wg *sync.WaitGroup, name string, test func(*testing.T)) {
	wg.Go(func() { t.Run(name, test) })
}

// StartAll starts the nodes and waits until all are ready.
func StartAll(t *testing.T, cfgs []config.Config) (nodes []*Node) {
	t.Helper()
	for _, cfg := range cfgs {
		nodes = append(nodes, Start(t, cfg))
	}
	for _, r := range nodes {
		r.WaitReady()
	}
	return nodes
}
