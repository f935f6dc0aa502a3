package machine

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/locks"
)

// The terms of a hold: how a lock is asked for, kept in log entries and snapshots, and shown to others.

// Mode is how a lock is held.
type Mode = locks.Mode

// The modes of holds.
const (
	Exclusive = locks.Exclusive
	Shared    = locks.Shared
	Semaphore = locks.Semaphore
)

// NoWaitLimit is Acquire.Wait without a limit.
const NoWaitLimit int64 = -1

// Acquire asks for a lock.
type Acquire struct {
	Mode      Mode
	Wait      int64 // NoWaitLimit, 0 (try), or nanoseconds
	Metadata  map[string]string
	Count     uint64 // permits of a semaphore; 0: 1
	Limit     uint64 // of a semaphore, which is stored with it
	Delay     int64  // lock-delay: after expiry or forced release the hold is in the way for so long
	MaxHold   int64  // the hold ends after it; 0: never by itself
	Reentrant bool   // a hold whose fence is in Holding is entered once more instead of waited for
	Holding   []uint64
	Value     []byte // of a candidate in an election
}

// AcquireAll asks for several locks, with one ticket. They are exclusive: what belongs to other modes is not used.
type AcquireAll struct {
	Names []string
	Acquire
}

// request is what the lock table is asked.
func (a *Acquire) request(keys []string) locks.Request {
	return locks.Request{Keys: keys, Mode: a.Mode, Permits: max(a.Count, 1), Limit: a.Limit, Delay: a.Delay, MaxHold: a.MaxHold, Metadata: a.Metadata,
		Value: a.Value, Reentrant: a.Reentrant, Holding: a.Holding}
}

// extended reports whether an acquire has what version 1 doesn't know.
func (a *Acquire) extended() bool {
	return a.Count|a.Limit != 0 || a.Delay|a.MaxHold != 0 || a.Reentrant || len(a.Holding) > 0 || len(a.Value) > 0
}

// Size estimates what an acquire takes in a log entry besides its names.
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
		f.r.fail("an empty extension is flagged")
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

// Size estimates the bytes of variable length in a log entry.
func (a *AcquireAll) Size() int {
	n := a.Acquire.Size()
	for _, name := range a.Names {
		n += len(name) + 2
	}
	return n
}

func holdFields(f *fields, h *locks.Hold) {
	f.uint(&h.Session)
	f.uint(&h.Ticket)
	f.uint(&h.Fence)
	f.int(&h.Since)
	f.int(&h.DelayedUntil)
	f.stringMap(&h.Metadata)
	if f.has(2) {
		enum(f, &h.Mode)
		f.uint(&h.Permits)
		f.uint(&h.Entries)
		f.int(&h.Until)
		f.int(&h.Delay)
		f.bytes(&h.Value)
	}
}

// waiterFields has last whether it waits for several locks; which ones they are its ticket says.
func waiterFields(f *fields, w *locks.Waiter, several *bool) {
	f.uint(&w.Arrival)
	f.uint(&w.Session)
	f.uint(&w.Ticket)
	f.int(&w.Since)
	f.int(&w.Until)
	f.stringMap(&w.Metadata)
	if f.has(2) {
		enum(f, &w.Mode)
		f.uint(&w.Permits)
		f.int(&w.Delay)
		f.int(&w.MaxHold)
		f.bytes(&w.Value)
		f.uints(&w.Holding)
		f.bool(several)
	}
}

// Check returns what is wrong with an acquire besides its name, or "". Longest is how long waits and holds may be.
func (a *Acquire) Check(longest int64) (Code, string) {
	mode := [...]string{Exclusive: "EXCLUSIVE", Shared: "SHARED", Semaphore: "SEMAPHORE"}
	switch {
	case a.Mode < Exclusive || a.Mode > Semaphore:
		return CodeBadRequest, fmt.Sprintf("mode %d is unknown", a.Mode)
	case a.Mode != Semaphore && a.Limit != 0:
		return CodeBadRequest, fmt.Sprintf("limit is that of a semaphore: it goes with mode SEMAPHORE, not %s", mode[a.Mode])
	case a.Mode != Semaphore && a.Count > 1:
		return CodeBadRequest, fmt.Sprintf("count %d is a semaphore's: a lock in mode %s is held once", a.Count, mode[a.Mode])
	case a.Mode == Semaphore && CheckLimit(a.Limit) != "":
		return CodeBadRequest, CheckLimit(a.Limit)
	case a.Mode == Semaphore && a.Count > a.Limit:
		return CodeBadRequest, fmt.Sprintf("count %d is over the semaphore's limit of %d: it would never be granted", a.Count, a.Limit)
	case a.Mode == Semaphore && a.Reentrant:
		return CodeBadRequest, "a semaphore is not reentrant: ask for more of its permits with count"
	case CheckValue(a.Value) != "":
		return CodeTooLarge, CheckValue(a.Value)
	}
	return CodeBadRequest, a.checkTerms(longest)
}

// Check returns what is wrong with an acquire-all, or "".
func (a *AcquireAll) Check(longest int64) (Code, string) {
	switch n := len(a.Names); {
	case n == 0:
		return CodeBadRequest, "names is empty"
	case n > MaxNames:
		return CodeBadRequest, fmt.Sprintf("names lists %d locks, at most %d are allowed", n, MaxNames)
	}
	seen := make(map[string]bool, len(a.Names))
	for _, name := range a.Names {
		if err := subjects.CheckName(name); err != nil {
			return CodeBadName, "the name " + err.Error()
		}
		if seen[name] {
			return CodeBadRequest, fmt.Sprintf("names lists %+q twice", name)
		}
		seen[name] = true
	}
	return CodeBadRequest, a.checkTerms(longest)
}

// checkTerms returns what is wrong with what both have in common, or "".
func (a *Acquire) checkTerms(longest int64) string {
	switch {
	case len(a.Holding) > MaxHolding:
		return fmt.Sprintf("holding lists %d fences, at most %d are allowed", len(a.Holding), MaxHolding)
	case a.Wait != NoWaitLimit && CheckWait(a.Wait, longest) != "":
		return CheckWait(a.Wait, longest)
	case a.Delay < 0 || a.Delay > MaxDelay:
		return fmt.Sprintf("delay %v is out of range: 0s (none) to %v", time.Duration(a.Delay), time.Duration(MaxDelay))
	case a.MaxHold != 0 && (a.MaxHold < MinMaxHold || a.MaxHold > longest):
		return fmt.Sprintf("max_hold %v is out of range: %v to %v, or 0s for none", time.Duration(a.MaxHold), time.Duration(MinMaxHold), time.Duration(longest))
	}
	return CheckMetadata(a.Metadata)
}

// HolderInfo is one hold as others see it. Since and Deadline are cluster times.
type HolderInfo struct {
	Session  uint64
	Owner    string
	Fence    uint64
	Mode     Mode
	Count    uint64 // permits of a semaphore, entries of a lock
	Since    int64
	Deadline int64 // of its session, or of the delay
	Delayed  bool
	Until    int64 // end of its max-hold; 0: none
	Metadata map[string]string
	Value    []byte // of an election
}

// holderInfo shows a hold. A delayed one may outlive its session; then its owner's name is gone with it.
func (s *state) holderInfo(h *locks.Hold) HolderInfo {
	info := HolderInfo{Session: h.Session, Fence: h.Fence, Mode: h.Mode, Count: h.Permits, Since: h.Since, Deadline: h.DelayedUntil,
		Delayed: !h.Live(), Until: h.Until, Metadata: h.Metadata, Value: h.Value}
	if h.Mode != Semaphore {
		info.Count = h.Entries
	}
	if owner, ok := s.sessions.Get(h.Session); ok {
		info.Owner = owner.owner
		if h.Live() {
			info.Deadline = owner.deadline
		}
	}
	return info
}
