package machine

import (
	"fmt"
	"math"
	"time"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/locks"
)

// This file defines the parameters of lock requests, their encoding, and how they are granted,
// queued or cancelled.

// Mode is the mode in which a lock is held.
type Mode = locks.Mode

// Lock modes.
const (
	// Exclusive allows one holder.
	Exclusive = locks.Exclusive
	// Shared allows any number of shared holders.
	Shared = locks.Shared
	// Semaphore allows holders up to a limit of permits.
	Semaphore = locks.Semaphore
)

// NoWaitLimit is the Acquire.Wait value for waiting indefinitely.
const NoWaitLimit int64 = -1

// Acquire is the command to acquire a lock.
type Acquire struct {
	Mode      Mode
	Wait      int64 // NoWaitLimit, 0 (try), or nanoseconds
	Metadata  map[string]string
	Count     uint64 // semaphore permits; defaults to 1
	Limit     uint64 // semaphore limit, stored with the semaphore
	Delay     int64  // lock-delay: how long the lock stays unavailable after expiry or a forced release
	MaxHold   int64  // maximum hold time; 0 means unlimited
	Reentrant bool   // re-enter a lock whose fencing token is in Holding instead of waiting for it
	Holding   []uint64
	Value     []byte // an election candidate's value
}

// AcquireAll is the command to acquire several exclusive locks with one ticket. Fields specific to
// other modes are ignored.
type AcquireAll struct {
	Names []string
	Acquire
}

// request builds the request for the lock table.
func (a *Acquire) request(keys []string) locks.Request {
	return locks.Request{
		Keys:      keys,
		Mode:      a.Mode,
		Permits:   max(a.Count, 1),
		Limit:     a.Limit,
		Delay:     a.Delay,
		MaxHold:   a.MaxHold,
		Metadata:  a.Metadata,
		Value:     a.Value,
		Reentrant: a.Reentrant,
		Holding:   a.Holding,
	}
}

// extended reports whether the acquire uses fields added after version 1.
func (a *Acquire) extended() bool {
	return a.Count|a.Limit != 0 || a.Delay|a.MaxHold != 0 || a.Reentrant || len(a.Holding) > 0 || len(a.Value) > 0
}

// Size estimates the encoded size of the acquire, excluding its names.
func (a *Acquire) Size() int {
	return len(a.Value) + 10*len(a.Holding) + metadataSize(a.Metadata)
}

func (a *Acquire) fields(f fields, flags byte) fields {
	enum(&f, &a.Mode)
	f.int(&a.Wait)
	f.stringMap(&a.Metadata)
	if flags&flagExtended == 0 {
		return f
	}
	f.uint(&a.Count)
	f.uint(&a.Limit)
	f.int(&a.Delay)
	f.int(&a.MaxHold)
	f.bool(&a.Reentrant)
	f.uints(&a.Holding)
	f.bytes(&a.Value)
	if f.reads && !a.extended() {
		f.r.fail("extension flag is set but the extension is empty")
	}
	return f
}

func (a *AcquireAll) fields(f fields, _ byte) fields {
	f.strings(&a.Names)
	f.int(&a.Wait)
	f.int(&a.Delay)
	f.int(&a.MaxHold)
	f.stringMap(&a.Metadata)
	f.uints(&a.Holding)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (a *AcquireAll) Size() int {
	n := a.Acquire.Size()
	for _, name := range a.Names {
		n += len(name) + 2
	}
	return n
}

// Check validates everything but the lock name. It returns an error code and text; the text is
// empty if the acquire is valid. longest is the maximum wait and hold time.
func (a *Acquire) Check(longest int64) (Code, string) {
	mode := [...]string{Exclusive: "EXCLUSIVE", Shared: "SHARED", Semaphore: "SEMAPHORE"}
	switch {
	case a.Mode < Exclusive || a.Mode > Semaphore:
		return CodeBadRequest, fmt.Sprintf("unknown mode %d", a.Mode)
	case a.Mode != Semaphore && a.Limit != 0:
		return CodeBadRequest, fmt.Sprintf("limit requires mode SEMAPHORE, got %s", mode[a.Mode])
	case a.Mode != Semaphore && a.Count > 1:
		return CodeBadRequest, fmt.Sprintf("count %d requires mode SEMAPHORE, got %s", a.Count, mode[a.Mode])
	case a.Mode == Semaphore && CheckLimit(a.Limit) != "":
		return CodeBadRequest, CheckLimit(a.Limit)
	case a.Mode == Semaphore && a.Count > a.Limit:
		return CodeBadRequest, fmt.Sprintf("count %d exceeds the semaphore's limit of %d", a.Count, a.Limit)
	case a.Mode == Semaphore && a.Reentrant:
		return CodeBadRequest, "a semaphore is not reentrant; use count to request more permits"
	case CheckValue(a.Value) != "":
		return CodeTooLarge, CheckValue(a.Value)
	}
	return CodeBadRequest, a.checkTerms(longest)
}

// Check validates an acquire-all, including its names. See [Acquire.Check] for the results.
func (a *AcquireAll) Check(longest int64) (Code, string) {
	switch n := len(a.Names); {
	case n == 0:
		return CodeBadRequest, "names must not be empty"
	case n > MaxNames:
		return CodeBadRequest, fmt.Sprintf("too many locks in names: %d (limit %d)", n, MaxNames)
	}
	seen := make(map[string]bool, len(a.Names))
	for _, name := range a.Names {
		if err := subjects.CheckName(name); err != nil {
			return CodeBadName, "invalid name: " + err.Error()
		}
		if seen[name] {
			return CodeBadRequest, fmt.Sprintf("duplicate lock %+q in names", name)
		}
		seen[name] = true
	}
	return CodeBadRequest, a.checkTerms(longest)
}

// checkTerms validates the fields shared by Acquire and AcquireAll.
func (a *Acquire) checkTerms(longest int64) string {
	switch {
	case len(a.Holding) > MaxHolding:
		return fmt.Sprintf("too many fences in holding: %d (limit %d)", len(a.Holding), MaxHolding)
	case a.Wait != NoWaitLimit && CheckWait(a.Wait, longest) != "":
		return CheckWait(a.Wait, longest)
	case a.Delay < 0 || a.Delay > MaxDelay:
		return fmt.Sprintf("invalid delay %v: must be between 0s (none) and %v",
			time.Duration(a.Delay), time.Duration(MaxDelay))
	case a.MaxHold != 0 && (a.MaxHold < MinMaxHold || a.MaxHold > longest):
		return fmt.Sprintf("invalid max_hold %v: must be between %v and %v, or 0s for no limit",
			time.Duration(a.MaxHold), time.Duration(MinMaxHold), time.Duration(longest))
	}
	return CheckMetadata(a.Metadata)
}

// acquire grants, queues or rejects a lock request. It reports whether a ticket was created.
func (m *Machine) acquire(s *session, c *Command, hash uint64) (Reply, bool) {
	if r, bad := m.badName(c); bad {
		return r, false
	}
	a := c.Body.(*Acquire)
	if code, bad := a.Check(math.MaxInt64); bad != "" {
		return m.fail(code, "%s", bad), false
	}
	m.singleKey[0] = keyOf(c.Namespace, c.Name)
	r, ticketed := m.acquireKeys(s, &ticket{session: s.id, seq: c.Seq, hash: hash, key: m.singleKey[0], mode: a.Mode}, a,
		m.singleKey[:])
	if r.Code != OK {
		r = m.recordRejection(c, s.owner, a, r)
	}
	return r, ticketed
}

// acquireAll is like acquire, but acquires several exclusive locks atomically.
func (m *Machine) acquireAll(s *session, c *Command, hash uint64) (Reply, bool) {
	a := c.Body.(*AcquireAll)
	if r, bad := m.badNamespace(c); bad {
		return r, false
	}
	if code, bad := a.Check(math.MaxInt64); bad != "" {
		return m.fail(code, "%s", bad), false
	}
	keys := make([]string, len(a.Names))
	for i, name := range a.Names {
		keys[i] = keyOf(c.Namespace, name)
	}
	a.Mode = Exclusive
	t := &ticket{
		session: s.id,
		seq:     c.Seq,
		hash:    hash,
		key:     keys[0],
		mode:    a.Mode,
		kind:    forAll,
		lockSet: &lockSet{keys: keys},
	}
	return m.acquireKeys(s, t, &a.Acquire, keys)
}

// acquireKeys submits a request for one or more locks to the lock table and fills in the ticket
// from the outcome.
func (m *Machine) acquireKeys(s *session, t *ticket, a *Acquire, keys []string) (Reply, bool) {
	if r, ok := m.ticketQuota(s, len(keys)); !ok {
		return r, false
	}
	toHold, toWait := m.acquireShortages(s, a, keys)
	if toHold != nil {
		return m.overQuota(s.namespace, toHold), false
	}
	q, until := a.request(keys), m.waitEnd(a.Wait)
	q.Session = s.id
	q.Ticket = t.seq
	q.Now = m.now
	q.Try = a.Wait == 0 || toWait != nil // a full queue must not block free locks
	q.Until = until
	if len(q.Holding) > 0 && m.version >= version.V050 {
		q.SearchBudget = m.entryWork.searchBudget(s.id)
	}
	o := m.locks.Acquire(q)
	if o.State == locks.Refused && toWait != nil {
		return m.overQuota(s.namespace, toWait), false
	}
	t.count = uint32(q.Permits)
	switch o.State {
	case locks.Granted:
		m.granted(s, t, q.Keys, o.Holds, q.Value)
	case locks.Queued:
		t.state = TicketQueued
		t.arrival = o.Arrival
		t.until = until
		s.addWaits(len(q.Keys))
		_, queued := a.charges(keys)
		s.in.chargeWaiters(queued)
		if until != locks.Forever {
			m.due.Set(due{at: until, kind: dueWait, a: s.id, b: t.seq})
		}
		for _, key := range q.Keys {
			m.recordTransition(key, ticketTransition(TransitionQueued, s, t, ""), nil)
		}
	case locks.Reentered:
		h := o.Holds[0]
		e := holdTransition(TransitionReentered, s.owner, h, "")
		e.Ticket = t.seq
		e.Count = h.Entries
		m.recordTransition(q.Keys[0], e, nil)
		return Reply{Index: m.index, Lock: &LockReply{State: StateGranted, Fence: h.Fence, Until: h.Until}}, false
	default:
		return m.notQueued(&o, &q), false
	}
	m.tickets.Set(t)
	return m.ticketReply(t), true
}

// granted fills in the ticket for an immediate grant, and updates the counters and timelines.
func (m *Machine) granted(s *session, t *ticket, keys []string, holds []*locks.Hold, value []byte) {
	t.state = TicketGranted
	t.arrival = 0
	t.fence = holds[0].Fence
	t.until = holds[0].Until
	if t.lockSet != nil {
		t.lockSet = &lockSet{keys: t.lockSet.keys, fences: make([]uint64, len(holds))}
	}
	s.addHolds(len(holds))
	for i, h := range holds {
		if t.lockSet != nil {
			t.lockSet.fences[i] = h.Fence
		}
		s.fences.Add(h.Fence)
		m.scheduleHoldEnd(keys[i], h)
		m.startAttempt(keys[i], h)
		m.addMember(keys[i], h)
		s.in.chargeHolds(keys[i], h, 1)
		m.totals.grants++
		m.recordTransition(keys[i], holdTransition(TransitionGranted, s.owner, h, ""), value)
		m.waited = append(m.waited, 0)
	}
}

// notQueued builds the error reply for a request that was neither granted nor queued.
func (m *Machine) notQueued(o *locks.Outcome, q *locks.Request) Reply {
	switch o.State {
	case locks.NoFences:
		return m.fail(CodeInternal, "fencing tokens exhausted")
	case locks.Refused:
		return m.locked(o.Key, q)
	case locks.Upgrade:
		return m.fail(CodeBadRequest, "cannot upgrade a shared lock; release it first")
	case locks.Mismatch:
		l, _ := m.locks.Summary(o.Key)
		switch {
		case l.Limit == 0:
			return m.fail(CodeLimitMismatch, "%q is in use as a lock, not as a semaphore", keyName(o.Key))
		case q.Limit == 0:
			return m.fail(CodeLimitMismatch, "%q is a semaphore with a limit of %d, not a lock", keyName(o.Key), l.Limit)
		}
		return m.fail(CodeLimitMismatch, "semaphore %q has limit %d, but the request specifies %d",
			keyName(o.Key), l.Limit, q.Limit)
	}
	r := m.fail(CodeDeadlock, "deadlock detected: the request would complete a wait cycle")
	r.Detail.Cycle = m.describeCycle(o.Cycle)
	m.deadlocks = append(m.deadlocks, Deadlock{
		Namespace: keyNamespace(q.Keys[0]),
		Name:      keyName(q.Keys[0]),
		Session:   q.Session,
		Owner:     m.owner(q.Session),
		Cycle:     r.Detail.Cycle,
	})
	return r
}

// describeLink describes one link of a deadlock cycle.
func (m *Machine) describeLink(l *locks.Link) string {
	owner := m.owner(l.Session)
	if owner == "" {
		owner = fmt.Sprintf("session %d", l.Session)
	}
	if l.Fence == 0 {
		return fmt.Sprintf("%s waits for %q before the next one", owner, keyName(l.Wants))
	}
	return fmt.Sprintf("%s holds %q under fence %d and waits for %q", owner, keyName(l.Holds), l.Fence, keyName(l.Wants))
}

// locked builds the LOCKED reply, which identifies the blocking holder.
func (m *Machine) locked(key string, q *locks.Request) Reply {
	r := m.fail(CodeLocked, TextLockHeld)
	l, _ := m.locks.Summary(key)
	r.Detail.Queue = uint64(l.Waiters)
	switch {
	case q.Limit > 0:
		r.Detail.Text = fmt.Sprintf("%d of %d semaphore permits are in use (waiters: %d)", l.InUse, l.Limit, l.Waiters)
	case l.Holds == 0 || q.Mode == Shared && l.First.Mode == Shared:
		r.Detail.Text = "other requests are already queued for the lock"
	case !l.First.Live() && l.First.Delay > 0:
		r.Detail.Text = "the lock was revoked and its lock-delay is in effect"
	case !l.First.Live():
		r.Detail.Text = "the lock was force-released and its lock-delay is in effect"
	}
	if len(q.Keys) > 1 {
		r.Detail.Text += fmt.Sprintf(": %q", keyName(key))
	}
	if h := l.First; h != nil {
		info := m.holderInfo(h)
		r.Detail.Holder = info.Owner
		r.Detail.HolderID = h.Session
		r.Detail.Fence = h.Fence
		r.Detail.ExpiresIn = max(0, info.Deadline-m.now)
	}
	return r
}

// Cancel is the command to cancel the acquire whose seq is Ticket.
type Cancel struct {
	Ticket uint64
}

func (b *Cancel) fields(f fields, _ byte) fields {
	f.uint(&b.Ticket)
	return f
}

// cancel ends a ticket's wait. If the acquire has not arrived yet, cancel ensures that it is never
// executed.
func (m *Machine) cancel(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	seq := c.Body.(*Cancel).Ticket
	if seq == 0 || seq == c.Seq {
		return m.fail(CodeBadRequest, "invalid ticket %d: must be the seq of an acquire", seq)
	}
	cancelled := Reply{Index: m.index, Lock: &LockReply{State: StateCancelled}}
	if t, ok := m.ticket(s.id, seq); ok {
		// A multi-lock ticket may have lost the named lock by now, so its name is not checked.
		if t.kind != forAll && !t.isFor(keyOf(c.Namespace, c.Name)) {
			return m.fail(CodeBadRequest, "ticket %d is for a different lock", seq)
		}
		switch t.state {
		case TicketGranted:
			m.cancelAttempts(s, t)
			return Reply{Index: m.index, Lock: &LockReply{State: StateAlreadyGranted, Fence: t.fence}}
		case TicketQueued:
			m.leave(s, t, "cancelled")
			m.endTicket(s, t, TicketCancelled, "cancelled", c.Seq, 0)
			m.grantUnblocked()
		}
		return cancelled // the ticket has ended and holds nothing
	}
	if old := s.cacheOf(seq).find(seq); old != nil {
		if !waits(old.kind) {
			return m.fail(CodeBadRequest, "seq %d is not an acquire", seq)
		}
		if l := old.reply.Lock; old.reply.Code == OK && l != nil && l.State == StateGranted {
			// The request re-entered a lock or passed without waiting.
			return Reply{Index: m.index, Lock: &LockReply{State: StateAlreadyGranted, Fence: l.Fence}}
		}
		return cancelled // the request was rejected
	}
	if s.stale(seq) {
		return cancelled // the seq is stale, so the acquire holds no lock and can never be executed
	}
	s.use(seq)
	s.store(&storedReply{seq: seq, kind: KindLockAcquire, tombstone: true, reply: cancelled})
	return cancelled
}
