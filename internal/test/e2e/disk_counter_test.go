//go:build disk

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// nextNumber appends one small entry, with a request that every release serves. If the cluster loses
// that entry, it issues the number again.
func nextNumber(ctx context.Context, nc *nats.Conn) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	msg, err := nc.RequestWithContext(ctx, "coord.v1.default.id.next.counter", []byte(`{"format":"int"}`))
	if err != nil {
		return 0, err
	}
	var response struct{ IDs []string }
	if err := json.Unmarshal(msg.Data, &response); err != nil || len(response.IDs) != 1 {
		return 0, fmt.Errorf("id.next returned %s, want one ID", msg.Data)
	}
	return strconv.ParseInt(response.IDs[0], 10, 64)
}

// count requests n numbers in sequence, because a node combines concurrent requests in one entry.
func (c *longLogCluster) count(n int) {
	c.t.Helper()
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	testenv.Must(c.t, err)
	defer nc.Close()
	for range n {
		testenv.Must(c.t, testenv.Poll("a number", func() error { return c.countOnce(c.t.Context(), nc) }))
	}
}

// keepCounting requests numbers until stop is called, and ignores failed requests. The caller must
// not count meanwhile.
func (c *longLogCluster) keepCounting() (stop func()) {
	c.t.Helper()
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	testenv.Must(c.t, err)
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			if c.countOnce(ctx, nc) != nil {
				pause(ctx, 10*time.Millisecond)
			}
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
		nc.Close()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *longLogCluster) countOnce(ctx context.Context, nc *nats.Conn) error {
	number, err := nextNumber(ctx, nc)
	if err != nil {
		return err
	}
	if number <= c.acknowledged {
		c.t.Errorf("id.next returned %d, want more than the acknowledged %d", number, c.acknowledged)
	}
	c.acknowledged = max(c.acknowledged, number)
	return nil
}
