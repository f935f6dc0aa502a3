//go:build net

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	defaultTTL = 15 * time.Second
	// httpRenewalTimeout is the timeout of one renewal that docs/guarantees.md requires.
	httpRenewalTimeout = time.Second
)

// holders hold locks with the default TTL, and acquire another lock after each loss. Writers
// measure how long writes stall.
type holders struct {
	c       *cluster
	count   int
	holding atomic.Int32

	mu     sync.Mutex
	lost   []string
	writes [][]time.Time // when each writer's writes succeeded
}

// holdFunc acquires a lock, calls held, and returns when the lock is lost or ctx is done.
type holdFunc func(ctx context.Context, name string, held func()) error

// startHolders starts holders of each kind, and two writers for each node.
func startHolders(c *cluster) *holders {
	h := &holders{c: c, writes: make([][]time.Time, 2*len(c.Members))}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	c.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	for i := range h.writes {
		running.Go(func() { h.write(ctx, i) })
	}
	for _, kind := range []struct {
		name  string
		count int
		hold  holdFunc
	}{{"go", 12, h.holdInGo}, {"http", 5, h.holdOverHTTP}, {"run", 3, h.holdWithLockRun}} {
		for i := range kind.count {
			h.count++
			running.Go(func() {
				pause(ctx, defaultTTL/3*time.Duration(i)/time.Duration(kind.count)) // spreads the renewals
				h.keep(ctx, kind.name, kind.hold)
			})
		}
	}
	return h
}

func (h *holders) keep(ctx context.Context, kind string, hold holdFunc) {
	for ; ctx.Err() == nil; pause(ctx, time.Second) {
		held := false
		err := hold(ctx, kind+"-"+rand.Text(), func() {
			held = true
			h.holding.Add(1)
		})
		if !held {
			continue // awaitHealthy reports a holder that never acquires its lock
		}
		h.mu.Lock()
		h.lost = append(h.lost, fmt.Sprint(kind, ": ", err))
		h.mu.Unlock()
		h.holding.Add(-1)
	}
}

func (h *holders) holdInGo(ctx context.Context, name string, held func()) error {
	c, err := h.c.connectApp(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	lock, err := c.Lock(ctx, name)
	if err != nil {
		return err
	}
	held()
	select {
	case <-lock.Context().Done():
	case <-ctx.Done():
	}
	return context.Cause(lock.Context())
}

func (h *holders) holdOverHTTP(ctx context.Context, name string, held func()) error {
	transport := newHTTPTransport(h.c.Profile)
	defer transport.CloseIdleConnections()
	// net/http does not remember addresses, so a failing name server would cut off this client.
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		i := slices.IndexFunc(h.c.Members, func(nd *node) bool { return strings.HasSuffix(nd.HTTPURL, "/"+address) })
		return dial(ctx, network, h.c.Members[i].HTTP)
	}
	c := &httpClient{http: &http.Client{Transport: transport, Timeout: httpRenewalTimeout}, nodes: h.c.Members, retries: new(atomic.Int64)}
	c.at = int(name[len(name)-1]) % len(c.nodes)
	hold, err := c.lock(ctx, name, url.PathEscape(name), defaultTTL, 0)
	if err != nil {
		return err
	}
	held()
	for err == nil {
		pause(ctx, defaultTTL/3-time.Since(hold.since)) // a slow response has used up part of the lease
		lease, cancel := context.WithDeadline(ctx, hold.until)
		err = hold.renew(lease)
		cancel()
	}
	return err
}

func (h *holders) holdWithLockRun(ctx context.Context, name string, held func()) error {
	cmd := exec.CommandContext(ctx, h.c.bin, "lock", "run", name, "--nats-url", h.c.NATSURLs(), "--", "sh", "-c", "echo; exec sleep 86400")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := withLogin(cmd, h.c.Profile, h.c.Profile.App).StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if _, err := stdout.Read(make([]byte, 1)); err == nil {
		held()
	}
	return errors.Join(cmd.Wait(), errors.New(stderr.String()))
}

// write acquires and releases locks. The first writer's entries need large packets.
func (h *holders) write(ctx context.Context, writer int) {
	c, err := h.c.connectApp(ctx)
	if err != nil {
		h.c.t.Errorf("writer %d failed to connect: %v", writer, err)
		return
	}
	defer c.Close()
	var options []client.LockOption
	if writer == 0 {
		options = append(options, client.Meta(map[string]string{"padding": strings.Repeat("x", 2000)}))
	}
	record := func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.writes[writer] = append(h.writes[writer], time.Now())
	}
	for ; ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		lock, err := c.Lock(ctx, "write-"+rand.Text(), options...)
		if err != nil {
			continue // counts as a stall
		}
		record()
		if lock.Unlock(ctx) == nil {
			record()
		}
	}
}

// awaitHealthy waits until every holder has a lock and every writer makes progress.
func (h *holders) awaitHealthy() {
	h.c.t.Helper()
	since := time.Now()
	testenv.Eventually(h.c.t, "all holders and writers to work", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		stalled := func(writes []time.Time) bool { return len(writes) == 0 || writes[len(writes)-1].Before(since) }
		return int(h.holding.Load()) == h.count && !slices.ContainsFunc(h.writes, stalled)
	})
}

// longestStall returns the longest time that any writer has waited between since and now.
func (h *holders) longestStall(since time.Time) (longest time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, writes := range h.writes {
		last := since
		for _, at := range writes {
			if at.After(last) {
				longest = max(longest, at.Sub(last))
				last = at
			}
		}
		longest = max(longest, time.Since(last))
	}
	return longest
}

// takeLost returns the losses since the last call.
func (h *holders) takeLost() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	lost := h.lost
	h.lost = nil
	return lost
}
