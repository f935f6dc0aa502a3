package machine

// Totals counts the objects in a namespace.
type Totals struct {
	Locks    uint64 // held, delayed or with waiters
	Holds    uint64 // including delayed holds
	Waiters  uint64 // positions in lock queues; an acquire-all has one per lock
	Sessions uint64
}

// Totals returns a namespace's totals without a scan. The view must come from Live.
func (v *View) Totals(ns string) Totals {
	sp, ok := v.m.spaces[ns]
	if !ok {
		return Totals{}
	}
	locks, waiters := v.s.locks.Count(ns+"\x00", ns+"\x01")
	return Totals{Locks: uint64(locks), Holds: uint64(sp.holds), Waiters: uint64(waiters), Sessions: uint64(sp.sessions)}
}

// Namespaces returns, in order, the first limit namespaces that store anything and sort after the
// given one. The view must come from Live.
func (v *View) Namespaces(after string, limit int) (names []string) {
	from := after + "\x00"
	v.m.spaceNames.Ascend(from, func(ns string) bool {
		names = append(names, ns)
		return len(names) < limit
	})
	return names
}
