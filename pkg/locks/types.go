package locks

import (
	"math"
)

// Forever is the deadline of a wait that never times out.
const Forever int64 = math.MaxInt64

// MaxFence is the largest fencing token. It has 53 bits, so every JSON parser can represent it
// exactly.
const MaxFence uint64 = 1<<53 - 1

// FenceLimit is the highest fencing token available to a new request or to Refence. Higher tokens
// are reserved for tickets that are already queued, so granting to a waiter never fails. The
// reserve is larger than the maximum possible number of waiters.
const FenceLimit = MaxFence - 1<<30

// Mode is the mode in which a lock is held or requested.
type Mode uint8

// Lock modes.
const (
	// Exclusive allows no other holds.
	Exclusive Mode = 1
	// Shared allows other shared holds.
	Shared Mode = 2
	// Semaphore allows permits up to the limit.
	Semaphore Mode = 3
)

// Hold is one grant of a lock. It is immutable.
type Hold struct {
	Session uint64
	Ticket  uint64 // sequence number of the acquire request
	Fence   uint64
	Mode    Mode
	Permits uint64 // at least 1; always 1 unless Mode is Semaphore
	Entries uint64 // reentry count; at least 1
	Since   int64  // cluster time of the grant
	Until   int64  // max-hold expiry in cluster time; 0 means no limit
	Delay   int64  // lock-delay after expiry or forced release, in nanoseconds
	// DelayedUntil is 0 for a live hold. Otherwise the hold has been revoked from its session and
	// blocks grants until this cluster time.
	DelayedUntil int64
	Metadata     map[string]string
	Value        []byte // value published in an election
}

// Live reports whether the hold still belongs to its session.
func (h *Hold) Live() bool { return h.DelayedUntil == 0 }

// permitsUsed returns the semaphore permits that the hold consumes.
func (h *Hold) permitsUsed() uint64 {
	if h.Mode == Semaphore {
		return h.Permits
	}
	return 0
}

// Waiter is a ticket in a lock's queue. It is immutable.
type Waiter struct {
	Key      string
	Arrival  uint64 // queue order; lower numbers are served first
	Session  uint64
	Ticket   uint64 // sequence number of the acquire request
	Mode     Mode
	Permits  uint64
	Since    int64 // cluster time of arrival
	Until    int64 // wait deadline in cluster time, or Forever
	Delay    int64
	MaxHold  int64
	Metadata map[string]string
	Value    []byte
	// Keys lists the locks of a multi-lock ticket in request order, and is nil for a single lock.
	// Each lock's queue has its own Waiter, and all of them share one arrival number.
	Keys    []string
	Holding []uint64 // fencing tokens held by the requester, for deadlock detection
}

// keys returns the locks that the ticket waits for.
func (w *Waiter) keys() []string {
	if w.Keys != nil {
		return w.Keys
	}
	return []string{w.Key}
}

// hold returns the hold for a granted ticket, without a fencing token.
func (w *Waiter) hold(now int64) Hold {
	return Hold{
		Session:  w.Session,
		Ticket:   w.Ticket,
		Mode:     w.Mode,
		Permits:  w.Permits,
		Since:    now,
		Until:    endOf(now, w.MaxHold),
		Delay:    w.Delay,
		Metadata: w.Metadata,
		Value:    w.Value,
	}
}

// Lock is a lock that has holds or waiters. It is immutable.
type Lock struct {
	Key     string
	Limit   uint64  // semaphore limit; 0 for a plain lock
	InUse   uint64  // permits in use, including delayed holds; may exceed Limit after Resize
	Holds   []*Hold // sorted by fencing token; empty if the first waiter is blocked on another lock
	Waiters int     // queue length
}

// singleHoldLock stores a lock and its only hold in one allocation.
type singleHoldLock struct {
	lock  Lock
	hold  Hold
	holds [1]*Hold
}

func lockWith(key string, limit, inUse uint64, h *Hold, waiters int) *Lock {
	s := &singleHoldLock{hold: *h}
	s.holds[0] = &s.hold
	s.lock = Lock{Key: key, Limit: limit, InUse: inUse, Holds: s.holds[:], Waiters: waiters}
	return &s.lock
}

// fits reports whether a new hold is compatible with the existing holds.
func (l *Lock) fits(mode Mode, permits uint64) bool {
	switch {
	case mode == Semaphore:
		return l.InUse <= l.Limit && permits <= l.Limit-l.InUse
	case mode == Shared:
		return len(l.Holds) == 0 || l.Holds[0].Mode == Shared
	}
	return len(l.Holds) == 0
}

// Request is a request to acquire one lock, or several locks atomically.
type Request struct {
	Keys      []string // must be distinct; multiple keys are acquired exclusively and atomically
	Session   uint64
	Ticket    uint64
	Now       int64
	Try       bool  // fail instead of queueing
	Until     int64 // wait deadline
	Mode      Mode
	Permits   uint64 // semaphore permits, from 1 to Limit
	Limit     uint64 // semaphore limit; 0 for a plain lock
	Delay     int64
	MaxHold   int64
	Metadata  map[string]string
	Value     []byte
	Reentrant bool // reenter a lock listed in Holding
	// Fencing tokens held by the requester; tokens that the session does not hold are ignored.
	Holding []uint64
	// SearchBudget, if not nil, limits the deadlock search. Several requests can share a budget.
	SearchBudget *SearchBudget
}

// State is the result of a Request.
type State uint8

// Results of Table.Acquire.
const (
	// Granted means all requested locks were acquired.
	Granted State = iota + 1
	// Queued means the ticket is waiting.
	Queued
	// Refused means Try was set and the lock is unavailable.
	Refused
	// NoFences means the fencing token counter has reached FenceLimit.
	NoFences
	// Mismatch means the semaphore limit differs, or a lock was requested as a semaphore or vice
	// versa.
	Mismatch
	// Deadlock means waiting would complete a cycle.
	Deadlock
	// Reentered means the requester reentered a lock that it already holds.
	Reentered
	// Upgrade means a shared holder requested exclusive mode, which is rejected.
	Upgrade
)

// waiter returns the ticket for a request, without an arrival number.
func (r *Request) waiter() Waiter {
	return Waiter{
		Session:  r.Session,
		Ticket:   r.Ticket,
		Mode:     r.Mode,
		Permits:  r.Permits,
		Since:    r.Now,
		Until:    r.Until,
		Delay:    r.Delay,
		MaxHold:  r.MaxHold,
		Metadata: r.Metadata,
		Value:    r.Value,
		Holding:  r.Holding,
	}
}

// Outcome is the result of Table.Acquire.
type Outcome struct {
	State   State
	Holds   []*Hold // for Granted, one hold per key in order; for Reentered, the existing hold
	Arrival uint64  // set for Queued
	Key     string  // the conflicting lock, for Refused, Mismatch and Upgrade
	Cycle   []Link  // set for Deadlock
}

// Link is one edge of a deadlock cycle: Session holds the lock Holds with token Fence and waits for
// the lock Wants. If Fence is 0, Session does not hold the lock but is ahead in its queue.
type Link struct {
	Session, Fence uint64
	Holds, Wants   string
}

// Grant reports that an operation granted a lock to a waiter. A multi-lock ticket produces
// consecutive Grants, one per lock.
type Grant struct {
	Key    string
	Hold   *Hold
	Waiter *Waiter // the ticket that was granted
}
