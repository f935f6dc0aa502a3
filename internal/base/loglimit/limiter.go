package loglimit

import (
	"cmp"
	"hash/maphash"
	"maps"
	"time"
)

const (
	defaultKeys = 64
	// maxWaiting limits the logged keys that wait while other keys take their turn.
	maxWaiting = 16384
)

var seed = maphash.MakeSeed()

// Limiter allows Lines lines per key, and Keys different keys, in each Window. If more keys recur,
// they take turns, so that the keys that come first in every window do not hide the others.
//
// A Limiter stores only a hash of each key, because remote clients may control a key's length.
type Limiter struct {
	Window time.Duration
	Lines  int // 0 means 1
	Keys   int // 0 means 64

	logged     map[uint64]keyWindow
	since      time.Time // start of the window in which keys are counted
	keys       int       // keys admitted since then
	overflowed bool      // a key was rejected since then, because keys had reached the limit
	takeTurns  bool      // the previous window overflowed
	suppressed int
}

// keyWindow begins with a line of its key.
type keyWindow struct {
	since time.Time
	lines int
}

// Allow reports whether to log a line. All parts of key together identify the kind of line.
func (l *Limiter) Allow(now time.Time, key ...string) bool {
	if l.logged == nil || l.hasEnded(l.since, now) {
		l.startWindow(now)
	}
	id := hash(key)
	w, known := l.logged[id]
	if !known || l.hasEnded(w.since, now) {
		if known && l.takeTurns || !l.admitKey() {
			l.suppressed++
			return false
		}
		w = keyWindow{since: now}
	}
	if w.lines >= cmp.Or(l.Lines, 1) {
		l.suppressed++
		return false
	}
	w.lines++
	l.logged[id] = w
	return true
}

// AppendSuppressed appends to a logger's arguments the number of lines, of any key, that were
// suppressed since the previous call. It appends nothing if there were none.
func (l *Limiter) AppendSuppressed(args ...any) []any {
	if l.suppressed > 0 {
		args = append(args, "suppressed_before", l.suppressed)
	}
	l.suppressed = 0
	return args
}

// Reset forgets all lines, so that a fault that returns after a recovery is logged at once.
func (l *Limiter) Reset() { *l = Limiter{Window: l.Window, Lines: l.Lines, Keys: l.Keys} }

func (l *Limiter) hasEnded(since, now time.Time) bool { return now.Sub(since) >= l.Window }

func (l *Limiter) startWindow(now time.Time) {
	if l.logged == nil {
		l.logged = make(map[uint64]keyWindow)
	}
	l.takeTurns = l.overflowed && len(l.logged) < maxWaiting
	if !l.takeTurns {
		maps.DeleteFunc(l.logged, func(_ uint64, w keyWindow) bool { return l.hasEnded(w.since, now) })
	}
	l.since = now
	l.keys = 0
	l.overflowed = false
}

func (l *Limiter) admitKey() bool {
	if l.keys >= cmp.Or(l.Keys, defaultKeys) {
		l.overflowed = true
		return false
	}
	l.keys++
	return true
}

func hash(key []string) (sum uint64) {
	for _, part := range key {
		sum = maphash.Comparable(seed, [2]uint64{sum, maphash.String(seed, part)})
	}
	return sum
}
