package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// ShardsInfo describes a shard group. Use it for routing and display; only a shard's lock and
// fencing token decide which worker may act.
type ShardsInfo struct {
	Name    string
	Count   int               // 0 if the group has no workers
	Workers []ShardWorkerInfo // sorted by name
	Shards  []ShardInfo       // indexed by shard
}

// ShardWorkerInfo describes one worker of a shard group.
type ShardWorkerInfo struct {
	Name     string
	Metadata map[string]string // see ShardMeta
	Shards   int               // number of shards that the worker owns
	Leaving  bool              // the worker still owns shards, but accepts none
}

// ShardInfo describes one shard.
type ShardInfo struct {
	Shard    int
	Owner    string        // name of the worker that holds the shard; empty if the shard is unowned
	Fence    uint64        // the owner's fencing token
	Assigned string        // name of the worker that should own the shard
	Handover time.Duration // how long the next owner has waited for the shard
	Stuck    bool          // the handover has taken 5 seconds or more
}

// Owner returns the worker that owns the shard of a key. ok is false if that shard is unowned.
func (i ShardsInfo) Owner(key string) (worker ShardWorkerInfo, ok bool) {
	if len(i.Shards) == 0 {
		return worker, false
	}
	at, ok := i.find(i.Shards[ShardOf(key, len(i.Shards))].Owner)
	if !ok {
		return worker, false
	}
	return i.Workers[at], true
}

func (i ShardsInfo) find(worker string) (int, bool) {
	return slices.BinarySearchFunc(i.Workers, worker, func(w ShardWorkerInfo, name string) int { return cmp.Compare(w.Name, name) })
}

// ShardsInfo returns the workers and owners of a shard group. A large group takes several
// linearizable reads, so the result is not a consistent snapshot.
func (c *Client) ShardsInfo(ctx context.Context, name string) (ShardsInfo, error) {
	g := shard.Group(name)
	if err := checkShardGroup(g); err != nil {
		return ShardsInfo{}, err
	}
	locks, err := c.shardLocks(ctx, g, g.Prefix())
	if err != nil {
		return ShardsInfo{}, fmt.Errorf("shard group %q: %w", name, err)
	}
	if members := locks.members(); len(members) > 0 {
		return locks.info(name, members[0].count), nil
	}
	return ShardsInfo{Name: name}, nil
}

// Observe yields the state of the group, and again after each change, at most every 100 ms. The
// caller need not be a worker. A group without workers has all its shards unowned.
//
// Observe is built on [Client.WatchPrefix], and handles outages and errors in the same way. It fails
// with code LIMIT_MISMATCH if the workers use another count.
func (s *Shards) Observe(ctx context.Context) iter.Seq2[ShardsInfo, error] {
	return func(yield func(ShardsInfo, error) bool) {
		if err := s.observe(ctx, func(i ShardsInfo) bool { return yield(i, nil) }); err != nil {
			yield(ShardsInfo{}, err)
		}
	}
}

func (s *Shards) observe(ctx context.Context, yield func(ShardsInfo) bool) error {
	if err := s.check(); err != nil {
		return err
	}
	var (
		last    ShardsInfo
		covered uint64 // log index that last reflects
		readErr error
	)
	wait := s.c.newWaiter(0)
	err := s.c.followPrefix(ctx, s.group.Prefix(), func(changes []Transition) bool {
		changed := slices.ContainsFunc(changes, func(t Transition) bool { return t.Kind == TransitionMissed || t.Index > covered })
		// A handover becomes stuck without a transition.
		if !changed && !slices.ContainsFunc(last.Shards, func(i ShardInfo) bool { return i.Owner != i.Assigned && !i.Stuck }) {
			return true
		}
		covered = s.c.Index()
		var locks shardLocks
		if readErr = wait.persist(ctx, func(ctx context.Context) (err error) {
			locks, err = s.c.shardLocks(ctx, s.group, s.group.Prefix())
			return err
		}); readErr != nil {
			return false
		}
		if members := locks.members(); len(members) > 0 && members[0].count != s.count {
			readErr = s.countMismatch(members[0].name, members[0].count)
			return false
		}
		previous := last
		last = locks.info(string(s.group), s.count)
		// The consumer gets its own copy.
		if !reflect.DeepEqual(last, previous) && !yield(locks.info(string(s.group), s.count)) {
			return false
		}
		clock.Sleep(s.c.clock, settleTime, ctx.Done())
		return true
	})
	if readErr != nil {
		return fmt.Errorf("shard group %q: %w", s.group, readErr)
	}
	return err
}

// shardLock is the state of one lock of a group.
type shardLock struct {
	shard.Lock
	holder *coorddv1.Holder // nil unless the lock is held
	queued time.Duration    // how long the first waiter has waited
}

type shardLocks []shardLock

// shardLocks reads the group's locks whose names start with prefix.
func (c *Client) shardLocks(ctx context.Context, g shard.Group, prefix string) (locks shardLocks, err error) {
	req := &coorddv1.LockListRequest{Prefix: prefix, PageSize: listPage, Cluster: c.clusterID()}
	for {
		var rep coorddv1.LockListReply
		if _, err := c.request(ctx, c.cfg, verb.LockList, "", req, &rep); err != nil {
			return nil, fmt.Errorf("failed to list locks: %w", err)
		}
		for _, l := range rep.GetLocks() {
			name, ok := shard.Parse(l.GetName())
			if !ok || name.Group != g {
				continue
			}
			state := shardLock{Lock: name}
			if h := l.GetHolders(); len(h) > 0 && !h[0].GetDelayed() {
				state.holder = h[0]
			}
			if q := l.GetQueue(); len(q) > 0 {
				state.queued = time.Duration(rep.GetNow() - q[0].GetSince())
			}
			locks = append(locks, state)
		}
		if req.PageToken = rep.GetNextPageToken(); req.PageToken == "" {
			return locks, nil
		}
	}
}

// held yields the held locks of one kind.
func (locks shardLocks) held(k shard.Kind) iter.Seq[shardLock] {
	return func(yield func(shardLock) bool) {
		for _, l := range locks {
			if l.Kind == k && l.holder != nil && !yield(l) {
				return
			}
		}
	}
}

// slots returns the occupied slots in ascending order.
func (locks shardLocks) slots() (slots []int) {
	for l := range locks.held(shard.Slot) {
		slots = append(slots, l.Number)
	}
	slices.Sort(slots)
	return slots
}

type shardMember struct {
	name     string
	count    int
	fence    uint64
	metadata map[string]string
}

// members returns the members, oldest first.
func (locks shardLocks) members() (members []shardMember) {
	for l := range locks.held(shard.Member) {
		md := maps.Clone(l.holder.GetMetadata())
		if count := shard.Count(md); count > 0 {
			delete(md, shard.CountKey)
			members = append(members, shardMember{name: l.Worker, count: count, fence: l.holder.GetFence(), metadata: md})
		}
	}
	slices.SortFunc(members, func(a, b shardMember) int { return cmp.Compare(a.fence, b.fence) })
	return members
}

func (locks shardLocks) info(name string, count int) ShardsInfo {
	info := ShardsInfo{Name: name, Count: count, Shards: make([]ShardInfo, count)}
	for _, m := range locks.members() {
		if m.count == count {
			info.Workers = append(info.Workers, ShardWorkerInfo{Name: m.name, Metadata: m.metadata})
		}
	}
	slices.SortFunc(info.Workers, func(a, b ShardWorkerInfo) int { return cmp.Compare(a.Name, b.Name) })
	// The owner of a worker's sessions is the worker's name.
	workerIn, hasSlot := map[int]string{}, map[string]bool{}
	for l := range locks.held(shard.Slot) {
		workerIn[l.Number], hasSlot[l.holder.GetOwner()] = l.holder.GetOwner(), true
	}
	for number, slot := range shard.Assign(count, locks.slots()) {
		info.Shards[number].Assigned = workerIn[slot]
	}
	for number := range info.Shards {
		info.Shards[number].Shard = number
	}
	for _, l := range locks {
		if l.Kind != shard.Shard || l.Number >= count {
			continue
		}
		s := &info.Shards[l.Number]
		s.Owner, s.Fence, s.Handover, s.Stuck = l.holder.GetOwner(), l.holder.GetFence(), l.queued, l.queued >= shard.StuckAfter
		if at, ok := info.find(s.Owner); ok {
			info.Workers[at].Shards++
			info.Workers[at].Leaving = !hasSlot[s.Owner]
		}
	}
	return info
}
