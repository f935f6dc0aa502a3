package machine

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// Sessions returns the sessions of a namespace whose owner has the prefix and whose ID is above
// afterID, ordered by ID. It returns at most limit sessions, or all if limit ≤ 0. It scans the
// sessions of all namespaces.
func (v *View) Sessions(ns, ownerPrefix string, afterID uint64, limit int) []SessionInfo {
	return v.SearchSessions(ns, ownerPrefix, nil, afterID, limit)
}

// SearchSessions is like Sessions, but also searches the owners. The session quota bounds the work.
func (v *View) SearchSessions(ns, ownerPrefix string, search *Search, afterID uint64, limit int) []SessionInfo {
	var found []SessionInfo
	if afterID == math.MaxUint64 {
		return nil
	}
	v.s.sessions.Ascend(afterID+1, func(_ uint64, s *session) bool {
		if s.namespace == ns && strings.HasPrefix(s.owner, ownerPrefix) && search.Matches(s.owner) {
			found = append(found, s.info())
		}
		return limit <= 0 || len(found) < limit
	})
	return found
}

func (s *session) info() SessionInfo {
	return SessionInfo{ID: s.id, Owner: s.owner, TTL: s.ttl, Deadline: s.deadline, Generation: s.generation,
		Holds: uint64(s.holds), Waits: uint64(s.waits), Metadata: s.metadata}
}

// Session returns a live session of a namespace, and reports whether it exists.
func (v *View) Session(ns string, id uint64) (SessionInfo, bool) {
	s, ok := v.s.sessions.Get(id)
	if !ok || s.namespace != ns {
		return SessionInfo{}, false
	}
	return s.info(), true
}

// SessionLock is a hold or queue position of a session.
type SessionLock struct {
	Name  string
	Mode  Mode
	Fence uint64 // 0 while the session waits
	Since int64
	Place string // sort key, unique within the session
}

// SessionLocks returns the first limit locks of a session whose Place follows after: first the
// locks that it waits for, then those that it holds, each by name. Barriers and latches are
// omitted. MaxTicketsPerSession bounds the work.
func (v *View) SessionLocks(id uint64, after string, limit int) []SessionLock {
	var found []SessionLock
	v.s.tickets.Ascend(&ticket{session: id}, func(t *ticket) bool {
		if t.session != id || t.ended() || t.isBarrierOrLatch() {
			return t.session == id
		}
		for i := range t.places() {
			if l := v.s.sessionLock(t, i); l.Place > after {
				found = append(found, l)
			}
		}
		return true
	})
	slices.SortFunc(found, func(a, b SessionLock) int { return strings.Compare(a.Place, b.Place) })
	return found[:min(len(found), limit)]
}

// sessionLock describes the i-th lock of a live ticket.
func (s *state) sessionLock(t *ticket, i int) SessionLock {
	key, fence := t.place(i)
	l, group := SessionLock{Name: keyName(key), Mode: t.mode}, "0"
	if t.holds() {
		h, _ := s.locks.Hold(key, fence)
		l.Fence = fence
		l.Since = h.Since
		group = "1"
	} else if w, ok := s.locks.Waiter(key, t.arrival); ok {
		l.Since = w.Since
	}
	l.Place = group + l.Name + string(binary.BigEndian.AppendUint64([]byte{0}, t.seq))
	return l
}
