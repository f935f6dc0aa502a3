package client

import (
	"context"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Timestamps issues timestamps that are totally ordered across the cluster. Each is greater than
// every timestamp issued to any client before the call started. They approximate Unix time in
// nanoseconds, but their order does not depend on any clock.
//
// Timestamps are never cached, because a cached value would break the order. Concurrent calls share
// a request. No session is needed.
type Timestamps struct {
	c     *Client
	cfg   config
	queue strictQueue
	last  int64 // last timestamp issued; used only by the queue's goroutine
}

// Timestamps returns the cluster's timestamp source, which all namespaces share. It is independent
// of sessions.
func (p *primitives) Timestamps() *Timestamps { return &p.sequences.timestamps }

func (t *Timestamps) init(c *Client, cfg config) {
	t.c = c
	t.cfg = cfg
	t.queue.lease = c.limitWaiters(cfg.timeout, t.window)
	t.queue.maxCount = verb.MaxTimestamps
}

// Next returns a timestamp. ctx bounds the wait for the service. If no leader with the cluster's
// clock is available, the error matches [ErrNoLeader] or [ErrTimeout]. Next fails with code
// TIME_OVERFLOW if the leader's clock is out of range, and with RESTORED after a restore until an
// operator accepts the clock.
func (t *Timestamps) Next(ctx context.Context) (int64, error) {
	n, err := t.NextN(ctx, 1)
	if err != nil {
		return 0, err
	}
	return n[0], nil
}

// NextN returns n timestamps in ascending order. It fails with code COUNT_TOO_LARGE if n exceeds
// 16,777,216.
func (t *Timestamps) NextN(ctx context.Context, n int) ([]int64, error) {
	if err := checkCount(n); err != nil {
		return nil, fmt.Errorf("failed to get timestamps: %w", err)
	}
	stamps, err := t.queue.allocate(ctx, n)
	if err != nil {
		return nil, fmt.Errorf("failed to get timestamps: %w", err)
	}
	return stamps, nil
}

// window requests up to count timestamps from the service.
func (t *Timestamps) window(ctx context.Context, count, _ int64) (Range, error) {
	var rep coorddv1.TimestampReply
	req := &coorddv1.TimestampRequest{Count: uint32(count), Cluster: t.c.clusterID()}
	if _, err := t.c.request(ctx, t.cfg, verb.TSWindow, "", req, &rep); err != nil {
		return Range{}, err
	}
	r := Range{Lo: rep.GetLo(), Count: int64(rep.GetCount()), Step: 1}
	if r.Count < 1 || r.Count > count || r.Lo <= t.last || r.Lo+r.Count < r.Lo {
		return Range{}, localError(coorddv1.CodeInternal,
			"service returned an invalid or reused timestamp range: %d from %d, last issued %d", r.Count, r.Lo, t.last)
	}
	t.last = r.Lo + r.Count - 1
	return r, nil
}
