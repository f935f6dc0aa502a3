package locks

// Summary describes a lock without the list of its holds, which takes O(n) time to build.
type Summary struct {
	Key     string
	Limit   uint64 // semaphore limit; 0 for a plain lock
	InUse   uint64 // permits in use, including delayed holds
	Waiters int    // queue length

	First        *Hold // the hold with the lowest fencing token; nil without holds
	Holds        int   // including delayed holds
	Delayed      int   // holds in a lock-delay
	DelayedUntil int64 // end of the last lock-delay; 0 if no hold is delayed
}

// Summary is like Get, but runs in O(log n) time for any number of holds.
func (t *Table) Summary(key string) (Summary, bool) {
	l, ok := t.locks.Get(key)
	if !ok {
		return Summary{}, false
	}
	return t.summarize(l), true
}

// Summaries is like Scan, but takes O(log n) time for a lock with any number of holds. Summary.First
// is valid only until f returns.
func (t *Table) Summaries(from string, f func(Summary) bool) {
	t.locks.Ascend(from, new(singleHoldLock), func(l *Lock) bool { return f(t.summarize(l)) })
}

// HoldsOf calls f for each hold of a lock, ordered by fencing token, until f returns false. The
// summary must be from the table's current state.
func (t *Table) HoldsOf(s Summary, f func(*Hold) bool) {
	if s.Holds > 0 && f(s.First) && s.Holds > 1 {
		t.later.ascend(s.Key, f)
	}
}

func (t *Table) summarize(l *Lock) Summary {
	s := Summary{Key: l.Key, Limit: l.Limit, InUse: l.InUse, Waiters: l.Waiters}
	if len(l.Holds) == 0 {
		return s
	}
	later := t.later.count(l)
	s.First = l.Holds[0]
	s.Holds = 1 + later.all
	s.Delayed = later.delayed
	s.DelayedUntil = s.First.DelayedUntil
	if !s.First.Live() {
		s.Delayed++
	}
	if later.delayed > 0 {
		s.DelayedUntil = max(s.DelayedUntil, t.later.delayedUntil(l.Key))
	}
	return s
}
