package service

import (
	"math"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

// lockRequest is what lock.acquire, lock.acquire-all, lock.take and election.campaign have in common.
type lockRequest interface {
	GetWait() *durationpb.Duration
	GetDelay() *durationpb.Duration
	GetMaxHold() *durationpb.Duration
	GetMetadata() map[string]string
}

// fillTerms puts what they have in common into an acquire, and checks all of it.
func fillTerms(a *machine.Acquire, m lockRequest, check func(longest int64) (machine.Code, string)) (bad *coorddv1.Error) {
	a.Metadata = m.GetMetadata()
	if m, ok := m.(interface{ GetHolding() []uint64 }); ok {
		a.Holding = m.GetHolding()
	}
	if a.Wait, bad = lockWait(m.GetWait()); bad != nil {
		return bad
	}
	if a.Delay, bad = nanoseconds("delay", m.GetDelay()); bad != nil {
		return bad
	}
	if a.MaxHold, bad = nanoseconds("max_hold", m.GetMaxHold()); bad != nil {
		return bad
	}
	if bad = checkMetadata(a.Metadata); bad != nil {
		return bad
	}
	return refused(check(int64(longestWait)))
}

func nanoseconds(field string, d *durationpb.Duration) (int64, *coorddv1.Error) {
	n, bad := duration(field, d, 0)
	return int64(n), bad
}

// lockWait reads how long a request wants to wait.
func lockWait(d *durationpb.Duration) (int64, *coorddv1.Error) {
	if d == nil {
		return machine.NoWaitLimit, nil
	}
	wait, bad := nanoseconds("wait", d)
	if bad != nil {
		return 0, bad
	}
	return wait, wrong(machine.CheckWait(wait, int64(longestWait))) // a negative one must not become NoWaitLimit
}

func fillAcquire(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockAcquireRequest)
	mode, bad := lockMode(m.Mode)
	if bad != nil {
		return bad
	}
	c.Body = &machine.Acquire{Mode: mode, Count: m.Count, Limit: m.Limit, Reentrant: m.Reentrant}
	return fillTerms(c.Body.(*machine.Acquire), m, c.Body.(*machine.Acquire).Check)
}

func lockMode(mode coorddv1.Mode) (machine.Mode, *coorddv1.Error) {
	switch {
	case mode == coorddv1.Mode_MODE_UNSPECIFIED:
		return machine.Exclusive, nil
	case mode < coorddv1.Mode_EXCLUSIVE || mode > coorddv1.Mode_SEMAPHORE:
		return 0, badRequest("mode %d is unknown", mode)
	}
	return machine.Mode(mode), nil
}

// fillTake makes the acquire of a take, and what its session is opened with.
func fillTake(l *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockTakeRequest)
	ttl, bad := sessionTTL(l, m)
	if bad != nil {
		return bad
	}
	remember, bad := nanoseconds("remember", m.Remember)
	if bad != nil {
		return bad
	}
	linger, bad := nanoseconds("linger", m.Linger)
	if bad != nil {
		return bad
	}
	mode, bad := lockMode(m.Mode)
	if bad != nil {
		return bad
	}
	c.Body = &machine.Take{TTL: ttl, Owner: m.Owner, Nonce: m.Nonce, Remember: remember, Sealed: m.Sealed,
		AfterIndex: m.AfterIndex, Fingerprint: m.Fingerprint, Linger: linger, Abandon: m.Abandon,
		Acquire: machine.Acquire{Mode: mode, Count: m.Count, Limit: m.Limit, Value: m.Value}}
	if bad := fillTerms(&c.Body.(*machine.Take).Acquire, m, c.Body.(*machine.Take).Check); bad != nil {
		return bad
	}
	return checkText("owner", m.Owner, machine.MaxOwnerBytes)
}

func fillAcquireAll(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockAcquireAllRequest)
	c.Body = &machine.AcquireAll{Names: m.Names}
	return fillTerms(&c.Body.(*machine.AcquireAll).Acquire, m, c.Body.(*machine.AcquireAll).Check)
}

// fillCampaign makes an acquire of it: an election is a lock whose hold has a value.
func fillCampaign(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.ElectionCampaignRequest)
	c.Body = &machine.Acquire{Mode: machine.Exclusive, Value: m.Value}
	return fillTerms(c.Body.(*machine.Acquire), m, c.Body.(*machine.Acquire).Check)
}

// holder shows a hold.
func holder(h *machine.HolderInfo, now int64) *coorddv1.Holder {
	return &coorddv1.Holder{Session: h.Session, Owner: h.Owner, Fence: h.Fence, Mode: coorddv1.Mode(h.Mode), Count: h.Count,
		Since: h.Since, ExpiresIn: durationOf(max(0, h.Deadline-now)), Metadata: h.Metadata, Until: h.Until, Delayed: h.Delayed, Value: h.Value}
}

func fillCancel(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockCancelRequest)
	if m.Ticket == 0 {
		return badRequest("ticket is missing: it is the seq of the acquire")
	}
	c.Body = &machine.Cancel{Ticket: m.Ticket}
	return nil
}

func fillRelease(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockReleaseRequest)
	if m.Fence == 0 {
		return badRequest("fence is missing: it came with the grant")
	}
	c.Body = &machine.Release{Fence: m.Fence}
	return nil
}

func fillHandOver(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockHandOverRequest)
	switch {
	case m.Fence == 0:
		return badRequest("fence is missing: it is that of the hold that is to be handed over")
	case m.To == 0:
		return badRequest("to is missing: it is the session of the waiter that shall have the lock")
	}
	c.Body = &machine.HandOver{Fence: m.Fence, To: m.To}
	return nil
}

func fillForce(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockForceReleaseRequest)
	if m.Fence == 0 {
		return badRequest("fence is missing: name the fence that lock.get showed")
	}
	if bad := checkText("reason", m.Reason, machine.MaxReasonBytes); bad != nil {
		return bad
	}
	c.Body = &machine.Force{Fence: m.Fence, Reason: m.Reason, Now: m.Now}
	return nil
}

func fillProclaim(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.ElectionProclaimRequest)
	if m.Fence == 0 {
		return badRequest("fence is missing: it came with the grant")
	}
	c.Body = &machine.Proclaim{Fence: m.Fence, Value: m.Value}
	return refused(machine.CodeTooLarge, machine.CheckValue(m.Value))
}

func fillBarrierWait(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.BarrierWaitRequest)
	wait, bad := lockWait(m.Wait)
	if bad == nil {
		bad = wrong(machine.CheckParties(m.Parties))
	}
	c.Body = &machine.BarrierWait{Parties: m.Parties, Wait: wait}
	return bad
}

// checkLatch bounds a latch's count, and what is taken from it.
func checkLatch(field string, n uint64) *coorddv1.Error {
	if n > math.MaxInt64 {
		return badRequest("%s %d is out of range: 0 to %d", field, n, int64(math.MaxInt64))
	}
	return nil
}

func fillResize(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockResizeRequest)
	c.Body = &machine.LockResize{Limit: m.Limit}
	return wrong(machine.CheckLimit(m.Limit))
}

func composeResize(asked proto.Message, r *machine.Reply) (proto.Message, *coorddv1.Error) {
	return &coorddv1.LockResizeReply{Index: r.Index, Limit: asked.(*coorddv1.LockResizeRequest).Limit}, nil
}

func fillLatchSet(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LatchSetRequest)
	c.Body = &machine.LatchSet{Count: m.Count}
	return checkLatch("count", m.Count)
}

func fillLatchCountDown(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LatchCountDownRequest)
	c.Body = &machine.LatchCountDown{N: m.N}
	return checkLatch("n", m.N)
}

func fillLatchWait(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	wait, bad := lockWait(pm.(*coorddv1.LatchWaitRequest).Wait)
	c.Body = &machine.LatchWait{Wait: wait}
	return bad
}
