package client

import (
	"context"
	"errors"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/shard"
	"github.com/coordd/coordd/internal/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// joinPoll is how often a joining worker checks on a worker that is in its way.
const joinPoll = 250 * time.Millisecond

// join acquires the worker's name, a slot and the signal lock. The signal comes last, so that the
// other workers find the slot when they are notified.
func (w *shardWorker) join(s *Session) error {
	member, err := w.acquireName(s)
	if err != nil {
		return err
	}
	w.require(member)
	if err := w.agreeOnCount(member); err != nil {
		return err
	}
	if err := w.acquireSlot(s); err != nil {
		return err
	}
	w.require(w.slotLock)
	if w.signal, err = s.RLock(w.ctx, w.group.Numbered(shard.Signal, 0)); err != nil {
		return err
	}
	w.require(w.signal)
	return nil
}

// acquireName waits for the session of a crashed predecessor to expire, but rejects a duplicate.
func (w *shardWorker) acquireName(s *Session) (*Lock, error) {
	name := w.group.Name(shard.Member, w.worker)
	var (
		fence uint64
		// Each new leader may extend a session, but by at most one TTL in total. Only a renewal can
		// move the holder's expiry past latest.
		latest time.Duration
	)
	for {
		l, err := s.Lock(w.ctx, name, Meta(w.memberMetadata()), Wait(joinPoll))
		if !errors.Is(err, ErrWaitTimeout) {
			return l, err
		}
		var rep coorddv1.LockGetReply
		if _, err := w.c.request(w.ctx, s.cfg, verb.LockGet, name, &coorddv1.LockGetRequest{Cluster: w.c.clusterID()}, &rep); err != nil {
			return nil, err
		}
		for _, h := range rep.GetLock().GetHolders() {
			expires := time.Duration(rep.GetNow()) + h.GetExpiresIn().AsDuration()
			switch {
			case h.GetFence() != fence:
				ttl, err := w.sessionTTL(h)
				if err != nil {
					return nil, err
				}
				fence, latest = h.GetFence(), expires+ttl
				w.c.cfg.log.Warn("worker name is in use; waiting for its session to expire", "group", w.group, "worker", w.worker)
			case expires > latest && h.GetExpiresIn().AsDuration() > 0:
				return nil, localError(coorddv1.CodeLocked, "worker name %q is in use by a running worker (session %s); give each worker a unique name", w.worker, idText(h.GetSession()))
			}
		}
	}
}

// sessionTTL returns the TTL of a holder's session, or 0 if the session has ended.
func (w *shardWorker) sessionTTL(h *coorddv1.Holder) (time.Duration, error) {
	for s, err := range w.c.ListSessions(w.ctx, h.GetOwner()) {
		if err != nil || s.Session == idText(h.GetSession()) {
			return s.TTL, err
		}
	}
	return 0, nil
}

// agreeOnCount returns once every older member has this worker's count. Of any two workers the
// younger one sees the older one, so two counts are never in use at the same time.
func (w *shardWorker) agreeOnCount(member *Lock) error {
	for {
		locks, err := w.c.shardLocks(w.ctx, w.group, w.group.Name(shard.Member, ""))
		if err != nil {
			return err
		}
		older := slices.DeleteFunc(locks.members(), func(m shardMember) bool { return m.fence >= member.Fence() })
		switch i := slices.IndexFunc(older, func(m shardMember) bool { return m.count != w.count }); {
		case i < 0:
			return nil
		case i == 0:
			return w.countMismatch(older[0].name, older[0].count)
		}
		// The member that disagrees is itself being rejected.
		clock.Sleep(w.c.clock, joinPoll, w.ctx.Done())
	}
}

// acquireSlot acquires the lowest vacant slot.
func (w *shardWorker) acquireSlot(s *Session) error {
	occupied, err := w.occupiedSlots(w.ctx)
	if err != nil {
		return err
	}
	for slot := range shard.MaxWorkers {
		if slices.Contains(occupied, slot) {
			continue
		}
		l, err := s.TryLock(w.ctx, w.group.Numbered(shard.Slot, slot))
		if codeOf(err) != coorddv1.CodeLocked {
			w.slot, w.slotLock = slot, l
			return err
		}
	}
	return localError(coorddv1.CodeQuota, "the group already has %d workers, which is the limit", shard.MaxWorkers)
}

// occupiedSlots returns the occupied slots in ascending order.
func (w *shardWorker) occupiedSlots(ctx context.Context) ([]int, error) {
	locks, err := w.c.shardLocks(ctx, w.group, w.group.Name(shard.Slot, ""))
	return locks.slots(), err
}
