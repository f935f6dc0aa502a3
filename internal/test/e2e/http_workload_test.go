//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	httpClients = 6
	// httpFirst is the client ID of the first HTTP client in histories.
	httpFirst = 1000
	// httpWait is the lock wait timeout. It is so long that contention alone cannot exhaust it.
	httpWait = time.Minute
	// httpLong and httpShort are hold TTLs. Clients that vanish use the short one.
	httpLong, httpShort = 15 * time.Second, 2 * time.Second
	// httpKept is a lock that one client holds for the whole run.
	httpKept = "held/http"
	// httpLeft is a lock whose holder vanishes in each run.
	httpLeft = "left/http"
	// expiryTick is the maximum delay between a deadline and the entry that expires it.
	expiryTick = 500 * time.Millisecond
)

// httpWork runs plain net/http clients against the same locks and sequence as a workload's other
// clients.
type httpWork struct {
	*workload
	transport *http.Transport

	locked, renewed, drawn, retries atomic.Int64
	number                          atomic.Int64 // makes owner names unique
	inherited                       atomic.Bool  // the next holder acquired httpLeft
	gone                            sync.WaitGroup

	mu sync.Mutex
	// Cluster time for which the holds and waits of vanished clients survived.
	outlived []time.Duration
}

func newHTTPWork(w *workload) *httpWork {
	return &httpWork{workload: w, transport: newHTTPTransport(w.Profile)}
}

// client returns a client that starts at a random node.
func (hw *httpWork) client() *httpClient {
	return &httpClient{http: &http.Client{Transport: hw.transport}, nodes: hw.Members, at: rand.IntN(len(hw.Members)), retries: &hw.retries}
}

// run runs all clients until ctx is done. One of them holds a lock throughout.
func (hw *httpWork) run(ctx context.Context) {
	defer hw.transport.CloseIdleConnections()
	held, err := hw.client().lock(ctx, httpKept, "holder", httpLong, 0)
	if err != nil {
		hw.t.Errorf("failed to acquire the free lock %s: %v", httpKept, err)
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { hw.keep(ctx, held) })
	wg.Go(hw.vanishHolding)
	for id := range httpClients {
		wg.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, hw.pace) {
				c := hw.client()
				if rand.IntN(30) == 0 && mayVanish(ctx) {
					hw.leaveQueue(c)
				} else {
					hw.lock(ctx, c, httpFirst+id)
				}
				hw.draw(c)
			}
		})
	}
	wg.Wait()
	hw.gone.Wait()
}

// mayVanish reports whether enough of the run remains to see an abandoned hold expire.
func mayVanish(ctx context.Context) bool {
	end, bounded := ctx.Deadline()
	return !bounded || time.Until(end) > 2*httpShort
}

// lock acquires a lock, performs a random operation with it and releases it.
func (hw *httpWork) lock(ctx context.Context, c *httpClient, id int) {
	bounded, cancel := context.WithTimeout(context.Background(), 2*httpWait)
	defer cancel()
	name, ttl := hw.pick(), httpLong
	if rand.IntN(2) == 0 {
		ttl = httpShort
	}
	owner := fmt.Sprintf("http-%d", hw.number.Add(1))
	asked, call := time.Now(), hw.hist.Now()
	l, err := c.lock(bounded, name, owner, ttl, httpWait)
	if err != nil {
		hw.t.Errorf("failed to acquire %s over HTTP within %v: %v", name, httpWait, err)
		return
	}
	h := models.Hold{Name: name, Fence: l.fence, Count: 1}
	sure := hw.hist.recordGrant(name, id, models.Op{Holds: []models.Hold{h}}, call)
	hw.recordGrant(id, asked)
	if l.Valid() != nil { // the request waited, or the response was late
		sure = hw.hist.Now()
		if err := l.renew(bounded); err != nil || l.Valid() != nil {
			hw.hist.ended(name, id, call, []models.Hold{h})
			return
		}
	}
	switch rand.IntN(40) {
	case 0:
		if ttl == httpShort && mayVanish(ctx) {
			// The response may arrive after the hold has expired.
			if asked := hw.hist.Now(); l.renew(bounded) == nil {
				sure = asked
			}
			hw.hist.ended(name, id, sure, []models.Hold{h})
			hw.vanished(name, owner)
			return
		}
	case 1, 2:
		for range 3 {
			pause(ctx, ttl/20)
			if err := l.renew(bounded); err != nil {
				hw.fail("renew over HTTP", err)
				break
			}
			hw.renewed.Add(1)
		}
	case 3, 4, 5, 6:
		call := hw.hist.Now()
		if seen, err := c.getLock(bounded, name); err == nil {
			hw.hist.Add(name, id, seen.read(name), call, hw.hist.Now())
		}
	}
	hw.hist.release(bounded, name, id, l, sure, models.Release, h)
	hw.locked.Add(1)
	hw.ops.Add(1)
}

// vanishHolding acquires a lock and abandons it, which other clients do only at random. The next
// holder must get the lock after the TTL, not before.
func (hw *httpWork) vanishHolding() {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	left, err := hw.client().lock(ctx, httpLeft, "vanishes", httpShort, httpWait)
	if err != nil {
		hw.t.Errorf("failed to acquire the free lock %s: %v", httpLeft, err)
		return
	}
	hw.vanished(httpLeft, "vanishes")
	next, err := hw.client().lock(ctx, httpLeft, "next", httpLong, httpWait)
	if err != nil {
		hw.t.Errorf("failed to acquire %s after its holder vanished: %v", httpLeft, err)
		return
	}
	if left.Valid() == nil || next.fence <= left.fence {
		hw.t.Errorf("%s was granted with fencing token %d while fence %d had %v left", httpLeft, next.fence, left.fence, time.Until(left.until))
	}
	hw.inherited.Store(true)
	if err := next.Unlock(ctx); err != nil {
		hw.fail("release", err)
	}
}

// leaveQueue waits for the permanently held lock and disconnects before the response.
func (hw *httpWork) leaveQueue(c *httpClient) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rand.Int64N(int64(200*time.Millisecond))))
	defer cancel()
	owner := fmt.Sprintf("http-%d", hw.number.Add(1))
	if l, err := c.lock(ctx, httpKept, owner, httpShort, httpWait); err == nil {
		hw.t.Errorf("%s was granted with fencing token %d although it is held", httpKept, l.fence)
	}
	hw.vanished(httpKept, owner)
}

// vanished polls the hold or wait of a vanished client until it is gone.
func (hw *httpWork) vanished(name, owner string) {
	hw.gone.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		defer cancel()
		c := hw.client()
		var left, last int64
		for {
			seen, err := c.getLock(ctx, name)
			if err != nil {
				hw.t.Errorf("failed to read %s, abandoned by %s: %v", name, owner, err)
				return
			}
			if left == 0 {
				left, last = seen.Now, seen.Now
			}
			if !seen.has(owner) {
				break
			}
			last = seen.Now
			pause(ctx, 20*time.Millisecond)
		}
		hw.mu.Lock()
		defer hw.mu.Unlock()
		hw.outlived = append(hw.outlived, time.Duration(last-left))
	})
}

// keep holds a lock through all faults until ctx is done.
func (hw *httpWork) keep(ctx context.Context, l *httpHold) {
	bounded, cancel := context.WithCancel(context.Background())
	defer cancel()
	var err error
	for ; err == nil && ctx.Err() == nil; pause(ctx, httpLong/5) {
		err = l.renew(bounded)
	}
	if err := errors.Join(err, l.Valid(), l.Unlock(bounded)); err != nil {
		hw.t.Errorf("%s was not held throughout the run: %v", httpKept, err)
	}
}

// draw allocates integers and UUIDs from the sequence that the other clients use.
func (hw *httpWork) draw(c *httpClient) {
	ctx, cancel := bounded()
	defer cancel()
	const count = 3
	for _, format := range []string{"int", "uuid", "uuid7"} {
		seq := "e2e-ids"
		if format == "uuid7" {
			seq = ""
		}
		ids, err := c.draw(ctx, seq, format, count, rand.IntN(3) == 0)
		if err != nil {
			hw.fail("IDs over HTTP", err)
			continue
		}
		for _, id := range ids {
			hw.recordID(id)
			if n, err := strconv.ParseInt(id, 10, 64); err == nil {
				hw.workload.mu.Lock()
				hw.top = max(hw.top, n)
				hw.workload.mu.Unlock()
			}
		}
		hw.drawn.Add(count)
	}
}

// check logs the clients' statistics. It fails if a client waited too long for a free lock or if a
// hold outlived its holder for too long.
func (hw *httpWork) check() {
	hw.t.Helper()
	hw.t.Logf("HTTP: %d lock/unlock pairs, %d renewals, %d IDs, %d retries", hw.locked.Load(), hw.renewed.Load(), hw.drawn.Load(), hw.retries.Load())
	var free []time.Duration
	for _, idle := range hw.hist.Idles() {
		if idle.Client >= httpFirst {
			free = append(free, idle.For)
		}
	}
	if len(free) == 0 {
		hw.t.Fatal("HTTP: no client acquired a lock")
	}
	slices.Sort(free)
	hw.t.Logf("HTTP: time that a lock was free before a waiter got it: median %v, p99 %v, max %v", free[len(free)/2], free[len(free)*99/100], free[len(free)-1])
	if longest := free[len(free)-1]; longest > longestOutage {
		hw.t.Errorf("HTTP: a client waited for a lock that was free for %v", longest)
	}
	slices.Sort(hw.outlived)
	n := len(hw.outlived)
	if n == 0 || !hw.inherited.Load() {
		hw.t.Fatal("HTTP: no abandoned lock passed to the next holder")
	}
	hw.t.Logf("HTTP: %d callers vanished with a TTL of %v; their holds and waits survived for a median of %v, at most %v", n, httpShort, hw.outlived[n/2], hw.outlived[n-1])
	if longest := hw.outlived[n-1]; longest > 2*httpShort+expiryTick {
		hw.t.Errorf("HTTP: a hold or wait outlived its caller by %v", longest)
	}
}
