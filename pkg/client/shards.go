package client

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Shards is a group of shards that are spread evenly over the workers that call [Shards.Run]. Each
// shard is an exclusive lock, so it has at most one owner and its own fencing token.
type Shards struct {
	c        *Client
	group    shard.Group
	count    int
	worker   string
	named    bool // ShardWorker set the name
	metadata map[string]string
	limit    int
	drain    time.Duration
	linger   time.Duration
}

// ShardOption configures [Client.Shards].
type ShardOption func(*Shards)

// ShardWorker sets the worker's name, which must be unique in the group and contain no slash. The
// default is the client's owner; see [WithOwner].
func ShardWorker(name string) ShardOption {
	return func(s *Shards) {
		s.worker = name
		s.named = true
	}
}

// ShardCap limits the worker to n shards, including those that are draining. The excess goes to
// workers with room, or stays unowned. The default, 0, means no limit.
func ShardCap(n int) ShardOption { return func(s *Shards) { s.limit = n } }

// ShardDrain declares that the function may take d, at most an hour, to return after a planned move
// or a shutdown. A handover counts as stuck only 5 s after that. With or without this option, the
// worker keeps renewing a shard's lock until the function returns.
func ShardDrain(d time.Duration) ShardOption { return func(s *Shards) { s.drain = d } }

// ShardLinger reserves the worker's shards for d after [Shards.Run] returns, so that a restart under
// the same name moves no shard. Reserved shards do not run, and a crash also reserves them for up
// to d. d must be 0, or between a second and an hour. The option requires [ShardWorker].
func ShardLinger(d time.Duration) ShardOption { return func(s *Shards) { s.linger = d } }

// ShardMeta attaches key-value pairs, such as an address, to the worker. Other clients see them in
// [ShardWorkerInfo].
func ShardMeta(md map[string]string) ShardOption {
	return func(s *Shards) { s.metadata = maps.Clone(md) }
}

// Shards returns a handle to the named group of count shards, numbered from 0. count must be between
// 1 and 16,384, and the same for all workers. Shards sends no request.
func (c *Client) Shards(name string, count int, opts ...ShardOption) *Shards {
	s := &Shards{c: c, group: shard.Group(name), count: count, worker: strings.ReplaceAll(c.cfg.owner, "/", "_")}
	for _, o := range opts {
		o(s)
	}
	return s
}

// ShardOf returns the shard of a key: the first eight bytes of its SHA-256 hash, big-endian, modulo
// count. The result is the same in every release. ShardOf panics if count is less than 1.
func ShardOf(key string, count int) int {
	if count < 1 {
		panic(fmt.Sprintf("client.ShardOf: invalid shard count %d: must be at least 1", count))
	}
	return shard.Of(key, count)
}

// Run joins the group as a worker, and calls f in a new goroutine for each shard that the worker
// acquires. The context passed to f is canceled when the shard must move, when ctx is done, or when
// the lock is lost; in each case before another worker can own the shard. Run releases the shard
// after f returns.
//
//   - If f returns nil after at least a second, Run acquires the shard again and calls f again.
//   - If f panics, returns an error, or returns nil sooner, the call has failed. Run logs that,
//     releases the shard, and acquires the shard again after a backoff of 100 ms that doubles up to
//     10 s. After three failures in a row, Run reports the first line of the error to the cluster. An
//     error can supply another text with a method FailureReason() string.
//   - A success clears the failures. So does a call that has run for three times as long as the
//     longest failed call, and for at least a minute.
//   - If most of the worker's shards keep failing while another worker is healthy, Run hands over
//     all shards for 30 s, doubling up to 10 minutes.
//   - If f returns an error other than its context's after the cancellation, Run logs the error.
//   - If f does not return after the cancellation, the shard does not move, and [ShardInfo] reports
//     it as stuck. 5 s after a force-release, Run abandons the call, which may then overlap the
//     shard's next call. Run never returns before all calls of f have returned.
//
// Run uses its own sessions, and outlasts outages. After losing a session, Run waits for the calls
// that it has not abandoned, and rejoins. When ctx is done, Run hands over all shards and returns
// the context's error. Closing the client before Run has returned counts as a crash.
//
// A starting worker fails with code LIMIT_MISMATCH if the group's workers use another count, but a
// rejoining worker waits. Run fails with code LOCKED if a live worker has the same name. Run waits
// for a worker with that name that is leaving or has crashed; telling these cases apart takes up to
// four thirds of that worker's TTL.
//
// A starting worker fails with [ErrQuota] in a full namespace. A worker that has joined retries.
//
// Run logs the errors and panics of f, even without [WithLogger].
func (s *Shards) Run(ctx context.Context, f func(ctx context.Context, shard int, lock *Lock) error) error {
	if err := s.checkWorker(); err != nil {
		return err
	}
	if f == nil {
		return localError(coorddv1.CodeBadRequest, "shard group %q: the function is nil", s.group)
	}
	return fmt.Errorf("shard group %q: %w", s.group, s.run(ctx, f))
}

func (s *Shards) workerConfig() worker.Config {
	return worker.Config{Group: s.group, Count: s.count, Name: s.worker, Metadata: s.metadata,
		Cap: s.limit, Drain: s.drain, Linger: s.linger, Grace: s.c.cfg.grace}
}

func checkShardGroup(g shard.Group) error {
	if len(g) > shard.MaxGroupBytes {
		return localError(coorddv1.CodeBadName, "shard group name is %d bytes long; the limit is %d",
			len(g), shard.MaxGroupBytes)
	}
	return checkName("shard group", string(g))
}

func (s *Shards) check() error {
	if s.count < 1 || s.count > shard.MaxCount {
		return localError(coorddv1.CodeBadRequest, "invalid shard count %d for group %q: must be between 1 and %d",
			s.count, s.group, shard.MaxCount)
	}
	return checkShardGroup(s.group)
}

func (s *Shards) checkWorker() error {
	if err := s.check(); err != nil {
		return err
	}
	if len(s.worker) > verb.MaxOwnerBytes {
		return localError(coorddv1.CodeBadName, "worker name is %d bytes long; the limit is %d",
			len(s.worker), verb.MaxOwnerBytes)
	}
	if strings.Contains(s.worker, "/") {
		return localError(coorddv1.CodeBadName, "invalid worker name %q: must not contain a slash", s.worker)
	}
	if _, ok := s.metadata[shard.CountKey]; ok {
		return localError(coorddv1.CodeBadRequest, "metadata key %q is reserved; use another key", shard.CountKey)
	}
	switch {
	case s.limit < 0:
		return localError(coorddv1.CodeBadRequest, "invalid shard cap %d: must not be negative", s.limit)
	case s.drain < 0 || s.drain > shard.MaxDrain:
		return localError(coorddv1.CodeBadRequest, "invalid drain time %v: must be between 0 and 1h", s.drain)
	case s.linger != 0 && (s.linger < time.Second || s.linger > shard.MaxLinger):
		return localError(coorddv1.CodeBadRequest, "invalid linger time %v: must be 0, or between 1s and 1h", s.linger)
	case s.linger != 0 && !s.named:
		return localError(coorddv1.CodeBadRequest, "ShardLinger requires a name that outlasts a restart; add ShardWorker")
	}
	return checkName("worker", s.worker)
}

func (s *Shards) countMismatch(name string, count int) error {
	return workerError(worker.CountMismatch(name, count, s.count))
}
