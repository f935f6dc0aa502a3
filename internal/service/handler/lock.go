package handler

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.LockAcquire, machine.KindLockAcquire, buildAcquire, replyAcquire)
	bindCommand(verb.LockTake, machine.KindLockTake, buildTake, replyTake)
	bindCommand(verb.LockAcquireAll, machine.KindLockAcquireAll, buildAcquireAll, replyAcquire)
	bindCommand(verb.LockCancel, machine.KindLockCancel, buildCancel, replyCancel)
	bindCommand(verb.LockRelease, machine.KindLockRelease, buildRelease, replyRelease)
	bindCommand(verb.LockHandOver, machine.KindLockHandOver, buildHandOver, replyHandOver)
	bindCommand(verb.LockForceRelease, machine.KindLockForceRelease, buildForce, replyForce)
	bindComposed(verb.LockResize, machine.KindLockResize, buildResize, composeResize)
	bindRead(verb.LockGet, readLock)
	bindScan(verb.LockList, readLocks)
}

// longestWait caps wait times so that cluster times cannot overflow. It is longer than any
// practical wait.
const longestWait = 100 * 365 * 24 * time.Hour

const (
	// maxShown limits the number of holders and the number of waiters listed per lock in a
	// response; Lock.holds and Lock.waiting report the totals. A shared lock can have as many
	// holders as there are sessions.
	maxShown = 100
	// maxShownBytes limits the protobuf size of each of the two lists. In JSON they can be up to
	// seven times as large, and both still fit in one message.
	maxShownBytes = 32 << 10
	// maxShownNames limits the names listed for a waiter that requested several locks.
	maxShownNames = 16
)

// lockRequest holds the fields common to lock.acquire, lock.acquire-all, lock.take and
// election.campaign.
type lockRequest interface {
	GetWait() *durationpb.Duration
	GetDelay() *durationpb.Duration
	GetMaxHold() *durationpb.Duration
	GetMetadata() map[string]string
}

// fillTerms copies the common fields into an acquire and validates the result.
func fillTerms(
	a *machine.Acquire, m lockRequest, check func(longest int64) (machine.Code, string),
) (bad *coorddv1.Error) {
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
	bad = CheckMetadata(a.Metadata)
	if bad != nil {
		return bad
	}
	return checkFailure(check(int64(longestWait)))
}

// lockWait validates and converts a request's wait time.
func lockWait(d *durationpb.Duration) (int64, *coorddv1.Error) {
	if d == nil {
		return machine.NoWaitLimit, nil
	}
	wait, bad := nanoseconds("wait", d)
	if bad != nil {
		return 0, bad
	}
	// A negative value must not turn into NoWaitLimit.
	return wait, badRequestIf(machine.CheckWait(wait, int64(longestWait)))
}

func lockMode(mode coorddv1.Mode) (machine.Mode, *coorddv1.Error) {
	switch {
	case mode == coorddv1.Mode_MODE_UNSPECIFIED:
		return machine.Exclusive, nil
	case mode < coorddv1.Mode_EXCLUSIVE || mode > coorddv1.Mode_SEMAPHORE:
		return 0, BadRequest("unknown mode %d", mode)
	}
	return machine.Mode(mode), nil
}

func buildAcquire(_ operation, m *coorddv1.LockAcquireRequest) (machine.Body, *coorddv1.Error) {
	mode, bad := lockMode(m.Mode)
	if bad != nil {
		return nil, bad
	}
	body := &machine.Acquire{Mode: mode, Count: m.Count, Limit: m.Limit, Reentrant: m.Reentrant}
	return body, fillTerms(body, m, body.Check)
}

func acquireState(state machine.LockState) (s coorddv1.LockAcquireReply_State) {
	switch state {
	case machine.StateGranted:
		s = coorddv1.LockAcquireReply_GRANTED
	case machine.StateQueued:
		s = coorddv1.LockAcquireReply_QUEUED
	case machine.StateCancelled:
		s = coorddv1.LockAcquireReply_CANCELLED
	}
	return s
}

func replyAcquire(op operation, r *machine.Reply) *coorddv1.LockAcquireReply {
	x := r.Lock
	m := &coorddv1.LockAcquireReply{
		Index:    r.Index,
		State:    acquireState(x.State),
		Fence:    x.Fence,
		Until:    x.Until,
		Position: x.Position,
	}
	for _, f := range x.Fences {
		m.Fences = append(m.Fences, &coorddv1.NamedFence{Name: f.Name, Fence: f.Fence, Until: f.Until})
	}
	m.Holders = holders(x.Holders, op.node.Now(0))
	return m
}

// buildTake builds a lock.take command from the request's acquire and session parameters.
func buildTake(op operation, m *coorddv1.LockTakeRequest) (machine.Body, *coorddv1.Error) {
	ttl, bad := sessionTTL(op.node, m)
	if bad != nil {
		return nil, bad
	}
	remember, bad := nanoseconds("remember", m.Remember)
	if bad != nil {
		return nil, bad
	}
	linger, bad := nanoseconds("linger", m.Linger)
	if bad != nil {
		return nil, bad
	}
	mode, bad := lockMode(m.Mode)
	if bad != nil {
		return nil, bad
	}
	body := &machine.Take{TTL: ttl, Owner: m.Owner, Nonce: m.Nonce, Remember: remember, Sealed: m.Sealed,
		AfterIndex: m.AfterIndex, Fingerprint: m.Fingerprint, Linger: linger, Abandon: m.Abandon,
		Acquire: machine.Acquire{Mode: mode, Count: m.Count, Limit: m.Limit, Value: m.Value}}
	if bad := fillTerms(&body.Acquire, m, body.Check); bad != nil {
		return nil, bad
	}
	return body, checkText("owner", m.Owner, machine.MaxOwnerBytes)
}

// replyTake combines the responses to a session open and an acquire.
func replyTake(op operation, r *machine.Reply) *coorddv1.LockTakeReply {
	x := r.Session
	t := r.Take
	a := r.Lock
	var all struct { // one allocation for the three messages
		reply        coorddv1.LockTakeReply
		ttl, safeFor durationpb.Duration
	}
	m := &all.reply
	*m = coorddv1.LockTakeReply{
		Index:    r.Index,
		Session:  x.ID,
		Ttl:      setDuration(&all.ttl, x.TTL),
		Now:      x.Now,
		Deadline: x.Deadline,
		State:    acquireState(a.State),
		Fence:    a.Fence,
		Until:    a.Until,
		Position: a.Position,
		Holders:  holders(a.Holders, op.node.Now(0)),
		Sealed:   t.Sealed,
		Repeated: t.Repeated,
		Ended:    t.Ended,
	}
	if !t.Repeated {
		m.Secret = op.secret
		m.SafeFor = setDuration(&all.safeFor, safeNanos(op.node, x))
	}
	return m
}

func buildAcquireAll(_ operation, m *coorddv1.LockAcquireAllRequest) (machine.Body, *coorddv1.Error) {
	body := &machine.AcquireAll{Names: m.Names}
	return body, fillTerms(&body.Acquire, m, body.Check)
}

func buildCancel(_ operation, m *coorddv1.LockCancelRequest) (machine.Body, *coorddv1.Error) {
	if m.Ticket == 0 {
		return nil, BadRequest("ticket is required; use the seq of the acquire")
	}
	return &machine.Cancel{Ticket: m.Ticket}, nil
}

func replyCancel(_ operation, r *machine.Reply) *coorddv1.LockCancelReply {
	m := &coorddv1.LockCancelReply{Index: r.Index, Fence: r.Lock.Fence, State: coorddv1.LockCancelReply_CANCELLED}
	if r.Lock.State == machine.StateAlreadyGranted {
		m.State = coorddv1.LockCancelReply_ALREADY_GRANTED
	}
	return m
}

func buildRelease(_ operation, m *coorddv1.LockReleaseRequest) (machine.Body, *coorddv1.Error) {
	if m.Fence == 0 {
		return nil, BadRequest("fence is required; use the fencing token from the grant")
	}
	return &machine.Release{Fence: m.Fence}, nil
}

func replyRelease(_ operation, r *machine.Reply) *coorddv1.LockReleaseReply {
	return &coorddv1.LockReleaseReply{
		Index:     r.Index,
		State:     coorddv1.LockReleaseReply_RELEASED,
		Remaining: r.Lock.Entries,
	}
}

func buildHandOver(_ operation, m *coorddv1.LockHandOverRequest) (machine.Body, *coorddv1.Error) {
	switch {
	case m.Fence == 0:
		return nil, BadRequest("fence is required; use the current holder's fencing token")
	case m.To == 0:
		return nil, BadRequest("to is required; use the session ID of the waiter that should receive the lock")
	}
	return &machine.HandOver{Fence: m.Fence, To: m.To}, nil
}

func replyHandOver(_ operation, r *machine.Reply) *coorddv1.LockHandOverReply {
	m := &coorddv1.LockHandOverReply{Index: r.Index, State: coorddv1.LockHandOverReply_HANDED_OVER, Fence: r.Lock.Fence}
	if r.Lock.State == machine.StateHandOverRequested {
		m.State = coorddv1.LockHandOverReply_ASKED
	}
	return m
}

func buildForce(_ operation, m *coorddv1.LockForceReleaseRequest) (machine.Body, *coorddv1.Error) {
	if m.Fence == 0 {
		return nil, BadRequest("fence is required; send the current fencing token of the holder")
	}
	if bad := checkText("reason", m.Reason, machine.MaxReasonBytes); bad != nil {
		return nil, bad
	}
	return &machine.Force{Fence: m.Fence, Reason: m.Reason, Now: m.Now}, nil
}

func replyForce(_ operation, r *machine.Reply) *coorddv1.LockReleaseReply {
	m := &coorddv1.LockReleaseReply{Index: r.Index, State: coorddv1.LockReleaseReply_RELEASED}
	if r.Lock.State == machine.StateDelayed {
		m.State = coorddv1.LockReleaseReply_DELAYED
	}
	return m
}

func buildResize(_ operation, m *coorddv1.LockResizeRequest) (machine.Body, *coorddv1.Error) {
	return &machine.LockResize{Limit: m.Limit}, badRequestIf(machine.CheckLimit(m.Limit))
}

func composeResize(req *coorddv1.LockResizeRequest, r *machine.Reply) (*coorddv1.LockResizeReply, *coorddv1.Error) {
	return &coorddv1.LockResizeReply{Index: r.Index, Limit: req.Limit}, nil
}

func readLock(op operation, v machine.Reader, r *coorddv1.LockGetRequest) (*coorddv1.LockGetReply, *coorddv1.Error) {
	if bad := checkMinIndex(v, r.MinIndex); bad != nil {
		return nil, bad
	}
	x, ok := v.Lock(op.ns, op.name)
	if !ok {
		x = machine.LockInfo{Namespace: op.ns, Name: op.name}
	}
	if fence := r.Fence; fence != 0 {
		if h, ok := v.Holder(op.ns, op.name, fence); ok {
			rest := slices.DeleteFunc(x.Holders, func(o machine.HolderInfo) bool { return o.Fence == fence })
			x.Holders = slices.Insert(rest, 0, h)
		}
	}
	return &coorddv1.LockGetReply{Index: v.Index(), Now: op.now, Lock: lockMessage(&x, op.now)}, nil
}

func lockMessage(x *machine.LockInfo, now int64) *coorddv1.Lock {
	m := &coorddv1.Lock{Name: x.Name, State: coorddv1.Lock_HELD, Waiting: x.Waiting, Limit: x.Limit, InUse: x.InUse,
		Holds: x.Holds, Holders: holders(x.Holders, now)}
	switch {
	case len(x.Holders) == 0:
		m.State = coorddv1.Lock_FREE
	case x.Delayed:
		m.State = coorddv1.Lock_DELAYED
		m.DelayedFor = durationOf(max(0, x.Until-now))
	}
	bytesLeft := maxShownBytes
	for i := range x.Queue[:min(len(x.Queue), maxShown)] {
		w := &x.Queue[i]
		shown := &coorddv1.Waiter{
			Session: w.Session,
			Owner:   w.Owner,
			Ticket:  w.Ticket,
			Mode:    coorddv1.Mode(w.Mode),
			Since:   w.Since,
			Count:   w.Count,
			Names:   w.Names[:min(len(w.Names), maxShownNames)],
		}
		bytesLeft -= proto.Size(shown)
		if bytesLeft < 0 {
			break
		}
		m.Queue = append(m.Queue, shown)
	}
	return m
}

// holders converts as many of a lock's holders as the response limits allow.
func holders(all []machine.HolderInfo, now int64) (shown []*coorddv1.Holder) {
	bytesLeft := maxShownBytes
	for i := range all[:min(len(all), maxShown)] {
		h := holder(&all[i], now)
		bytesLeft -= proto.Size(h)
		if bytesLeft < 0 {
			break
		}
		shown = append(shown, h)
	}
	return shown
}

func holder(h *machine.HolderInfo, now int64) *coorddv1.Holder {
	return &coorddv1.Holder{
		Session:   h.Session,
		Owner:     h.Owner,
		Fence:     h.Fence,
		Mode:      coorddv1.Mode(h.Mode),
		Count:     h.Count,
		Since:     h.Since,
		ExpiresIn: durationOf(max(0, h.Deadline-now)),
		Metadata:  h.Metadata,
		Until:     h.Until,
		Delayed:   h.Delayed,
		Value:     h.Value,
	}
}
