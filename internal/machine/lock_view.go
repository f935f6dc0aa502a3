package machine

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/locks"
)

// LockOrder says what comes first in a listing of locks; what is equal in that goes by name.
type LockOrder uint8

// The orders of locks.
const (
	ByName    LockOrder = iota
	ByWaiting           // the most waiters
	ByAge               // held for the longest time
)

// LockPlace is where a lock stands in an order.
type LockPlace struct {
	Rank uint64 // the lowest comes first; 0 in the order of names
	Name string
}

// LockQuery selects locks of a namespace that are not free, or waited for.
type LockQuery struct {
	Namespace, Prefix string
	Elections         bool // only those whose holder has a value
	Order             LockOrder
	After             LockPlace // the zero value: from the first
	Limit             int       // ≤ 0: all
}

// rank is a lock's LockPlace.Rank.
func (o LockOrder) rank(l *locks.Lock) uint64 {
	switch o {
	case ByWaiting:
		return math.MaxUint64 - uint64(l.Waiters)
	case ByAge:
		oldest := int64(math.MaxInt64) // nobody holds it
		for _, h := range l.Holds {
			oldest = min(oldest, h.Since)
		}
		return uint64(oldest)
	}
	return 0
}

// ranked is a lock at its place.
type ranked struct {
	rank uint64
	lock *locks.Lock
}

func (r ranked) compare(o ranked) int {
	return cmp.Or(cmp.Compare(r.rank, o.rank), strings.Compare(r.lock.Key, o.lock.Key))
}

// Locks returns the first locks that a query selects, in its order. By name it looks at no more than those; any other order takes a look
// at all that have the prefix, and keeps twice the limit of them at the most.
func (v *View) Locks(q LockQuery) []LockInfo {
	begin := keyOf(q.Namespace, q.Prefix)
	after := ranked{q.After.Rank, &locks.Lock{Key: keyOf(q.Namespace, q.After.Name)}}
	from := begin
	if q.Order == ByName {
		from = max(begin, after.lock.Key)
	}
	var best []ranked
	worst := ranked{} // of the first ones, once there are enough
	v.s.locks.Locks(from, func(l *locks.Lock) bool {
		if !strings.HasPrefix(l.Key, begin) {
			return false
		}
		if q.Elections && (len(l.Holds) == 0 || len(l.Holds[0].Value) == 0) {
			return true
		}
		next := ranked{q.Order.rank(l), l}
		if next.compare(after) <= 0 || worst.lock != nil && next.compare(worst) > 0 {
			return true
		}
		best = append(best, next)
		if q.Limit > 0 && len(best) == 2*q.Limit {
			slices.SortFunc(best, ranked.compare)
			best = best[:q.Limit]
			worst = best[q.Limit-1]
		}
		return q.Order != ByName || q.Limit <= 0 || len(best) < q.Limit
	})
	slices.SortFunc(best, ranked.compare)
	if q.Limit > 0 {
		best = best[:min(len(best), q.Limit)]
	}
	found := make([]LockInfo, len(best))
	for i, r := range best {
		found[i] = v.s.lockInfo(r.lock)
		found[i].Rank = r.rank
	}
	return found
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
