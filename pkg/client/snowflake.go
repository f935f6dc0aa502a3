package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/pkg/client/internal/flake"
)

// Snowflake generates time-ordered 63-bit IDs, or 53-bit IDs with [Int53]. An ID consists of the
// milliseconds since [idgen.Epoch], a worker number, and a step within the millisecond.
//
// A Snowflake leases a worker from a pool for consecutive time windows, and uses only timestamps
// within those windows. The cluster never leases the same worker for the same millisecond twice, so
// IDs are unique within a pool regardless of clock errors and process pauses.
//
// IDs from one Snowflake always increase. Their timestamps start at the leader's time when the
// window was leased and advance with the local monotonic clock, which is sampled once per
// millisecond under load. The step continues across milliseconds, so the IDs spread evenly over
// remainders. When the step wraps, after 4,096 IDs (64 with Int53), IDs borrow the next millisecond
// of the window. A 10-second window holds 40,960,000 IDs (640,000 with Int53), and one is granted
// every 10 seconds.
//
// The next window is leased halfway through the current one, so a Snowflake keeps working for half
// a window without a leader; then calls block. Unless [Window] is set, the first window is 250 ms
// long and each one doubles up to 10 seconds, so a short-lived process that exits without Close
// blocks its worker only briefly. A burst that exhausts a short window gets the next one early.
// After a suspend longer than its window, a Snowflake leases a new window before it continues.
//
// Create one Snowflake per pool and process, and share it. A Snowflake stops renewing its lease
// when it is garbage collected, or has produced no ID for a minute; the next call then waits
// for one request.
//
// Its methods may return an *[Error] with these codes, among others:
//
//   - POOL_FULL: all workers are leased.
//   - LIMIT_MISMATCH: the pool has a different size.
//   - TIME_OVERFLOW: the leader's clock is before the epoch, beyond the 41-bit range, or
//     implausibly far ahead.
//   - RESTORED: the pool was restored from a backup, and an operator has not yet confirmed that the
//     old cluster is stopped.
type Snowflake struct{ generator }

// generator is the part of a Snowflake that the client references, so that the Snowflake itself can
// be garbage collected.
type generator struct {
	source *flake.Source
	lessor *poolLessor
}

// SnowflakeOption configures [Client.Snowflake].
type SnowflakeOption func(*snowflakeConfig)

type snowflakeConfig struct {
	workers int
	window  time.Duration
	int53   bool
}

// Workers sets the number of worker IDs in the pool: 1 to 1,024, or 1 to 64 with [Int53]. The
// default is the maximum. The first use of a pool creates it and fixes its size.
func Workers(n int) SnowflakeOption { return func(c *snowflakeConfig) { c.workers = n } }

// Window sets a fixed length for all lease windows, from 1 to 60 seconds. By default, windows grow
// from 250 ms to 10 seconds. COORDD_COMPAT=full-window in the environment fixes them at 10 seconds.
func Window(d time.Duration) SnowflakeOption { return func(c *snowflakeConfig) { c.window = d } }

// Int53 generates IDs below 2^53, which JavaScript numbers represent exactly. The worker and the
// step have 6 bits each.
func Int53() SnowflakeOption { return func(c *snowflakeConfig) { c.int53 = true } }

// Snowflake leases a worker ID from the named pool, creating the pool if necessary, and returns an
// ID generator. Each call leases a separate worker ID, and the lease survives session expiry.
// [Snowflake.Close] or closing the client releases the worker ID.
func (p *primitives) Snowflake(ctx context.Context, pool string, opts ...SnowflakeOption) (*Snowflake, error) {
	return p.sequences.snowflake(ctx, pool, opts)
}

// Next returns the next ID. It blocks only if the window is exhausted or has elapsed, until ctx is
// done or the client timeout expires.
func (s *Snowflake) Next(ctx context.Context) (int64, error) {
	id, err := s.source.Next(ctx)
	runtime.KeepAlive(s)
	if err != nil {
		return 0, s.wrap(ctx, err)
	}
	return id, nil
}

// TryNext returns an ID if one is available without blocking. It starts leasing the next window if
// that is due.
func (s *Snowflake) TryNext() (int64, bool) {
	id, ok := s.source.TryNext()
	runtime.KeepAlive(s)
	return id, ok
}

// Worker returns the most recently leased worker ID, which can change after a lease is lost.
func (s *Snowflake) Worker() int { return s.source.Worker() }

func (s *Snowflake) wrap(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, flake.ErrClosed):
		err = ErrClosed
	case errors.Is(err, flake.ErrTimeout):
		set := s.lessor.set
		err = set.c.conn.explainStall(cmp.Or(s.lessor.lastError(), ErrTimeout), set.c.clock.Now().Mono-set.cfg.timeout)
	case errors.Is(err, flake.ErrCancelled):
		err = contextError(ctx)
		if s.lessor.lastError() != nil {
			err = chain(s.lessor.lastError(), err)
		}
	}
	if retry.Continues(err) && s.source.Growing() {
		err = fmt.Errorf("%w (%s)", err, compat.FullWindow.Hint("start with a window of 10s"))
	}
	return fmt.Errorf("worker pool %q: %w", s.lessor.pool, err)
}

// Close releases the worker ID and the unused part of its window. Blocked calls return [ErrClosed].
// An error means that the service did not confirm before the timeout; the lease then expires
// automatically.
func (s *Snowflake) Close() error { return s.close(context.Background()) }

func (s generator) close(ctx context.Context) error {
	last := s.source.End()
	s.lessor.set.forgetSnowflake(s)
	if last == nil {
		return nil
	}
	defer s.lessor.closeBurstSession()
	err := s.lessor.release(ctx, last, s.source.UnusedFrom())
	if err == nil || codeOf(err) == coorddv1.CodeLeaseLost {
		return nil
	}
	return fmt.Errorf("worker pool %q: failed to release worker %d: %w", s.lessor.pool, last.Worker, err)
}
