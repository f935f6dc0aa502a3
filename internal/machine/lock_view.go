package machine

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/locks"
)

// LockOrder is the sort order of a lock listing. Ties are broken by name.
type LockOrder uint8

// Lock sort orders.
const (
	// ByName sorts by name.
	ByName LockOrder = iota
	// ByWaiting sorts the locks with the most waiters first.
	ByWaiting
	// ByAge sorts the locks held the longest first.
	ByAge
)

// LockPlace is a lock's position in a sorted listing.
type LockPlace struct {
	Rank uint64 // sorted ascending; always 0 for ByName
	Name string
}

// LockQuery selects the locks in a namespace that are held, delayed or have waiters.
type LockQuery struct {
	Namespace, Prefix string
	Elections         bool // select only locks whose holder has a value
	Order             LockOrder
	After             LockPlace  // the zero value starts at the beginning
	Limit             int        // no limit if ≤ 0
	Search            *Search    // selects by name; may be nil
	Window            NameWindow // the zero value selects all names

	Omit func(name string) bool // may be nil
}

// NameWindow is a range of names. A search examines a bounded number of locks, so in an order other
// than ByName it sorts one window at a time.
type NameWindow struct {
	After string
	Last  string // "" for no upper bound
}

// rankOf returns the lock's LockPlace.Rank.
func rankOf(o LockOrder, table *locks.Table, l locks.Summary) uint64 {
	switch o {
	case ByWaiting:
		return math.MaxUint64 - uint64(l.Waiters)
	case ByAge:
		oldest := int64(math.MaxInt64) // locks without holders sort last
		table.HoldsOf(l, func(h *locks.Hold) bool {
			oldest = min(oldest, h.Since)
			return true
		})
		return uint64(oldest)
	}
	return 0
}

// ranked is the key of a lock with its rank.
type ranked struct {
	rank uint64
	key  string
}

func (r ranked) compare(o ranked) int {
	return cmp.Or(cmp.Compare(r.rank, o.rank), strings.Compare(r.key, o.key))
}

// Locks returns the first locks that match q, in the requested order. ByName stops scanning at the
// limit, and ByWaiting also scans the locks that have waiters. ByAge scans all locks with the
// prefix. At most twice the limit is buffered.
func (v *View) Locks(q LockQuery) []LockInfo {
	found, _ := v.SearchLocks(q)
	return found
}

// SearchLocks is like Locks. If the window ends or the search is exhausted while more locks remain,
// last is the name at which the scan ended.
func (v *View) SearchLocks(q LockQuery) (found []LockInfo, last string) {
	s := lockScan{
		LockQuery: q,
		table:     v.s.locks,
		begin:     keyOf(q.Namespace, q.Prefix),
		after:     ranked{q.After.Rank, keyOf(q.Namespace, q.After.Name)},
	}
	switch {
	case q.Order == ByName:
		last = s.scan(v.s.locks.Summaries, max(q.After.Name, q.Window.After), true)
	case q.Order == ByWaiting && q.Search == nil:
		s.byWaiting()
	default:
		last = s.scan(v.s.locks.Summaries, q.Window.After, false)
	}
	s.trim()
	found = make([]LockInfo, len(s.best))
	for i, r := range s.best {
		l, _ := v.s.locks.Summary(r.key)
		found[i] = v.s.lockInfo(l)
		found[i].Rank = r.rank
	}
	return found, last
}

// lockScan collects the results of a LockQuery.
type lockScan struct {
	LockQuery
	table  *locks.Table
	begin  string // the key of the prefix
	after  ranked
	best   []ranked
	cutoff ranked // cutoff for new candidates; set once Limit locks have been found
}

// scan considers the locks whose names follow after. If they arrive in the requested order, sorted
// stops the scan at the limit. The result is as for SearchLocks.
func (s *lockScan) scan(ascend func(string, func(locks.Summary) bool), after string, sorted bool) (last string) {
	examined := ""
	ascend(max(s.begin, keyOf(s.Namespace, after)+"\x00"), func(l locks.Summary) bool {
		if !strings.HasPrefix(l.Key, s.begin) {
			return false
		}
		name := l.Key[len(s.Namespace)+1:]
		switch {
		case s.Window.Last != "" && name > s.Window.Last:
			last = s.Window.Last
			return false
		case s.Search.Exhausted():
			last = examined
			return false
		}
		examined = name
		if s.Search.Matches(name) {
			s.consider(l)
		}
		return !sorted || !s.full()
	})
	return last
}

// byWaiting sorts only the locks that have waiters. All others follow in the order of their names.
func (s *lockScan) byWaiting() {
	after := ""
	if s.After.Rank == math.MaxUint64 { // the previous page ended with a lock without waiters
		after = s.After.Name
	} else {
		s.scan(s.contended, "", false)
	}
	if s.full() {
		return
	}
	s.scan(func(from string, f func(locks.Summary) bool) {
		s.table.Summaries(from, func(l locks.Summary) bool {
			return l.Waiters > 0 && strings.HasPrefix(l.Key, s.begin) || f(l)
		})
	}, after, true)
}

func (s *lockScan) contended(from string, f func(locks.Summary) bool) {
	s.table.Contended(from, func(l *locks.Lock) bool {
		summary, _ := s.table.Summary(l.Key)
		return f(summary)
	})
}

func (s *lockScan) consider(l locks.Summary) {
	if s.Elections && (l.Holds == 0 || len(l.First.Value) == 0) {
		return
	}
	if s.Omit != nil && s.Omit(l.Key[len(s.Namespace)+1:]) {
		return
	}
	next := ranked{rankOf(s.Order, s.table, l), l.Key}
	if next.compare(s.after) <= 0 || s.cutoff.key != "" && next.compare(s.cutoff) > 0 {
		return
	}
	s.best = append(s.best, next)
	if len(s.best) == 2*s.Limit {
		s.trim()
		s.cutoff = s.best[s.Limit-1]
	}
}

func (s *lockScan) full() bool { return s.Limit > 0 && len(s.best) >= s.Limit }

// trim sorts the candidates and drops those beyond the limit.
func (s *lockScan) trim() {
	slices.SortFunc(s.best, ranked.compare)
	if s.full() {
		s.best = s.best[:s.Limit]
	}
}

// HolderInfo is the public view of a holder. Since and Deadline are in cluster time.
type HolderInfo struct {
	Session  uint64
	Owner    string
	Fence    uint64
	Mode     Mode
	Count    uint64 // semaphore permits, or the entry count of a lock
	Since    int64
	Deadline int64 // when the session or the lock-delay expires
	Delayed  bool
	Until    int64 // when the max-hold elapses; 0 if unlimited
	Metadata map[string]string
	Value    []byte // election value
}

// holderInfo describes a holder. A delayed hold may outlive its session, in which case the owner is
// empty.
func (s *state) holderInfo(h *locks.Hold) HolderInfo {
	info := HolderInfo{
		Session:  h.Session,
		Fence:    h.Fence,
		Mode:     h.Mode,
		Count:    h.Permits,
		Since:    h.Since,
		Deadline: h.DelayedUntil,
		Delayed:  !h.Live(),
		Until:    h.Until,
		Metadata: h.Metadata,
		Value:    h.Value,
	}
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
