package policy

import (
	"slices"
	"time"
)

// Bounds limits the size of a log entry and the number of entries in flight.
type Bounds struct {
	Commands        int           // per entry
	Bytes           int           // per entry, estimated
	Entries         int           // entries in flight; keepalives may exceed this limit
	Delay           time.Duration // how long a small entry waits for entries in flight; 0 disables waiting
	KeepaliveWindow time.Duration // keepalives within this window share an entry
}

// Call is a request to be included in an entry.
type Call interface {
	NumCommands() int
	Bytes() int // estimated
}

// Batcher combines queued calls into log entries. The zero value is ready to use.
//
// Every entry costs each member a write and several messages, regardless of its size. A new entry
// is therefore proposed alongside those in flight only if it has at least as many commands as they
// have in total. A few clients then never wait for each other, while many clients share two large
// alternating entries. If a commit takes longer than Delay, as it does between distant members,
// waiting would cost more than it saves, so the next entry is proposed after Delay. The number of
// entries in flight thus grows with the round-trip time, up to Entries. While commits queue up, a
// small entry also waits for more commands, again for at most Delay; see pace.
//
// Keepalives are delayed deliberately so that those of many sessions share an entry, which then
// takes priority; see also Gather. A keepalive that a caller waits for ends the delay; see Expedite.
type Batcher[C Call] struct {
	queue         []C
	waiting       int           // commands in queue
	keepalives    []C           // queued keepalives
	keepaliveSent bool          // whether any keepalives were proposed yet
	lastKeepalive time.Duration // when keepalives were last proposed
	gatherUntil   time.Duration // the beat that the queued keepalives wait for; see Gather
	urgent        bool          // a caller waits for one of the queued keepalives
	// Command count of each entry in flight, oldest first; 0 for keepalive and split entries.
	entries  []int
	inFlight int           // sum of entries
	last     time.Duration // when the last non-keepalive entry was proposed
	pace     pace
	split    []C // calls to propose immediately, one per entry
	closed   bool
}

// idle is the delay returned when nothing is queued.
const idle = time.Hour

// urgentEntries is the number of keepalive entries in flight at which urgent keepalives wait too.
// The slower the commits are, the more keepalives therefore share an entry. With two, a new
// holder's keepalive does not wait for that of a new waiter.
const urgentEntries = 2

// Put queues a call. It reports false after Close.
func (b *Batcher[C]) Put(c C, keepalive bool) bool {
	switch {
	case b.closed:
		return false
	case keepalive:
		b.keepalives = append(b.keepalives, c)
	default:
		if b.queue == nil {
			b.queue = make([]C, 0, 16) // saves growing the slice for a typical entry
		}
		b.queue = append(b.queue, c)
		b.waiting += c.NumCommands()
	}
	return true
}

// Gather makes the queued keepalives wait for a beat that is about to come. Call it after Put with
// the arrival time of a keepalive, and only if HasBeat is true. Earlier keepalives keep their time.
func (b *Batcher[C]) Gather(now time.Duration) {
	if len(b.keepalives) == 1 {
		b.gatherUntil = gatherUntil(now)
	}
}

// Expedite proposes the queued keepalives without waiting for the end of the window, as soon as few
// keepalive entries are in flight.
func (b *Batcher[C]) Expedite() { b.urgent = len(b.keepalives) > 0 }

// mayExpedite reports whether the queued keepalives are ready before the end of the window.
func (b *Batcher[C]) mayExpedite() bool {
	if !b.urgent {
		return false
	}
	inFlight := 0
	for _, commands := range b.entries {
		if commands == 0 {
			inFlight++
		}
	}
	return inFlight < urgentEntries
}

// Next dequeues the calls of the next entry, keepalives first. If none are ready, it returns nil
// and the delay before the next check. The caller must call Finished once for each entry returned.
func (b *Batcher[C]) Next(now time.Duration, bounds Bounds) (calls []C, retryAfter time.Duration) {
	if b.closed {
		return nil, idle
	}
	if len(b.split) > 0 {
		calls = b.split[:1:1]
		b.split = b.split[1:]
		b.entries = append(b.entries, 0)
		return calls, 0
	}
	retryAfter = idle
	if len(b.keepalives) > 0 {
		// The first keepalive after an idle period waits for a beat at most. At the end of the
		// window, keepalives do not wait for entries in flight.
		retryAfter = min(b.gatherUntil-now, bounds.KeepaliveWindow)
		if b.keepaliveSent {
			retryAfter = max(retryAfter, bounds.KeepaliveWindow-(now-b.lastKeepalive))
		}
		if retryAfter <= 0 || b.mayExpedite() {
			calls, b.keepalives = splitEntry(b.keepalives, bounds)
			if len(b.keepalives) == 0 {
				b.lastKeepalive = now
				b.keepaliveSent = true
				b.keepalives = nil
				b.urgent = false
			}
			b.entries = append(b.entries, 0)
			return calls, 0
		}
	}
	if len(b.queue) == 0 || len(b.entries) >= bounds.Entries {
		return nil, retryAfter
	}
	interval := bounds.Delay
	if b.waiting >= b.inFlight {
		interval = min(interval, b.pace.interval(b.waiting))
	}
	if wait := b.last + interval - now; wait > 0 {
		return nil, min(retryAfter, wait)
	}
	if calls, b.queue = splitEntry(b.queue, bounds); len(b.queue) == 0 {
		b.queue = nil
	}
	commands := 0
	for _, c := range calls {
		commands += c.NumCommands()
	}
	b.waiting -= commands
	b.inFlight += commands
	b.entries = append(b.entries, commands)
	b.last = now
	b.pace.proposed(commands, b.inFlight+b.waiting)
	return calls, 0
}

// Split requeues the calls from an entry that failed to encode. Each call is then proposed in a
// separate entry, so that a command not yet supported by all members does not fail the other calls.
func (b *Batcher[C]) Split(calls []C) {
	b.Finished()
	b.split = calls
}

// Finished records that an entry is no longer in flight. Entries are assumed to finish in order.
func (b *Batcher[C]) Finished() {
	b.inFlight -= b.entries[0]
	b.entries = b.entries[:copy(b.entries, b.entries[1:])]
}

// Committed records how long an entry took from its proposal until it was applied.
func (b *Batcher[C]) Committed(took time.Duration) { b.pace.finished(took) }

// HasQueued reports whether a queued call may become ready after Finished.
func (b *Batcher[C]) HasQueued() bool { return len(b.queue) > 0 || b.urgent }

// Close stops the batcher and returns the calls that were never proposed.
func (b *Batcher[C]) Close() []C {
	b.closed = true
	left := slices.Concat(b.split, b.keepalives, b.queue)
	b.split = nil
	b.keepalives = nil
	b.queue = nil
	b.waiting = 0
	return left
}

// splitEntry splits off as many calls from the front of q as fit in one entry, and always at least
// one.
func splitEntry[C Call](q []C, bounds Bounds) (entry, rest []C) {
	var n, commands, bytes int
	for n < len(q) {
		commands += q[n].NumCommands()
		bytes += q[n].Bytes()
		if n > 0 && (commands > bounds.Commands || bytes > bounds.Bytes) {
			break
		}
		n++
	}
	return q[:n:n], q[n:]
}
