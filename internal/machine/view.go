package machine

import (
	"strings"

	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/locks"
)

// Limits on the waiters and holders listed in a LockInfo. A shared lock can have as many holders as
// there are sessions, and the cost of each acquire must not grow with that number.
const (
	// MaxShownWaiters limits the waiters listed.
	MaxShownWaiters = 1000
	// MaxShownHolders limits the holders listed.
	MaxShownHolders = 100
)

// View provides read-only access to a machine's state.
type View struct {
	s *state
	m *Machine // nil in a copy
}

// Counts holds a machine's statistics. The first ten fields are gauges. The rest are counters since
// the cluster was created, and are equal on all nodes at the same index.
type Counts struct {
	LocksHeld   uint64 // locks that are held, delayed or have waiters
	LockWaiters uint64 // queue positions; an acquire-all has one per lock
	Holds       uint64 // holds of all locks, including delayed ones
	Barriers    uint64 // barriers with waiters
	Latches     uint64
	Sessions    uint64
	Sequences   uint64
	Reserved    uint64 // reserved numbers from gapless sequences
	Pools       uint64 // worker pools
	Marks       uint64

	Grants          uint64
	Releases        uint64 // holds released by their holder, including by closing the session
	Expirations     uint64 // holds ended by session expiry or max-hold
	SessionsExpired uint64
	SessionsOpened  uint64
	Timeouts        uint64 // waits that timed out
	Forced          uint64 // holds that were force-released
	IDsAllocated    uint64
	IDRanges        uint64
	Duplicates      uint64 // duplicate or stale requests
	QuotaRejections uint64
}

// Live returns a view of the live tables. It is valid only on the applier goroutine and only until
// the next Apply.
func (m *Machine) Live() *View { return &m.live }

// View returns an immutable copy of the state in O(1). It may be read from any goroutine,
// concurrently with Apply.
func (m *Machine) View() *View {
	p := &struct {
		view View
		s    state
	}{s: m.state}
	s := &p.s
	s.sessions = m.sessions.Copy()
	s.tickets = m.tickets.Copy()
	s.locks = m.locks.Copy()
	s.barriers = m.barriers.Copy()
	s.latches = m.latches.Copy()
	s.timelines = m.timelines.copied()
	s.seqs = m.seqs.Copy()
	s.pools = m.pools.Copy()
	s.spent = m.spent.Copy()
	s.takes = m.takes.copied()
	s.recent = m.recent.copied()
	s.marks = m.marks.Copy()
	s.marksIn = m.marksIn.Copy()
	s.jobs = m.jobs.copied()
	s.shards = m.shards.copied()
	s.quotas = m.quotas.copied()
	s.markBytes = m.markBytes.Copy()
	m.stamp++ // makes existing session records copy-on-write
	p.view.s = s
	return &p.view
}

// Now returns the cluster time, in nanoseconds since the cluster was created.
func (v *View) Now() int64 { return v.s.now }

// Wall returns the wall clock of the last entry that carried one, in Unix nanoseconds. It may be
// inaccurate.
func (v *View) Wall() int64 { return v.s.wall }

// Index returns the index of the last applied entry.
func (v *View) Index() uint64 { return v.s.index }

// Term returns the term of the last applied entry.
func (v *View) Term() uint64 { return v.s.term }

// Serving reports whether expiry is enabled.
func (v *View) Serving() bool { return v.s.serving }

// EndedUpTo returns the cluster time up to which all deadlines have expired.
func (v *View) EndedUpTo() int64 { return v.s.endedUpTo }

// Fence returns the last fencing token issued.
func (v *View) Fence() uint64 { return v.s.locks.Fence() }

// Domain returns the cluster's ID domain, or 0 if it is not set yet.
func (v *View) Domain() uint16 { return v.s.domain }

// Counts returns the machine's statistics.
func (v *View) Counts() Counts {
	s, t := v.s, &v.s.totals
	reserved, _ := s.seqs.OpenNumbers()
	return Counts{
		LocksHeld: uint64(s.locks.Len()), LockWaiters: uint64(s.locks.Waiting()), Holds: uint64(s.locks.Holds()),
		Barriers: uint64(s.barriers.Len()), Latches: uint64(s.latches.Len()), Sessions: uint64(s.sessions.Len()),
		Sequences: uint64(s.seqs.Len()), Reserved: uint64(reserved), Pools: uint64(s.pools.Len()), Grants: t.grants,
		Releases: t.releases, Expirations: t.expiredHolds,
		SessionsExpired: t.expiredSessions, SessionsOpened: t.sessionsOpened, Timeouts: t.timeouts, Forced: t.forced,
		IDsAllocated: t.idsAllocated, IDRanges: t.idRanges, Duplicates: t.duplicates,
		QuotaRejections: t.quotaRejections, Marks: uint64(s.marks.Len()),
	}
}

// Lock returns a lock. It reports false if the lock is free and has no waiters. For an election,
// the holder is the leader.
func (v *View) Lock(ns, name string) (LockInfo, bool) {
	l, ok := v.s.locks.Summary(keyOf(ns, name))
	if !ok {
		return LockInfo{Namespace: ns, Name: name}, false
	}
	return v.s.lockInfo(l), true
}

// listing returns up to limit items of a namespace whose names have the prefix and sort after the
// given name.
func listing[T, I any](
	ns, prefix, after string, limit int, ascend func(from string, f func(key string, x T) bool),
	show func(key string, x T) I,
) (found []I) {
	begin, skip := keyOf(ns, prefix), keyOf(ns, after)
	ascend(max(begin, skip), func(key string, x T) bool {
		if !strings.HasPrefix(key, begin) {
			return false
		}
		if after == "" || key != skip {
			found = append(found, show(key, x))
		}
		return limit <= 0 || len(found) < limit
	})
	return found
}

// Timeline returns up to Transitions of a lock's latest transitions, oldest first. It returns nil
// if the timeline was evicted.
func (v *View) Timeline(ns, name string) []Transition {
	key := keyOf(ns, name)
	ref, ok := v.s.timelines.all.Get(key)
	if !ok {
		return nil
	}
	return v.s.readTimeline(key, ref, new(timelineBuffer)).transitions()
}

// Sequence returns the named sequence and reports whether it exists.
func (v *View) Sequence(ns, name string) (SeqInfo, bool) {
	key := keyOf(ns, name)
	s, ok := v.s.seqs.Get(key)
	if !ok {
		return SeqInfo{}, false
	}
	return sequenceInfo(key, s), true
}

// Sequences returns the sequences of a namespace whose names have the prefix and sort after the
// given name ("" for the beginning), ordered by name. It returns at most limit sequences, or all if
// limit ≤ 0.
func (v *View) Sequences(ns, prefix, after string, limit int) []SeqInfo {
	return v.SearchSequences(ns, prefix, nil, after, limit)
}

// SearchSequences is like Sequences, but also searches the names. The sequence quota bounds the
// work.
func (v *View) SearchSequences(ns, prefix string, search *Search, after string, limit int) []SeqInfo {
	end := ns + "\x01"
	return listing(ns, prefix, after, limit, func(from string, f func(string, idgen.Sequence) bool) {
		v.s.seqs.Ascend(from, func(key string, s idgen.Sequence) bool {
			return key < end && (!search.Matches(keyName(key)) || f(key, s))
		})
	}, sequenceInfo)
}

// LowestRemainingRatio returns the smallest fraction of numbers, 0 to 1, that remains in any
// non-cycling sequence, or 1 if there is no such sequence. It scans all sequences.
func (v *View) LowestRemainingRatio() float64 {
	lowest := 1.0
	v.s.seqs.Ascend("", func(_ string, s idgen.Sequence) bool {
		if whole, err := idgen.NewSequence(s.Params, s.ID); err == nil && !s.Cycle {
			lowest = min(lowest, float64(s.Remaining())/float64(whole.Remaining()))
		}
		return true
	})
	return lowest
}

func (s *state) lockInfo(l locks.Summary) LockInfo {
	info := LockInfo{
		Namespace: keyNamespace(l.Key),
		Name:      keyName(l.Key),
		Holders:   s.holderInfos(l),
		Waiting:   uint64(l.Waiters),
		Delayed:   l.Holds > 0 && l.Delayed == l.Holds,
		Until:     l.DelayedUntil,
		Limit:     l.Limit,
		InUse:     l.InUse,
		Holds:     uint64(l.Holds),
	}
	if l.Waiters > 0 {
		s.locks.Queue(l.Key, func(w *locks.Waiter) bool {
			info.Queue = append(info.Queue, WaiterInfo{
				Session: w.Session,
				Owner:   s.owner(w.Session),
				Ticket:  w.Ticket,
				Mode:    w.Mode,
				Since:   w.Since,
				Count:   w.Permits,
				Names:   namesOf(w.Keys),
			})
			return len(info.Queue) < MaxShownWaiters
		})
	}
	return info
}

// Holder returns the hold with the given fencing token, even if it is delayed.
func (v *View) Holder(ns, name string, fence uint64) (HolderInfo, bool) {
	h, ok := v.s.locks.Hold(keyOf(ns, name), fence)
	if !ok {
		return HolderInfo{}, false
	}
	return v.s.holderInfo(&h), true
}

func (s *state) holders(key string) []HolderInfo {
	l, ok := s.locks.Summary(key)
	if !ok {
		return nil
	}
	return s.holderInfos(l)
}

func (s *state) holderInfos(l locks.Summary) []HolderInfo {
	infos := make([]HolderInfo, 0, min(l.Holds, MaxShownHolders))
	s.locks.HoldsOf(l, func(h *locks.Hold) bool {
		infos = append(infos, s.holderInfo(h))
		return len(infos) < MaxShownHolders
	})
	return infos
}

func (s *state) owner(session uint64) string {
	if o, ok := s.sessions.Get(session); ok {
		return o.owner
	}
	return ""
}

// LastEvent returns the number of a session's last event. For a session that has ended, or that
// belongs to another namespace, it returns 0 and true.
func (v *View) LastEvent(ns string, id uint64) (seq uint64, ended bool) {
	if s, ok := v.s.sessions.Get(id); ok && s.namespace == ns {
		return s.eventSeq, false
	}
	return 0, id != 0 && id <= v.s.lastSession
}

// HasSession reports whether a session is live.
func (v *View) HasSession(id uint64) bool {
	_, ok := v.s.sessions.Get(id)
	return ok
}
