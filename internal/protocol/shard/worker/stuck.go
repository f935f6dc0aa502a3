package worker

import (
	"slices"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// witness queues for the locks of calls that have not returned since their context ended. A shard is
// stuck while a request waits for its lock, and no other worker waits if the shard is assigned to
// this worker again, or to none. A queued request needs no report, and every release understands it.
type witness struct {
	session ID      // separate, because a session cannot wait for its own lock
	opening ID      // the Open in flight
	pending []*task // wait for the session
}

// exposeStuck queues for the lock of a stuck call. Unlike other requests, these continue while the
// worker is leaving.
func (m *membership) exposeStuck(t *task) {
	w := &m.witness
	switch {
	case t.lost != nil || t.session.lost: // the request would wait for the next owner
	case w.session == 0:
		w.pending = append(w.pending, t)
		m.openWitness()
	default:
		m.queueBehind(t)
	}
}

func (m *membership) openWitness() {
	w := &m.witness
	if w.opening != 0 {
		return
	}
	w.opening = m.expect(func(r Result) {
		pending := w.pending
		*w = witness{}
		if r.Code == OK {
			w.session = r.ID
			m.sessions = append(m.sessions, r.ID)
		}
		for _, t := range pending {
			if r.Code == OK {
				m.exposeStuck(t)
			} else {
				m.retryExposure(t)
			}
		}
	})
	m.emit(Open{ID: w.opening})
}

func (m *membership) queueBehind(t *task) {
	session := m.witness.session
	t.waiter = m.expect(func(r Result) {
		wanted := t.waiter == r.ID
		if wanted {
			t.waiter = 0
		}
		if r.Code == Expired && m.witness.session == session {
			m.witness.session = 0
		}
		if r.Code == OK {
			m.release(&r.ID, func(Result) {})
		} else if wanted {
			m.retryExposure(t)
		}
	})
	m.emit(Acquire{ID: t.waiter, Session: session, Name: m.cfg.Group.Numbered(shard.Shard, t.shard)})
}

func (m *membership) retryExposure(t *task) {
	m.ifStillCalled(t, quotaRetry, func() { m.exposeStuck(t) })
}

// endExposure cancels the requests for a call that has returned, or has lost its lock.
func (m *membership) endExposure(t *task) {
	if t.waiter != 0 {
		m.emit(Cancel{t.waiter})
		t.waiter = 0
	}
	w := &m.witness
	if i := slices.Index(w.pending, t); i >= 0 {
		w.pending = slices.Delete(w.pending, i, i+1)
		if len(w.pending) == 0 {
			m.emit(Cancel{w.opening})
		}
	}
}

// handleSessionLoss ends the exposure of a lost session's calls, whose locks may have new owners.
func (m *membership) handleSessionLoss(session ID) {
	for _, s := range m.tasks.sessions {
		s.lost = s.lost || s.id == session
	}
	for _, t := range m.tasks.byShard {
		if t != nil && t.state == stopping && t.session.lost {
			m.endExposure(t)
		}
	}
}
