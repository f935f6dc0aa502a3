package worker

import (
	"time"

	"github.com/coordd/coordd/internal/shard"
)

const (
	// settleTime is how long the slots must be unchanged before shards move, which they do after
	// longestSettle in any case. Workers that start or stop together then cause one reassignment.
	settleTime    = 100 * time.Millisecond
	longestSettle = 400 * time.Millisecond

	// A crowd takes longer to join or leave, and every worker would follow each intermediate state.
	// Both times therefore grow with the number of changes, to at most 1 s and 8 s.
	quietPerChange = time.Millisecond
	waitPerChange  = 8 * time.Millisecond

	// A worker also lists the slots without a signal, and sooner while its subscription is new.
	firstResync    = time.Second
	resyncInterval = 3 * time.Second
)

// watch is a loop that lets changes settle, lists the slots, and waits for a signal.
type watch struct {
	handle   func(slots []Holder)
	signaled bool
	idle     bool
	signals  int // halves with each list
	crowd    int // members that had no slot when the worker joined; 0 after the first list
	reads    int // invalidates the timers of earlier waits
	interval time.Duration
}

// follow calls handle after each change of the slots, until m.watch is replaced.
func (m *membership) follow(handle func([]Holder)) {
	m.watch = &watch{handle: handle, interval: firstResync, crowd: m.search.crowd}
	m.search = search{} // outdated by the time that the worker next needs a slot
	m.settle(m.watch)
}

// quietTime returns how long to wait before a list while the given number of slots are changing.
func quietTime(changes int) time.Duration {
	return max(settleTime, time.Duration(changes)*quietPerChange)
}

func (m *membership) settle(w *watch) {
	w.idle = false
	m.awaitQuiet(w, 0, 0)
}

// awaitQuiet lists the slots once the signals have paused, or the worker has waited long enough.
func (m *membership) awaitQuiet(w *watch, waited, quiet time.Duration) {
	w.signaled = false
	m.after(settleTime, func() {
		waited += settleTime
		quiet += settleTime
		if w.signaled {
			quiet = 0
		}
		changes := min(max(w.signals, w.crowd), shard.MaxWorkers)
		switch {
		case m.watch != w:
		case quiet < quietTime(changes) && waited < max(longestSettle, time.Duration(changes)*waitPerChange):
			m.awaitQuiet(w, waited, quiet)
		default:
			m.readSlots(w)
		}
	})
}

func (m *membership) readSlots(w *watch) {
	w.signaled = false
	w.signals /= 2
	w.crowd = 0
	w.reads++
	m.listSlots(func(slots []Holder) {
		if m.watch == w {
			w.handle(slots)
			m.awaitSignal(w)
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
			w.signals = 0
			m.settle(w)
		}
	})
}

func (m *membership) handleSignal(s Signaled) {
	w := m.watch
	if w == nil {
		return
	}
	w.signaled = true
	w.signals++
	if s.Reconnected {
		w.interval = firstResync
	}
	if w.idle {
		m.settle(w)
	}
}
