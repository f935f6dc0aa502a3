package worker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

var errMembershipLost = errors.New("worker lost its membership")

// membership is the state that ends with a worker's sessions. A worker that rejoins starts a new one.
type membership struct {
	*Worker
	requests map[ID]request
	sessions []ID // in order of opening

	memberSession, slotSession   ID // equal unless the worker lingers
	memberLock, slotLock, signal ID // 0 unless held
	slotRequest                  ID // the queued request for a predecessor's slot
	slot                         int
	memberNumber, memberFence    uint64 // the cluster's numbers of memberSession and memberLock

	listTime time.Duration // how long the last list took, if the leader may have had a backlog

	search  search
	watch   *watch // nil unless the worker follows the slots
	tasks   tasks
	record  record
	health  health
	witness witness

	leaving        bool
	clean          bool // the end of the membership is not a crash
	lingering      bool
	closing        bool
	rejoinDelay    time.Duration
	rejoinSeverity Severity
	outageUntil    time.Duration // shortly after the last report or release that timed out
}

// request is a request in flight.
type request struct {
	done       func(Result)
	cancelable bool
}

func (w *Worker) startMembership(delay time.Duration) {
	m := &membership{Worker: w, requests: map[ID]request{}, tasks: newTasks(w.cfg.Count), rejoinDelay: retrySpacing}
	m.record.phase = Waiting
	w.current = m
	m.after(delay, m.join)
}

// after calls f after d, unless the worker is leaving by then.
func (m *membership) after(d time.Duration, f func()) {
	m.setTimer(d, func() {
		if !m.leaving {
			f()
		}
	})
}

// expect returns the ID for a request whose result goes to done.
func (m *membership) expect(done func(Result)) ID {
	m.lastID++
	m.requests[m.lastID] = request{done: done}
	return m.lastID
}

// expectCancelable is like expect, for a request that a leaving worker cancels.
func (m *membership) expectCancelable(done func(Result)) ID {
	id := m.expect(done)
	m.requests[id] = request{done: done, cancelable: true}
	return id
}

func (m *membership) cancel(id ID) {
	if r := m.requests[id]; r.cancelable {
		m.requests[id] = request{done: r.done}
		m.emit(Cancel{id})
	}
}

func (m *membership) handleResult(r Result) {
	if pending, ok := m.requests[r.ID]; ok {
		delete(m.requests, r.ID)
		pending.done(r)
	}
}

// proceed reports whether the membership continues after a request that had to succeed.
func (m *membership) proceed(r Result) bool {
	switch {
	case m.leaving || r.Code == OK:
	case r.Code == Transient || r.Code == Expired:
		m.leave(r.Err)
	case m.waitsForQuota(r):
		m.rejoinAfterRejection(r.Err, quotaRetry)
	default:
		m.exit(r.Err)
	}
	return !m.leaving
}

// waitsForQuota reports whether the worker retries after r. Another client can fill the namespace at
// any time, so a quota ends only a starting worker.
func (m *membership) waitsForQuota(r Result) bool { return r.Code == Quota && m.wasActive }

func (m *membership) open(ttl time.Duration, next func(session ID)) {
	id := m.expectCancelable(func(r Result) {
		if r.Code == OK {
			m.sessions = append(m.sessions, r.ID)
			m.memberNumber = cmp.Or(m.memberNumber, r.Session) // the member's session is the first
		}
		switch {
		case r.Code == Transient:
			m.after(retrySpacing, func() { m.open(ttl, next) })
		case m.waitsForQuota(r): // the shards of the other sessions keep running
			m.log(Blocked, "failed to open a session for a shard worker; retrying", "error", r.Err)
			m.after(quotaRetry, func() { m.open(ttl, next) })
		case m.proceed(r):
			next(r.ID)
		}
	})
	m.emit(Open{ID: id, TTL: ttl})
}

func (m *membership) list(prefix string, next func([]Holder)) {
	began := m.now
	id := m.expectCancelable(func(r Result) {
		if r.Code == Transient {
			m.after(retrySpacing, func() { m.list(prefix, next) })
		} else if m.proceed(r) {
			m.listTime = m.now - began
			if r.Prompt {
				m.listTime = 0
			}
			next(slices.Clone(r.Holders))
		}
	})
	// Only a joining worker examines deadlines.
	m.emit(List{ID: id, Prefix: prefix, Poll: m.signal != 0 || m.watch != nil})
}

func (m *membership) acquire(a Acquire, done func(Result)) ID {
	a.ID = m.expectCancelable(done)
	m.emit(a)
	return a.ID
}

// release releases and clears *lock, if the lock is held.
func (m *membership) release(lock *ID, done func(Result)) {
	if *lock == 0 {
		done(Result{})
		return
	}
	id := m.expect(func(r Result) {
		m.noteOutage(r)
		done(r)
	})
	m.emit(Release{ID: id, Lock: *lock})
	*lock = 0
}

func (m *membership) noteOutage(r Result) {
	if r.Code == Transient {
		m.outageUntil = m.now + time.Second
	}
}

func (m *membership) handleLoss(l Lost) {
	switch {
	case slices.Contains(m.sessions, l.ID):
		m.handleSessionLoss(l.ID)
		m.leave(l.Err)
	case l.ID == m.memberLock || l.ID == m.slotLock || l.ID == m.signal:
		m.leave(fmt.Errorf("%w: %w", errMembershipLost, l.Err))
	default:
		m.handleShardLoss(l)
	}
}

func (m *membership) shutDown(cause error) {
	_, faulty := errors.AsType[shard.Fault](cause)
	if !m.leaving && !faulty {
		m.lingering = m.cfg.Linger > 0 && m.record.phase == Active
	}
	m.exit(cause)
	m.clean = !faulty
}

// rejoinAfterRejection handles a rejection that would end a starting worker.
func (m *membership) rejoinAfterRejection(cause error, delay time.Duration) {
	m.clean = true
	m.rejoinSeverity = Blocked
	m.rejoinDelay = delay
	m.leave(cause)
}

// exit leaves the group permanently.
func (m *membership) exit(cause error) {
	if m.exitCause == nil {
		m.exitCause = cause
	}
	m.clean = true
	m.leave(cause)
}

// leave ends the membership. The slot goes first, so that the next owners queue while the calls
// return. The Member lock goes last, because that lock keeps workers with another count out.
func (m *membership) leave(cause error) {
	if m.leaving {
		return
	}
	m.leaving = true
	m.watch = nil
	if m.exitCause == nil {
		m.log(m.rejoinSeverity, "shard worker interrupted; rejoining", "error", cause)
	}
	if m.lingering {
		delete(m.requests, m.slotRequest) // stays queued, so that the slot passes on without a gap
	} else {
		m.releaseSlot(func() {})
	}
	m.stopAll(cause)
	for _, id := range slices.Sorted(maps.Keys(m.requests)) {
		m.cancel(id)
	}
	m.setPhase(Leaving)
}

// closeIfDrained removes the entry and closes the sessions, once a leaving worker is idle.
func (m *membership) closeIfDrained() {
	if !m.leaving || m.closing || len(m.requests) > 0 || m.tasks.busy > 0 {
		return
	}
	m.closing = true
	// During an outage, the report would only delay the exit by another timeout.
	if !m.clean || !m.record.mayExist || m.now < m.outageUntil {
		m.closeSessions()
		return
	}
	id := m.expect(func(r Result) {
		if r.Code != OK && r.Code != Expired {
			m.warn("failed to report the exit of a shard worker; the exit may count as a crash", "error", r.Err)
		}
		m.closeSessions()
	})
	m.emit(Report{ID: id, Session: m.memberSession, Status: Status{Phase: Exited}})
}

// closeSessions closes the sessions in reverse order, and then exits or rejoins.
func (m *membership) closeSessions() {
	if len(m.sessions) == 0 {
		m.finish()
		return
	}
	last := len(m.sessions) - 1
	id := m.expect(func(r Result) {
		// A new leader extends every session, so an abandoned one would block its shards for a TTL.
		if r.Code == Transient && m.exitCause == nil {
			m.setTimer(retrySpacing, m.closeSessions)
			return
		}
		if r.Code != OK && r.Code != Expired {
			m.warn("failed to close the session of a shard worker", "error", r.Err)
		}
		m.sessions = m.sessions[:last]
		m.closeSessions()
	})
	if session := m.sessions[last]; m.lingering && session == m.slotSession {
		m.emit(Detach{ID: id, Session: session})
	} else {
		m.emit(Close{ID: id, Session: session})
	}
}

func (m *membership) finish() {
	m.timers = nil
	if m.exitCause == nil {
		m.startMembership(m.rejoinDelay)
		return
	}
	m.exited = true
	m.emit(Exit{m.exitCause})
}
