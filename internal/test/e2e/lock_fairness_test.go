//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const queueLength = 64

// testFairness queues 64 clients for one lock. All must get it in request order across three leader
// changes, and waiters must send nothing but session renewals.
func testFairness(t *testing.T, c *cluster) {
	const name = "fair/lock"
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	requests := &requestCounter{profile: c.Profile}
	connect := func(owner string) *client.Client {
		g, err := c.connectApp(ctx, client.WithOwner(owner), client.WithTimeout(time.Minute),
			client.WithNATSOptions(nats.SetCustomDialer(requests)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.Close() })
		return g
	}
	owner := connect("owner")
	first, err := owner.Lock(ctx, name)
	if err != nil {
		t.Fatal(err)
	}

	served := make(chan int, queueLength)
	var goOn []chan struct{} // lets each holder release the lock
	var wg sync.WaitGroup
	for i := range queueLength {
		g := connect(fmt.Sprintf("waiter-%d", i))
		goOn = append(goOn, make(chan struct{}))
		wg.Go(func() {
			l, err := g.Lock(ctx, name)
			served <- i // even on error, so that the test continues
			if err == nil {
				<-goOn[i]
				err = l.Unlock(ctx)
			}
			if err != nil {
				t.Errorf("waiter %d: %v", i, err)
			}
		})
		testenv.Eventually(t, fmt.Sprintf("%d waiters", i+1), func() bool {
			info, err := owner.LockInfo(ctx, name)
			return err == nil && info.Waiting == i+1
		})
	}
	requests.start()

	if err := first.Unlock(ctx); err != nil {
		t.Error(err)
	}
	order := []int{<-served}
	serve := func(until int) {
		for len(order) < until {
			close(goOn[order[len(order)-1]])
			order = append(order, <-served)
		}
	}
	for i, kill := range []bool{true, false, true} {
		// One client holds the lock during each leader change. Each leader serves a quarter of the
		// queue.
		serve(queueLength/4*i + 1)
		t.Logf("new leader after %v", c.changeLeader(kill))
	}
	serve(queueLength)
	sent := requests.counts()
	close(goOn[order[len(order)-1]])
	wg.Wait()

	if !slices.IsSorted(order) {
		t.Errorf("waiters were served in the order %v", order)
	}
	t.Logf("requests sent while waiting: %v", sent)
	for verb, n := range sent {
		if !slices.Contains([]string{"session.keepalive", "lock.release"}, verb) {
			t.Errorf("waiters sent %d × %s, want only renewals", n, verb)
		}
	}
	if sent["session.keepalive"] == 0 {
		t.Error("no renewal was observed, so the request count is meaningless")
	}
}
