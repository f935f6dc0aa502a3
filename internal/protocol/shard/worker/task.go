package worker

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

const (
	// ShardsPerSession keeps a session's locks within one renewal response and its quota.
	ShardsPerSession = 1000

	firstBackoff   = 100 * time.Millisecond
	longestBackoff = 10 * time.Second

	// restartDelay lets the next request reach the queue before a successful call's lock is released.
	restartDelay = 100 * time.Millisecond

	// abandonAfter is how long a call may block its shard after a force-release.
	abandonAfter = 5 * time.Second
)

var (
	errShardMoved  = errors.New("shard is assigned to another worker")
	errEarlyReturn = errors.New("function returned before its context was done")
)

// tasks holds the shards of a membership.
type tasks struct {
	byShard  []*task // nil if the shard was never assigned
	byLock   map[ID]*task
	ready    []*task // wait for room under the cap or in a session
	sessions []*taskSession
	opening  bool // an Open for more shards is in flight

	seats    []shard.Seat // the basis of the assignment
	uncapped bool         // an older worker prevents the cap
	assigned int
	failing  int
	busy     int // shards that are requested, held or being released

	handoverEnd time.Duration // until then, the worker reports a failing shard that has moved away
}

type taskSession struct {
	id   ID
	busy int
	lost bool
}

type taskState uint8

const (
	idle taskState = iota
	ready
	acquiring
	running
	stopping
	releasing
)

// task acquires one shard and runs its calls, for as long as the shard is assigned to the worker.
type task struct {
	shard    int
	assigned bool
	state    taskState
	session  *taskSession
	previous *taskSession // still holds the lock of the last call
	lock     ID
	canceled bool  // the worker canceled the request for the lock
	lost     error // why the lock was lost
	waiter   ID    // the witness's request for the lock
	began    time.Duration

	// Since the assignment.
	retries   int
	retryAt   time.Duration
	hasFailed bool

	*history
	proofPending bool // the timer of awaitProof is set
}

func newTasks(count int) tasks { return tasks{byShard: make([]*task, count), byLock: map[ID]*task{}} }

func (ts *tasks) broken() bool { return 2*ts.failing > ts.assigned }

// assign starts and stops tasks to match the occupied slots.
func (m *membership) assign(seats []shard.Seat) {
	ts := &m.tasks
	if slices.Equal(seats, ts.seats) {
		return
	}
	ts.seats = seats
	uncapped := m.cfg.Cap > 0 && !shard.RulesApply(seats)
	if uncapped && !ts.uncapped {
		m.warn("the shard cap does not apply until all workers of the group are upgraded", "cap", m.cfg.Cap)
	}
	ts.uncapped = uncapped
	for number, slot := range shard.Place(m.cfg.Group, m.cfg.Count, seats) {
		t := ts.byShard[number]
		if slot != m.slot {
			m.unassign(t, errShardMoved)
			continue
		}
		if t == nil {
			t = &task{shard: number, history: &m.histories[number]}
			ts.byShard[number] = t
		}
		if !t.assigned {
			t.assigned = true
			ts.assigned++
			m.resumeHistory(t)
			m.enqueue(t)
		}
	}
	m.acquireReady()
	m.handleFailureChange()
}

func (m *membership) stopAll(cause error) {
	m.tasks.seats = nil
	for _, t := range m.tasks.byShard {
		m.unassign(t, cause)
	}
}

func (m *membership) unassign(t *task, cause error) {
	if t == nil || !t.assigned {
		return
	}
	t.assigned = false
	m.tasks.assigned--
	m.suspendHistory(t)
	t.retries = 0
	t.retryAt = 0
	t.hasFailed = false
	switch t.state {
	case acquiring:
		t.canceled = true
		m.cancel(t.lock)
	case running:
		m.stop(t, cause, shard.StuckAfter+m.cfg.Drain)
	}
}

// enqueue makes an assigned task ready, unless the task is busy or backing off.
func (m *membership) enqueue(t *task) {
	if t.assigned && t.state == idle && m.now >= t.retryAt {
		t.state = ready
		m.tasks.ready = append(m.tasks.ready, t)
	}
}

// acquireReady requests the locks of the ready tasks. Draining shards count against the cap.
func (m *membership) acquireReady() {
	ts := &m.tasks
	capped := m.cfg.Cap > 0 && !ts.uncapped
	for ; len(ts.ready) > 0; ts.ready = ts.ready[1:] {
		t := ts.ready[0]
		if !t.assigned {
			t.state = idle
			continue
		}
		if capped && ts.busy >= m.cfg.Cap {
			return
		}
		i := slices.IndexFunc(ts.sessions, func(s *taskSession) bool {
			return s.busy < ShardsPerSession && s != t.previous
		})
		if i < 0 {
			m.addTaskSession()
			return
		}
		m.acquireShard(t, ts.sessions[i])
	}
}

func (m *membership) addTaskSession() {
	if m.tasks.opening {
		return
	}
	m.tasks.opening = true
	m.open(0, func(session ID) {
		m.tasks.opening = false
		m.tasks.sessions = append(m.tasks.sessions, &taskSession{id: session})
		m.acquireReady()
	})
}

func (m *membership) acquireShard(t *task, session *taskSession) {
	t.state = acquiring
	t.canceled = false
	t.lost = nil
	t.session = session
	session.busy++
	m.tasks.busy++
	t.lock = m.acquire(Acquire{Session: session.id, Name: m.cfg.Group.Numbered(shard.Shard, t.shard)}, func(r Result) {
		t.began = m.now
		switch {
		case r.Code != OK:
			m.handleAcquireFailure(t, r)
		case t.assigned:
			m.start(t)
		default:
			m.releaseShard(t)
		}
	})
}

func (m *membership) handleAcquireFailure(t *task, r Result) {
	t.lock = 0
	switch {
	case t.canceled:
	case r.Code == Denied:
		m.exit(r.Err)
	case r.Code == Expired:
		m.leave(r.Err)
	case r.Code == Transient:
		m.backOff(t, r.Err, Routine)
	default:
		m.backOff(t, r.Err, Routine)
		m.countFailure(t, r.Err.Error())
	}
	m.finishAttempt(t)
}

func (m *membership) start(t *task) {
	t.state = running
	m.tasks.byLock[t.lock] = t
	m.emit(Start{Lock: t.lock, Shard: t.shard})
	m.awaitProof(t)
}

// ifStillCalled calls f after d, unless the task's current call has returned by then.
func (m *membership) ifStillCalled(t *task, d time.Duration, f func()) {
	lock := t.lock
	m.setTimer(d, func() {
		if t.lock == lock {
			f()
		}
	})
}

func (m *membership) stop(t *task, cause error, stuckAfter time.Duration) {
	t.state = stopping
	m.emit(Stop{Lock: t.lock, Cause: cause})
	m.ifStillCalled(t, stuckAfter, func() {
		m.log(Faulty, "shard function has not returned since its context was canceled",
			"shard", t.shard, "after", stuckAfter)
		m.exposeStuck(t)
	})
}

func (m *membership) handleShardLoss(l Lost) {
	t := m.tasks.byLock[l.ID]
	if t == nil || t.lost != nil {
		return
	}
	t.lost = l.Err
	m.endExposure(t)
	if t.state == running {
		m.stop(t, l.Err, shard.StuckAfter)
	}
	if l.Forced {
		m.ifStillCalled(t, max(abandonAfter, m.cfg.Grace+time.Second), func() {
			m.log(Faulty, "abandoning the function of a force-released shard", "shard", t.shard)
			m.abandoned[t.lock] = t.shard
			m.releaseShard(t)
		})
	}
}

func (m *membership) handleReturn(r Returned) {
	severity := Faulty
	if r.Panicked {
		severity = Panic
	}
	t := m.tasks.byLock[r.Lock]
	if t == nil {
		if r.Err != nil {
			m.log(severity, "abandoned shard function failed", "shard", m.abandoned[r.Lock], "error", r.Err)
		}
		delete(m.abandoned, r.Lock)
		return
	}
	switch {
	case t.state != running || r.Canceled: // an interrupted call has no outcome
		if r.Err != nil {
			m.log(severity, "shard function failed while stopping", "shard", t.shard, "error", r.Err)
		}
	case r.Err == nil && m.now-t.began >= shard.MinWork:
		t.retries = 0
		m.clearFailures(t)
		m.restart(t)
		return
	default:
		err := cmp.Or(r.Err, errEarlyReturn)
		m.backOff(t, err, severity)
		m.countFailure(t, cmp.Or(r.Reason, err.Error()))
	}
	if t.lost != nil && t.assigned {
		m.backOff(t, t.lost, Routine)
	}
	m.releaseShard(t)
}

// restart acquires the shard again after a success. Another session queues before the release, so
// that the next call has a new token, but the shard is never reported as unowned.
func (m *membership) restart(t *task) {
	lock := t.lock
	session := t.session
	delete(m.tasks.byLock, lock)
	t.lock = 0
	t.previous = session
	m.setTimer(restartDelay, func() {
		if m.closing {
			return
		}
		m.releaseLock(t, &lock, func() {
			if t.previous == session {
				t.previous = nil
			}
			session.busy--
			m.acquireReady()
		})
	})
	m.requeue(t)
}

func (m *membership) releaseShard(t *task) {
	m.endExposure(t)
	t.state = releasing
	delete(m.tasks.byLock, t.lock)
	m.releaseLock(t, &t.lock, func() { m.finishAttempt(t) })
}

func (m *membership) releaseLock(t *task, lock *ID, next func()) {
	m.release(lock, func(r Result) {
		if r.Code != OK && r.Code != Expired {
			m.warn("failed to release shard", "shard", t.shard, "error", r.Err)
		}
		next()
	})
}

func (m *membership) finishAttempt(t *task) {
	t.session.busy--
	m.requeue(t)
}

func (m *membership) requeue(t *task) {
	t.state = idle
	m.tasks.busy--
	m.enqueue(t)
	m.acquireReady()
}

func (m *membership) backOff(t *task, err error, severity Severity) {
	if m.now-t.began > longestBackoff {
		t.retries = 0
	}
	backoff := doubled(firstBackoff, t.retries, longestBackoff)
	t.retries++
	t.retryAt = m.now + backoff
	m.log(severity, "shard stopped; retrying", "shard", t.shard, "backoff", backoff, "error", err)
	m.after(backoff, func() {
		m.enqueue(t)
		m.acquireReady()
	})
}
