//go:build load

package e2e

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	httphold "github.com/coordd/coordd/internal/gateway/hold"
	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	flagKeyed        = flag.Duration("load.keyed", 5*time.Minute, "duration of the keyed HTTP locks; the memory check needs at least 4m")
	flagKeyedCallers = flag.Int("load.keyed-callers", 64, "HTTP callers that acquire and release keyed locks")
	flagKeyedNodes   = flag.Int("load.keyed-nodes", 3, "nodes that serve the keyed HTTP locks")
)

const (
	// keyedWarmUp is the time after which as many keys expire as arrive.
	keyedWarmUp = httphold.Remember + 30*time.Second
	// keyedWindow is the shortest time over which the median memory use is compared.
	keyedWindow = 45 * time.Second
	// keyedGrowth is the tolerated ratio between those medians. The number of keys follows the rate,
	// which varies.
	keyedGrowth = 1.15
)

// TestLoadKeyedLocks acquires and releases HTTP locks as fast as possible, with the headers that the
// Python and JavaScript clients send. No request may fail, in particular with QUOTA, and the nodes'
// memory must stop growing once the first keys have expired.
func TestLoadKeyedLocks(t *testing.T) {
	c := newClusterWith(t, testenv.Plain(), buildBinary(t), *flagKeyedNodes)
	c.Configure("--election-timeout-min", "1s", "--election-timeout-max", "2s")
	c.start(c.Members...)
	leader := c.waitLeader(nil)
	probe := dialKeyed(t, leader, "probe")
	testenv.Must(t, testenv.Poll("the nodes to honor Idempotency-Release", probe.checkDuplicate))

	ctx, cancel := context.WithTimeout(t.Context(), *flagKeyed)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	var pairs atomic.Int64
	for i := range *flagKeyedCallers {
		caller := dialKeyed(t, leader, fmt.Sprint("keyed-", i))
		callers.Go(func() {
			for ctx.Err() == nil {
				if _, err := caller.cycle(rand.Text()); err != nil {
					t.Errorf("after %d locks: %v", pairs.Load(), err)
					cancel()
					return
				}
				pairs.Add(1)
			}
		})
	}
	steady := sampleKeyed(ctx, c, &pairs)
	callers.Wait()
	if t.Failed() {
		return
	}
	t.Logf("%d locks in %v: %.0f per second", pairs.Load(), *flagKeyed, float64(pairs.Load())/flagKeyed.Seconds())
	testenv.Must(t, dialKeyed(t, leader, "probe").checkDuplicate())
	if *flagKeyed < keyedWarmUp+2*keyedWindow {
		t.Logf("memory is not checked: the run is shorter than %v", keyedWarmUp+2*keyedWindow)
		return
	}
	for nd, samples := range steady {
		half := len(samples) / 2
		before, after := medianOf(samples[:half]), medianOf(samples[half:])
		t.Logf("%s: median resident memory after the warm-up: %.0f MiB, then %.0f MiB", nd.Name, before, after)
		if after > keyedGrowth*before {
			t.Errorf("%s: resident memory grew from %.0f to %.0f MiB, want at most %.0f MiB", nd.Name, before, after, keyedGrowth*before)
		}
	}
}

// sampleKeyed logs the rate and the memory use until ctx is done. It returns each node's resident
// MiB for every second after the warm-up.
func sampleKeyed(ctx context.Context, c *cluster, pairs *atomic.Int64) map[*node][]float64 {
	const logEvery = 15
	steady := map[*node][]float64{}
	began := time.Now()
	loggedAt, logged := began, int64(0)
	for second := 1; ctx.Err() == nil; second++ {
		pause(ctx, time.Second)
		var resident []float64
		for _, nd := range c.Members {
			mib := float64(residentMiB(nd))
			resident = append(resident, mib)
			if time.Since(began) > keyedWarmUp {
				steady[nd] = append(steady[nd], mib)
			}
		}
		if second%logEvery == 0 {
			done := pairs.Load()
			c.t.Logf("%4.0f s: %5.0f locks/s, resident MiB %v", time.Since(began).Seconds(), float64(done-logged)/time.Since(loggedAt).Seconds(), resident)
			loggedAt, logged = time.Now(), done
		}
	}
	return steady
}

func medianOf(samples []float64) float64 {
	return slices.Sorted(slices.Values(samples))[len(samples)/2]
}

// keyedCaller uses one lock over one connection. It bypasses http.Client, whose goroutines would
// take CPU from the nodes.
type keyedCaller struct {
	conn net.Conn
	in   *bufio.Reader
	lock string
}

// keyedResponse holds the fields of a grant and of an error.
type keyedResponse struct {
	Token string
	Error struct {
		Code, Message string
		Retryable     bool
	}
}

func dialKeyed(t *testing.T, nd *node, lock string) *keyedCaller {
	t.Helper()
	conn, err := net.Dial("tcp", nd.HTTP)
	testenv.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return &keyedCaller{conn: conn, in: bufio.NewReader(conn), lock: "/api/v1/locks/" + lock}
}

// cycle acquires and releases the lock. code is the error code of a rejected acquire.
func (k *keyedCaller) cycle(key string) (code string, err error) {
	grant, err := k.request("POST "+k.lock+"?ttl=1m", "Idempotency-Key: "+key)
	if err != nil {
		return grant.Error.Code, err
	}
	_, err = k.request("DELETE "+k.lock, "Coordd-Token: "+grant.Token+"\r\nIdempotency-Release: "+key)
	return "", err
}

// checkDuplicate checks that a duplicate of a released acquire is rejected.
func (k *keyedCaller) checkDuplicate() error {
	key := rand.Text()
	if _, err := k.cycle(key); err != nil {
		return err
	}
	if code, err := k.cycle(key); code != coorddv1.CodeNotHeld {
		return fmt.Errorf("a duplicate of a released acquire returned %v, want %s", err, coorddv1.CodeNotHeld)
	}
	return nil
}

// request retries a request until the response is definite.
func (k *keyedCaller) request(line, headers string) (keyedResponse, error) {
	deadline := time.Now().Add(testenv.Timeout)
	for {
		r, err := k.attempt(line, headers, deadline)
		switch {
		case err != nil:
			return r, fmt.Errorf("%s: %w", line, err)
		case r.Error.Code == "":
			return r, nil
		case !r.Error.Retryable:
			return r, fmt.Errorf("%s returned %s, want success: %s", line, r.Error.Code, r.Error.Message)
		}
		pause(context.Background(), 20*time.Millisecond)
	}
}

func (k *keyedCaller) attempt(line, headers string, deadline time.Time) (r keyedResponse, err error) {
	if err := k.conn.SetDeadline(deadline); err != nil {
		return r, err
	}
	if _, err := io.WriteString(k.conn, line+" HTTP/1.1\r\nHost: localhost\r\n"+headers+"\r\n\r\n"); err != nil {
		return r, err
	}
	resp, err := http.ReadResponse(k.in, nil)
	if err != nil {
		return r, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(body, &r)
	return r, err
}
