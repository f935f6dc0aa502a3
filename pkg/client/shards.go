package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/internal/verb"
)

// Shards is a group of shards that are spread evenly over the workers that call [Shards.Run]. Each
// shard is an exclusive lock, so it has at most one owner and its own fencing token.
type Shards struct {
	c        *Client
	group    shard.Group
	count    int
	worker   string
	metadata map[string]string
}

// ShardOption configures [Client.Shards].
type ShardOption func(*Shards)

// ShardWorker sets the worker's name, which must be unique in the group and contain no slash. The
// default is the client's owner; see [WithOwner].
func ShardWorker(name string) ShardOption { return func(s *Shards) { s.worker = name } }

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
//   - If f returns while it should still run, with or without an error, Run logs that, releases the
//     shard, and acquires it again after a backoff of 100 ms that doubles up to 10 s.
//   - If f panics, Run hands over all shards and returns an error with the panic's value and stack.
//   - If f never returns, the shard does not move, and [ShardInfo] reports it as stuck. Run never
//     returns before all calls of f have returned.
//
// Run uses its own sessions, and outlasts outages. After losing a session it waits for all calls of
// f to return, and rejoins. When ctx is done, Run hands over all shards and returns the context's
// error.
//
// Run fails with code LIMIT_MISMATCH if the group's workers use another count, and with code LOCKED
// if a live worker has the same name. Run waits for the session of a crashed worker with that name;
// telling the two cases apart takes up to four thirds of that worker's TTL.
func (s *Shards) Run(ctx context.Context, f func(ctx context.Context, shard int, lock *Lock) error) error {
	if err := s.checkWorker(); err != nil {
		return err
	}
	if f == nil {
		return localError(coorddv1.CodeBadRequest, "shard group %q: the function is nil", s.group)
	}
	return fmt.Errorf("shard group %q: %w", s.group, s.run(ctx, f))
}

// run starts a new shardWorker after each lost membership, and always returns an error.
func (s *Shards) run(ctx context.Context, f func(context.Context, int, *Lock) error) error {
	wait := s.c.newWaiter(0)
	for {
		began := s.c.clock.Now().Mono
		w := newShardWorker(ctx, s, f)
		err := w.run(&wait)
		select {
		case err := <-w.panicked:
			return err
		case <-s.c.closing:
			return fmt.Errorf("client is %w", ErrClosed)
		default:
		}
		if ctx.Err() != nil {
			return ended(ctx)
		}
		if !transient(err) && !errors.Is(err, ErrSessionExpired) && !errors.Is(err, errMembershipLost) {
			return err
		}
		s.c.cfg.log.Warn("shard worker interrupted; rejoining", "group", s.group, "error", err)
		// A new leader extends every session, so an abandoned one would block its shards for a TTL.
		for _, old := range w.sessions {
			if err := wait.persist(ctx, old.retire); err != nil {
				return err
			}
		}
		wait.pace(ctx, began)
	}
}

// memberMetadata returns the metadata of the worker's member lock.
func (s *Shards) memberMetadata() map[string]string {
	md := make(map[string]string, len(s.metadata)+1)
	maps.Copy(md, s.metadata)
	md[shard.CountKey] = strconv.Itoa(s.count)
	return md
}

func checkShardGroup(g shard.Group) error {
	if len(g) > shard.MaxGroupBytes {
		return localError(coorddv1.CodeBadName, "shard group name is %d bytes long; the limit is %d", len(g), shard.MaxGroupBytes)
	}
	return checkName("shard group", string(g))
}

func (s *Shards) check() error {
	if s.count < 1 || s.count > shard.MaxCount {
		return localError(coorddv1.CodeBadRequest, "invalid shard count %d for group %q: must be between 1 and %d", s.count, s.group, shard.MaxCount)
	}
	return checkShardGroup(s.group)
}

func (s *Shards) checkWorker() error {
	if err := s.check(); err != nil {
		return err
	}
	if len(s.worker) > verb.MaxOwnerBytes {
		return localError(coorddv1.CodeBadName, "worker name is %d bytes long; the limit is %d", len(s.worker), verb.MaxOwnerBytes)
	}
	if strings.Contains(s.worker, "/") {
		return localError(coorddv1.CodeBadName, "invalid worker name %q: must not contain a slash", s.worker)
	}
	if _, ok := s.metadata[shard.CountKey]; ok {
		return localError(coorddv1.CodeBadRequest, "metadata key %q is reserved; use another key", shard.CountKey)
	}
	return checkName("worker", s.worker)
}

func (s *Shards) countMismatch(worker string, count int) error {
	return localError(coorddv1.CodeLimitMismatch, "worker %q uses %d shards, not %d; use that count, or stop all workers before changing it", worker, count, s.count)
}
