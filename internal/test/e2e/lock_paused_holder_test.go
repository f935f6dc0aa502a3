//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

const (
	pausedTTL = 2 * time.Second
	// pausedHolders processes are paused together. The test measures the product's delay until the
	// next grant, but an overloaded host adds to it for some holders. If all are affected, the
	// round is repeated, up to pausedRounds times.
	pausedHolders, pausedRounds = 4, 3
	// pausedSlack is the allowed delay between the end of the lease and the next grant.
	pausedSlack = time.Second
)

// testPausedHolder pauses lock holders with SIGSTOP for longer than their lease, simulating a host
// that swaps or sleeps. The next waiter must get the lock when the lease expires. When the old
// holder resumes, its first check must find its context cancelled, and the resource's gate must
// reject any write that it still sends.
func testPausedHolder(t *testing.T, c *cluster) {
	next, err := c.connectApp(t.Context(), client.WithTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	for round := range pausedRounds {
		delays := stopHolders(t, c, next, round)
		t.Logf("time from SIGSTOP of the holder to the next grant, with a lease of %v: %v", pausedTTL, delays)
		if slices.Min(delays) <= pausedTTL+pausedSlack {
			return
		}
	}
	t.Errorf("all grants took longer than the lease + %v, in %d rounds", pausedSlack, pausedRounds)
}

// stopHolders pauses several holders together and returns how long their successors waited.
func stopHolders(t *testing.T, c *cluster, next *client.Client, round int) []time.Duration {
	t.Helper()
	var all []*pausedHolder
	var attending, waiting sync.WaitGroup
	for i := range pausedHolders {
		h := &pausedHolder{t: t, name: fmt.Sprintf("paused/%d-%d", round, i)}
		h.child = startChild(t, c, task{Role: "holder", Name: h.name})
		attending.Go(h.serveWrites)
		all = append(all, h)
	}
	for _, h := range all {
		testenv.Eventually(t, h.name+" to write", h.locked(func() bool { return h.admitted > 10 }))
	}
	delays := make([]time.Duration, pausedHolders)
	for i, h := range all {
		waiting.Go(func() { delays[i] = h.takeOver(next) })
	}
	waiting.Wait()
	for _, h := range all {
		testenv.Eventually(t, h.name+" to resume and be rejected",
			h.locked(func() bool { return h.late >= 3 && h.rejected >= 3 }))
		_ = h.child.in.Close() // makes the process exit
	}
	attending.Wait()
	return delays
}

// pausedHolder is the paused process and the resource that its lock protects.
type pausedHolder struct {
	t     *testing.T
	name  string
	child *child
	gate  fence.Gate

	mu       sync.Mutex
	woken    time.Time // time of SIGCONT, just after the next holder passed the gate
	admitted int       // writes admitted before that
	rejected int       // writes rejected after that
	late     int       // context checks after that
}

// takeOver pauses the process, acquires its lock, resumes it, and returns how long the acquire
// took.
func (h *pausedHolder) takeOver(next *client.Client) time.Duration {
	begin := time.Now()
	err := h.child.proc.Signal(syscall.SIGSTOP)
	l, lockErr := next.Lock(h.t.Context(), h.name)
	took := time.Since(begin)
	if err := errors.Join(err, lockErr); err != nil {
		h.t.Errorf("%s: the next holder: %v", h.name, err)
		return took
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.woken = time.Now()
	if err := errors.Join(h.gate.Check(fence.Exclusive(l.Fence())), h.child.proc.Signal(syscall.SIGCONT)); err != nil {
		h.t.Errorf("%s: the next holder at the gate: %v", h.name, err)
	}
	return took
}

// locked returns a condition that evaluates cond under the holder's mutex.
func (h *pausedHolder) locked(cond func() bool) func() bool {
	return func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return cond()
	}
}

// serveWrites acts as the resource. It reads each write from the process, together with the lock
// state that the process saw beforehand.
func (h *pausedHolder) serveWrites() {
	for h.child.out.Scan() {
		var at int64
		var number uint64
		if n, _ := fmt.Sscanf(h.child.out.Text(), "look %d write %d", &at, &number); n != 2 {
			continue // output of the testing package
		}
		_, saw, _ := strings.Cut(h.child.out.Text(), " saw ")
		h.mu.Lock()
		h.write(time.Unix(0, at), saw, number)
		h.mu.Unlock()
		if _, err := fmt.Fprintln(h.child.in, "done"); err != nil {
			return // stdin was closed to stop the process
		}
	}
}

// write handles a fenced write. saw is the state of the process's context at the wall time at.
func (h *pausedHolder) write(at time.Time, saw string, number uint64) {
	if !h.woken.IsZero() && at.After(h.woken) {
		if h.late++; saw != client.ErrSessionExpired.Error() {
			h.t.Errorf("%s: context check %d after the pause returned %q", h.name, h.late, saw)
		}
	}
	err := h.gate.Check(fence.Exclusive(number))
	var stale *fence.StaleError
	switch {
	case h.woken.IsZero() && err == nil:
		h.admitted++
	case !h.woken.IsZero() && errors.As(err, &stale):
		h.rejected++
	default:
		h.t.Errorf("%s: a write with fencing token %d, after the next holder's: %v, got %v", h.name, number, !h.woken.IsZero(), err)
	}
}

// holdForever is the main function of the process. It repeatedly checks its lock and then writes,
// regardless of the result.
func (k task) holdForever(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := k.connectApp(ctx, client.WithTTL(pausedTTL), client.WithTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	l, err := c.Lock(ctx, k.Name)
	if err != nil {
		t.Fatal(err)
	}
	for responses := bufio.NewScanner(os.Stdin); ; {
		at, saw := time.Now().UnixNano(), context.Cause(l.Context())
		fmt.Printf("look %d write %d saw %v\n", at, l.Fence(), saw)
		if !responses.Scan() {
			return
		}
	}
}
