package client

import (
	"context"
	"fmt"
	"iter"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/fence"
)

// Mode is the mode in which a lock is held: [Exclusive], [Shared] or [Permits].
type Mode = fence.Mode

// Lock modes.
const (
	// Exclusive is the mode of a lock with a single holder.
	Exclusive = fence.ModeExclusive
	// Shared is the mode of a read lock.
	Shared = fence.ModeShared
	// Permits is the mode of semaphore permits.
	Permits = fence.ModeSemaphore
)

// LockInfo describes the state of a lock. Points in time, such as Since and Until, are in cluster
// time, which counts from the creation of the cluster.
type LockInfo struct {
	Name       string
	State      string // FREE, HELD, or DELAYED (unavailable during a lock-delay)
	Holders    []HolderInfo
	Queue      []WaiterInfo // the first waiters; may be truncated
	Waiting    int          // total number of waiters
	DelayedFor time.Duration
	Limit      int // semaphore limit; 0 for a lock
	InUse      int // semaphore permits in use

	Index uint64        // last log index reflected by the read
	Age   time.Duration // for a stale read, time since the node's state was known to be current
}

// HolderInfo describes one holder of a lock.
type HolderInfo struct {
	Session   string
	Owner     string
	Fence     uint64
	Mode      Mode
	Count     int // semaphore permits, or reentrancy count
	Since     time.Duration
	ExpiresIn time.Duration // remaining TTL of the holder's session
	Until     time.Duration // MaxHold deadline, or 0
	Delayed   bool          // revoked, but still blocking waiters
	Metadata  map[string]string
	Value     []byte // leader's value, for an election
}

// WaiterInfo describes one waiter in a lock's queue.
type WaiterInfo struct {
	Session string
	Owner   string
	Ticket  uint64
	Mode    Mode
	Count   int // semaphore permits requested
	Since   time.Duration
	Names   []string // all requested names, for LockAll
}

func holderInfoOf(h *coorddv1.Holder) HolderInfo {
	return HolderInfo{
		Session:   idText(h.GetSession()),
		Owner:     h.GetOwner(),
		Fence:     h.GetFence(),
		Mode:      Mode(h.GetMode().String()),
		Count:     int(h.GetCount()),
		Since:     time.Duration(h.GetSince()),
		ExpiresIn: h.GetExpiresIn().AsDuration(),
		Until:     time.Duration(h.GetUntil()),
		Delayed:   h.GetDelayed(),
		Metadata:  h.GetMetadata(),
		Value:     h.GetValue(),
	}
}

func infoOf(l *coorddv1.Lock) LockInfo {
	info := LockInfo{
		Name:       l.GetName(),
		State:      l.GetState().String(),
		Waiting:    int(l.GetWaiting()),
		DelayedFor: l.GetDelayedFor().AsDuration(),
		Limit:      int(l.GetLimit()),
		InUse:      int(l.GetInUse()),
	}
	for _, h := range l.GetHolders() {
		info.Holders = append(info.Holders, holderInfoOf(h))
	}
	for _, w := range l.GetQueue() {
		info.Queue = append(info.Queue, WaiterInfo{
			Session: idText(w.GetSession()),
			Owner:   w.GetOwner(),
			Ticket:  w.GetTicket(),
			Mode:    Mode(w.GetMode().String()),
			Count:   int(w.GetCount()),
			Since:   time.Duration(w.GetSince()),
			Names:   w.GetNames(),
		})
	}
	return info
}

// LockInfo returns the state of a lock, using a linearizable read. Locks exist implicitly, so an
// unused name is reported as FREE.
func (c *Client) LockInfo(ctx context.Context, name string) (LockInfo, error) {
	return c.lockInfo(ctx, c.cfg, name)
}

// StaleLockInfo is like [Client.LockInfo], but reads any node's local state and therefore works
// without a leader. The Index and Age fields show how stale the result is. Never use it to decide
// who holds the lock.
func (c *Client) StaleLockInfo(ctx context.Context, name string) (LockInfo, error) {
	return c.readLock(ctx, c.cfg, verb.StaleLockGet, name)
}

func (c *Client) lockInfo(ctx context.Context, cfg config, name string) (LockInfo, error) {
	return c.readLock(ctx, cfg, verb.LockGet, name)
}

func (c *Client) readLock(ctx context.Context, cfg config, v *verb.Spec, name string) (LockInfo, error) {
	if err := checkName("lock", name); err != nil {
		return LockInfo{}, err
	}
	var rep coorddv1.LockGetReply
	req := &coorddv1.LockGetRequest{Cluster: c.clusterID(), MinIndex: cfg.minIndex}
	if _, err := c.request(ctx, cfg, v, name, req, &rep); err != nil {
		return LockInfo{}, fmt.Errorf("lock %q: %w", name, err)
	}
	info := infoOf(rep.GetLock())
	info.Index = rep.GetIndex()
	info.Age = rep.GetAge().AsDuration()
	return info, nil
}

// LockHistory is the state of a lock and the recent transitions that led to it.
type LockHistory struct {
	Lock        LockInfo
	Timeline    []Transition // retained transitions, oldest first
	Explanation []string     // human-readable, one sentence per element
}

// Why returns the state of a lock with its recent history and an explanation.
func (c *Client) Why(ctx context.Context, name string) (LockHistory, error) {
	rep, err := c.why(ctx, c.cfg, name)
	if err != nil {
		return LockHistory{}, err
	}
	h := LockHistory{Lock: infoOf(rep.GetLock()), Explanation: rep.GetExplanation()}
	for _, t := range rep.GetTimeline() {
		h.Timeline = append(h.Timeline, transitionOf(name, t))
	}
	return h, nil
}

func (c *Client) why(ctx context.Context, cfg config, name string) (*coorddv1.LockWhyReply, error) {
	if err := checkName("lock", name); err != nil {
		return nil, err
	}
	rep := new(coorddv1.LockWhyReply)
	req := &coorddv1.LockWhyRequest{Cluster: c.clusterID()}
	if _, err := c.request(ctx, cfg, verb.LockWhy, name, req, rep); err != nil {
		return nil, fmt.Errorf("lock %q: %w", name, err)
	}
	return rep, nil
}

// listPage is the page size for listings, the maximum that the service allows.
const listPage = 1000

// ListLocks yields the locks that have holders or waiters and whose names start with prefix, sorted
// by name. Each page is a separate read, so the listing is not a consistent snapshot. The iteration
// ends after it yields an error.
func (c *Client) ListLocks(ctx context.Context, prefix string) iter.Seq2[LockInfo, error] {
	return c.listLocks(ctx, c.cfg, verb.LockList, prefix)
}

// ListStaleLocks is like [Client.ListLocks], but reads any node's local state and therefore works
// without a leader. Each page may come from a different node.
func (c *Client) ListStaleLocks(ctx context.Context, prefix string) iter.Seq2[LockInfo, error] {
	return c.listLocks(ctx, c.cfg, verb.StaleLockList, prefix)
}

func (c *Client) listLocks(ctx context.Context, cfg config, v *verb.Spec, prefix string) iter.Seq2[LockInfo, error] {
	var rep *coorddv1.LockListReply
	return pages(func(token string) ([]*coorddv1.Lock, string, error) {
		rep = new(coorddv1.LockListReply)
		req := &coorddv1.LockListRequest{
			Prefix:    prefix,
			PageSize:  listPage,
			PageToken: token,
			Cluster:   c.clusterID(),
			MinIndex:  cfg.minIndex,
		}
		if _, err := c.request(ctx, cfg, v, "", req, rep); err != nil {
			return nil, "", fmt.Errorf("failed to list locks: %w", err)
		}
		return rep.GetLocks(), rep.GetNextPageToken(), nil
	}, func(l *coorddv1.Lock) LockInfo {
		info := infoOf(l)
		info.Index = rep.GetIndex()
		info.Age = rep.GetAge().AsDuration()
		return info
	})
}

// SessionInfo describes a session. Holds is the number of locks it holds, and Wait is the number of
// its queued requests.
type SessionInfo struct {
	Session     string
	Owner       string
	TTL         time.Duration
	ExpiresIn   time.Duration // remaining TTL
	Generation  uint64        // number of times the session was resumed
	Holds, Wait int
	Metadata    map[string]string
}

// ListSessions yields the sessions whose owner starts with the given prefix, sorted by ID. It pages
// like [Client.ListLocks].
func (c *Client) ListSessions(ctx context.Context, owner string) iter.Seq2[SessionInfo, error] {
	return pages(func(token string) ([]*coorddv1.SessionInfo, string, error) {
		var rep coorddv1.SessionListReply
		req := &coorddv1.SessionListRequest{Owner: owner, PageSize: listPage, PageToken: token, Cluster: c.clusterID()}
		if _, err := c.request(ctx, c.cfg, verb.SessionList, "", req, &rep); err != nil {
			return nil, "", fmt.Errorf("failed to list sessions: %w", err)
		}
		return rep.GetSessions(), rep.GetNextPageToken(), nil
	}, func(s *coorddv1.SessionInfo) SessionInfo {
		return SessionInfo{
			Session:    idText(s.GetSession()),
			Owner:      s.GetOwner(),
			TTL:        s.GetTtl().AsDuration(),
			ExpiresIn:  s.GetExpiresIn().AsDuration(),
			Generation: s.GetGeneration(),
			Holds:      int(s.GetHolds()),
			Wait:       int(s.GetWaits()),
			Metadata:   s.GetMetadata(),
		}
	})
}

// pages iterates over a paginated listing and converts each item.
func pages[P, T any](get func(token string) ([]P, string, error), convert func(P) T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for token := ""; ; {
			page, next, err := get(token)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, x := range page {
				if !yield(convert(x), nil) {
					return
				}
			}
			token = next
			if token == "" {
				return
			}
		}
	}
}
