package worker

import "time"

const (
	// settleTime is how long the slots must be unchanged before shards move, which they do after
	// longestSettle in any case. Workers that start or stop together then cause one reassignment.
	settleTime    = 100 * time.Millisecond
	longestSettle = 400 * time.Millisecond

	// Each change costs a signal and a read for every worker. Above crowdCost, a group of more than
	// smallGroup workers therefore waits longer for the changes to end, and mutes the signals meanwhile.
	smallGroup = 100
	crowdCost  = smallGroup * smallGroup
	muteTime   = 500 * time.Millisecond
	// crowdPatience is the longest wait of such a group, in multiples of its quiet time.
	crowdPatience = 4

	// The leader rejects reads that have waited for slowList. A worker of such a group then pauses, so
	// that the reads of the slot holders do not starve those of the joining workers.
	slowList     = 5 * time.Second
	backlogPause = 10 * time.Second

	// A worker also lists the slots without a signal, and sooner while its subscription is new.
	firstResync    = time.Second
	resyncInterval = 3 * time.Second
)

// watch is a loop that lets changes settle, lists the slots, and waits for a signal.
type watch struct {
	handle   func(slots []Holder)
	signaled bool
	idle     bool
	size     int // estimates the number of workers
	changes  int // counts signals, and halves with each list
	reads    int // invalidates the timers of earlier waits
	interval time.Duration
}

func (w *watch) crowded() bool { return w.size > smallGroup && w.changes*w.size > crowdCost }

// quietTime returns how long to wait before a list while a crowd of the given size is changing.
func quietTime(workers int) time.Duration {
	return max(settleTime, time.Duration(workers)*time.Millisecond)
}

// follow calls handle after each change of the slots, until m.watch is replaced.
//
// Only the founders of a group wait for a crowd before their first list. In a running group, the
// other workers may hand over the worker's shards at any time.
func (m *membership) follow(handle func([]Holder)) {
	m.watch = &watch{handle: handle, interval: firstResync, size: m.search.founders, changes: m.search.founders}
	m.search = search{} // outdated by the time that the worker next needs a slot
	m.mute(false)
	m.yieldToBacklog(m.watch, m.settle)
}

// yieldToBacklog pauses the watch after a slow list, and otherwise calls next.
func (m *membership) yieldToBacklog(w *watch, next func(*watch)) {
	if w.size > smallGroup && m.listTime > slowList {
		m.pause(w, backlogPause, func() { m.settle(w) })
	} else {
		next(w)
	}
}

// pause mutes the signals for d. next must lead to a list.
func (m *membership) pause(w *watch, d time.Duration, next func()) {
	m.mute(true)
	m.after(d, func() {
		if m.watch == w {
			m.mute(false)
			next()
		}
	})
}

func (m *membership) settle(w *watch) {
	w.idle = false
	m.awaitQuiet(w, m.now, m.now)
}

// awaitQuiet lists the slots once the signals have paused, or the worker has waited long enough.
func (m *membership) awaitQuiet(w *watch, began, quietSince time.Duration) {
	w.signaled = false
	m.after(settleTime, func() {
		if w.signaled {
			quietSince = m.now
		}
		quiet, limit := w.settleTimes()
		switch {
		case m.watch != w:
		case m.now-quietSince >= quiet || m.now-began >= limit:
			m.readSlots(w)
		case w.signaled && w.crowded():
			m.pause(w, muteTime, func() { m.awaitQuiet(w, began, m.now) })
		default:
			m.awaitQuiet(w, began, quietSince)
		}
	})
}

func (w *watch) settleTimes() (quiet, limit time.Duration) {
	if !w.crowded() {
		return settleTime, longestSettle
	}
	quiet = quietTime(w.size)
	return quiet, crowdPatience * quiet
}

func (m *membership) readSlots(w *watch) {
	w.signaled = false
	w.changes /= 2
	w.reads++
	m.listSlots(func(slots []Holder) {
		if m.watch == w {
			w.size = max(len(slots), w.size/2)
			w.handle(slots)
		}
		if m.watch == w { // handle may end the watch
			m.yieldToBacklog(w, m.awaitSignal)
		}
	})
}

func (m *membership) awaitSignal(w *watch) {
	if w.signaled {
		m.settle(w)
		return
	}
	w.idle = true
	reads := w.reads
	m.after(w.interval, func() {
		if w.idle && w.reads == reads {
			w.interval = resyncInterval
			w.changes = 0
			m.settle(w)
		}
	})
}

func (m *membership) handleSignal(s Signaled) {
	w := m.watch
	if w == nil {
		m.mute(true)
		return
	}
	w.signaled = true
	w.changes++
	if s.Reconnected {
		w.interval = firstResync
	}
	if w.idle {
		m.settle(w)
	}
}

// mute stops or resumes the signals. A list follows each resumption, and covers the missed signals.
func (w *Worker) mute(muted bool) {
	if w.muted != muted {
		w.muted = muted
		w.emit(Mute{Muted: muted})
	}
}
