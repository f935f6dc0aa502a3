//go:build net

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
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

// rejectedByNATS matches the errors of a wrong permission or limit. The lock is still held, so the HTTP
// holder retries until its lease ends, as the clients do.
var rejectedByNATS = regexp.MustCompile(`^(DENIED|TOO_LARGE):`)

// holders hold locks with the default TTL, and acquire another lock after each loss. Writers
// measure how long writes stall.
type holders struct {
	c          *cluster
	urls       string // of NATS
	writePause time.Duration
	running    sync.WaitGroup
	count      int
	holding    atomic.Int32

	mu     sync.Mutex
	lost   []string
	writes map[string][]time.Time // when each writer's writes succeeded
}

// holdFunc acquires a lock, calls held, and returns when the lock is lost or ctx is done.
type holdFunc func(ctx context.Context, name string, held func()) error

// startHolders starts holders of each kind, and the given number of writers.
func startHolders(c *cluster, natsURLs string, writers int, writePause time.Duration) *holders {
	h := &holders{c: c, urls: natsURLs, writePause: writePause, writes: make(map[string][]time.Time)}
	c.t.Cleanup(h.running.Wait)
	for i := range writers {
		name := fmt.Sprint("go ", i)
		var options []client.LockOption
		if i == 0 { // these entries need large packets
			options = append(options, client.Meta(map[string]string{"padding": strings.Repeat("x", 2000)}))
		}
		h.noteWrite(name)
		h.running.Go(func() { h.write(c.t.Context(), name, options) })
	}
	h.addHolders("go", 12, h.holdInGo)
	h.addHolders("http", 5, h.holdOverHTTP)
	h.addHolders("run", 3, h.holdWithLockRun)
	return h
}

func (h *holders) addHolders(kind string, count int, hold holdFunc) {
	ctx := h.c.t.Context()
	h.count += count
	for i := range count {
		h.running.Go(func() {
			pause(ctx, defaultTTL/3*time.Duration(i)/time.Duration(count)) // spreads the renewals
			h.keep(ctx, kind, hold)
		})
	}
}

// noteWrite records the start of a writer, or a successful write.
func (h *holders) noteWrite(writer string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[writer] = append(h.writes[writer], time.Now())
}

func (h *holders) noteLoss(cause string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lost = append(h.lost, cause)
	h.holding.Add(-1)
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
		h.noteLoss(fmt.Sprint(kind, ": ", err))
	}
}

func (h *holders) holdInGo(ctx context.Context, name string, held func()) error {
	c, err := connectApp(ctx, h.c.Profile, h.urls)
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
		for rejectedByNATS.MatchString(fmt.Sprint(err)) && lease.Err() == nil {
			pause(lease, httpRenewalTimeout)
			err = hold.renew(lease)
		}
		cancel()
	}
	return err
}

func (h *holders) holdWithLockRun(ctx context.Context, name string, held func()) error {
	cmd := exec.CommandContext(ctx, h.c.bin, "lock", "run", name, "--nats-url", h.urls, "--", "sh", "-c", "echo; exec sleep 86400")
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

// write acquires and releases locks.
func (h *holders) write(ctx context.Context, writer string, options []client.LockOption) {
	c, err := connectApp(ctx, h.c.Profile, h.urls)
	for errors.Is(err, client.ErrNoLeader) && ctx.Err() == nil { // all clients start at once
		c, err = connectApp(ctx, h.c.Profile, h.urls)
	}
	if err != nil {
		h.c.t.Errorf("the writer %q failed to connect: %v", writer, err)
		return
	}
	defer c.Close()
	for ; ctx.Err() == nil; pause(ctx, h.writePause) {
		lock, err := c.Lock(ctx, "write-"+rand.Text(), options...)
		if err != nil {
			continue // counts as a stall
		}
		h.noteWrite(writer)
		if lock.Unlock(ctx) == nil {
			h.noteWrite(writer)
		}
	}
}

// awaitHealthy waits until every holder has a lock and every writer makes progress.
func (h *holders) awaitHealthy() {
	h.c.t.Helper()
	since := time.Now()
	testenv.Must(h.c.t, testenv.Poll("all holders and writers to work", func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		for name, writes := range h.writes {
			if writes[len(writes)-1].Before(since) {
				return fmt.Errorf("the writer %q makes no progress", name)
			}
		}
		if holding := int(h.holding.Load()); holding != h.count {
			return fmt.Errorf("%d of %d holders have a lock; the losses are %q", holding, h.count, h.lost)
		}
		return nil
	}))
}

// longestStall returns the longest time that any writer has waited between since and now.
func (h *holders) longestStall(since time.Time) time.Duration {
	return slices.Max(slices.Collect(maps.Values(h.stalls(since))))
}

// stalls is longestStall for each language, which is the first word of a writer's name.
func (h *holders) stalls(since time.Time) map[string]time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	longest := make(map[string]time.Duration)
	for name, writes := range h.writes {
		language, _, _ := strings.Cut(name, " ")
		last := since
		for _, at := range append(slices.Clip(writes), time.Now()) {
			if at.After(last) {
				longest[language] = max(longest[language], at.Sub(last).Round(10*time.Millisecond))
				last = at
			}
		}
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
