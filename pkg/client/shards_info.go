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
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// observeInterval is the shortest time between two reads of Shards.Observe.
const observeInterval = 100 * time.Millisecond

// ShardsInfo describes a shard group. Use it for routing and display; only a shard's lock and
// fencing token decide which worker may act.
type ShardsInfo struct {
	Name    string
	Count   int               // 0 if the group has no workers
	Workers []ShardWorkerInfo // sorted by name
	Shards  []ShardInfo       // indexed by shard

	// The remaining fields describe the group's health. [Shards.Observe] leaves them zero.

	State         ShardsState
	RecordedCount int           // the count in the group's record, which outlasts the workers
	Failing       int           // number of shards whose function keeps failing
	Reports       []ShardReport // of running and crashed workers, oldest session first
}

// ShardWorkerInfo describes one worker of a shard group.
type ShardWorkerInfo struct {
	Name     string
	Metadata map[string]string // see ShardMeta
	Shards   int               // number of shards that the worker owns
	Leaving  bool              // the worker still owns shards, but accepts none

	// [Shards.Observe] leaves the remaining fields zero.

	Unresponsive bool // the worker has not renewed a session for half its TTL
	CrashLooping bool // the worker has just restarted, after two crashes within 30 minutes
}

// ShardInfo describes one shard.
type ShardInfo struct {
	Shard    int
	Owner    string        // name of the worker that holds the shard; empty if the shard is unowned
	Fence    uint64        // the owner's fencing token
	Assigned string        // name of the worker that should own the shard; empty if no worker has room
	Handover time.Duration // how long the next owner has waited for the shard
	Stuck    bool          // a canceled call has outlasted the owner's drain time by at least 5 seconds
	Stalled  bool          // the owner is unresponsive or crash-looping; not set by Observe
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
	return slices.BinarySearchFunc(i.Workers, worker, func(w ShardWorkerInfo, name string) int {
		return cmp.Compare(w.Name, name)
	})
}

// ShardsInfo returns the workers, owners and health of a shard group. A large group takes several
// linearizable reads, so the result is not a consistent snapshot.
func (c *Client) ShardsInfo(ctx context.Context, name string) (ShardsInfo, error) {
	g := shard.Group(name)
	if err := checkShardGroup(g); err != nil {
		return ShardsInfo{}, err
	}
	locks, recording, err := c.listShardLocks(ctx, g.Prefix())
	var health *coorddv1.ShardGetReply
	if err == nil && recording {
		health, err = c.shardHealth(ctx, g)
	}
	if err != nil {
		return ShardsInfo{}, fmt.Errorf("shard group %q: %w", name, err)
	}
	locks = locks.of(g)
	status := locks.status(health)
	info := locks.info(g, status.Count, &status)
	info.addHealth(&status, health)
	return info, nil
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
		cluster watchedCluster
		readErr error
	)
	ctx = cluster.bind(ctx)
	wait := s.c.newWaiter(0)
	err := s.c.followPrefix(ctx, s.group.Prefix(), func(changes []Transition) bool {
		changed := slices.ContainsFunc(changes, func(t Transition) bool {
			return t.Kind == TransitionMissed || t.Index > covered
		})
		// A handover becomes stuck without a transition.
		inHandover := func(i ShardInfo) bool { return i.Owner != i.Assigned && !i.Stuck }
		if !changed && !slices.ContainsFunc(last.Shards, inHandover) {
			return true
		}
		covered = cluster.index // the client's index may be from an earlier cluster
		var locks shardLocks
		var status shard.Status
		if readErr = wait.retryThroughOutages(ctx, func(ctx context.Context) (err error) {
			locks, status, err = s.readOwners(ctx)
			return err
		}); readErr != nil {
			return false
		}
		if members := locks.members(); len(members) > 0 && members[0].count != s.count {
			readErr = s.countMismatch(members[0].name, members[0].count)
			return false
		}
		previous := last
		last = locks.info(s.group, s.count, &status)
		// The consumer gets its own copy.
		if !reflect.DeepEqual(last, previous) && !yield(locks.info(s.group, s.count, &status)) {
			return false
		}
		clock.Sleep(s.c.clock, observeInterval, ctx.Done())
		return true
	})
	if readErr != nil {
		return fmt.Errorf("shard group %q: %w", s.group, readErr)
	}
	return err
}

// readOwners reads the group's locks, and the record only if a drain time could affect the status.
func (s *Shards) readOwners(ctx context.Context) (shardLocks, shard.Status, error) {
	locks, recording, err := s.c.listShardLocks(ctx, s.group.Prefix())
	locks = locks.of(s.group)
	status := locks.status(nil)
	if err != nil || !recording || status.Stuck == 0 {
		return locks, status, err
	}
	health, err := s.c.shardHealth(ctx, s.group)
	return locks, locks.status(health), err
}

// shardLock is the state of one lock of a group.
type shardLock struct {
	shard.Lock
	holder *coorddv1.Holder // nil unless the lock is held
	queued time.Duration    // how long the first waiter has waited
	readAt time.Duration    // cluster time of the read
}

type shardLocks []shardLock

// of removes the locks of other groups.
func (locks shardLocks) of(g shard.Group) shardLocks {
	return slices.DeleteFunc(locks, func(l shardLock) bool { return l.Group != g })
}

// listShardLocks reads the locks of all groups below a prefix, and reports whether the cluster
// supports records.
func (c *Client) listShardLocks(ctx context.Context, prefix string) (locks shardLocks, recording bool, err error) {
	req := &coorddv1.LockListRequest{Prefix: prefix, PageSize: listPage, Cluster: c.clusterID()}
	for {
		var rep coorddv1.LockListReply
		if _, err := c.request(ctx, c.cfg, verb.LockList, "", req, &rep); err != nil {
			return nil, false, fmt.Errorf("failed to list locks: %w", err)
		}
		locks = append(locks, shardLocksOf(&rep)...)
		req.PageToken = rep.GetNextPageToken()
		if req.PageToken == "" {
			return locks, rep.GetShardRecords(), nil
		}
	}
}

func shardLocksOf(rep *coorddv1.LockListReply) shardLocks {
	locks := make(shardLocks, 0, len(rep.GetLocks()))
	for _, l := range rep.GetLocks() {
		name, ok := shard.Parse(l.GetName())
		if !ok {
			continue
		}
		state := shardLock{Lock: name, readAt: time.Duration(rep.GetNow())}
		if h := l.GetHolders(); len(h) > 0 && !h[0].GetDelayed() {
			state.holder = h[0]
		}
		if q := l.GetQueue(); len(q) > 0 {
			state.queued = time.Duration(rep.GetNow() - q[0].GetSince())
		}
		locks = append(locks, state)
	}
	return locks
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

// status describes the group that the locks belong to. health may be nil.
func (locks shardLocks) status(health *coorddv1.ShardGetReply) shard.Status {
	unresponsive := map[string]bool{}
	for _, w := range health.GetWorkers() {
		unresponsive[w.GetName()] = w.GetUnresponsive()
	}
	holds := make([]shard.Hold, len(locks))
	for i, l := range locks {
		holds[i] = shard.Hold{
			Lock:         l.Lock,
			Owner:        l.holder.GetOwner(),
			Session:      l.holder.GetSession(),
			Fence:        l.holder.GetFence(),
			Metadata:     l.holder.GetMetadata(),
			Unresponsive: unresponsive[l.holder.GetOwner()],
			Queued:       l.queued > 0,
			Waited:       l.queued,
		}
	}
	return shard.Describe(holds, groupRecordOf(health), health.GetNow())
}

// info converts a status, whose count must be count or 0.
func (locks shardLocks) info(g shard.Group, count int, status *shard.Status) ShardsInfo {
	info := ShardsInfo{Name: string(g), Count: count}
	if count == 0 {
		return info
	}
	for _, w := range status.Workers {
		if !w.Absent {
			worker := ShardWorkerInfo{Name: w.Name, Metadata: maps.Clone(w.Metadata), Shards: w.Shards, Leaving: w.Leaving}
			info.Workers = append(info.Workers, worker)
		}
	}
	info.Shards = make([]ShardInfo, count)
	for number, worker := range locks.assignedWorkers(g, count) {
		info.Shards[number] = ShardInfo{Shard: number, Assigned: worker}
	}
	for number, owned := range status.Shards {
		s := &info.Shards[number]
		s.Fence = owned.Fence
		s.Handover = owned.Handover
		s.Stuck = owned.Stuck
		if owned.Owner != nil {
			s.Owner = owned.Owner.Name
		}
	}
	return info
}

// assignedWorkers returns the name of the worker that should own each shard, or "".
func (locks shardLocks) assignedWorkers(g shard.Group, count int) []string {
	workerIn := map[int]string{}
	var seats []shard.Seat
	for l := range locks.held(shard.Slot) {
		workerIn[l.Number] = l.holder.GetOwner()
		seats = append(seats, shard.SeatOf(l.Number, l.holder.GetMetadata()))
	}
	workers := make([]string, count)
	for number, slot := range shard.Place(g, count, seats) {
		workers[number] = workerIn[slot]
	}
	return workers
}

func (i *ShardsInfo) addHealth(status *shard.Status, health *coorddv1.ShardGetReply) {
	i.State = shardsStateOf(coorddv1.ShardGroup_State(status.Health))
	i.RecordedCount = status.RecordedCount
	i.Failing = status.Failing
	// A response may omit entries, but its totals are complete.
	if failing := int(health.GetGroup().GetFailing()); failing > i.Failing && i.Count > 0 {
		i.Failing = failing
		i.State = ShardsDegraded
	}
	for _, e := range health.GetEntries() {
		i.Reports = append(i.Reports, shardReportOf(e))
	}
	for _, w := range status.Workers {
		if at, ok := i.find(w.Name); ok {
			i.Workers[at].Unresponsive = w.Unresponsive
			i.Workers[at].CrashLooping = w.CrashLooping
		}
	}
	for number, s := range status.Shards {
		i.Shards[number].Stalled = s.Stalled
	}
}
