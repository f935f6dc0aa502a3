package policy

import (
	"slices"
	"time"
)

// Bounds say how much goes into one log entry, and how many of them are under way.
type Bounds struct {
	Commands int           // in an entry
	Bytes    int           // in an entry, estimated
	Entries  int           // under way at once; keepalives leave beside as many
	Apart    time.Duration // how long a small entry waits for those under way; 0: not at all
	Join     time.Duration // keepalives that come within it share an entry
}

// Call is a request that is to become a part of an entry.
type Call interface {
	NumCommands() int
	Bytes() int // estimated
}

// Joiner turns queued calls into log entries. The zero value is ready.
//
// An entry costs all members a write and several messages, whatever is in it. So one leaves beside others only when it
// brings at least as many commands as they have together: a few clients never wait for each other, and many share two large
// entries in turn. Where a commit takes longer than Apart, because members are far from each other, waiting would cost more
// than it saves, and the next entry leaves then: the number of those under way follows the round trip, up to Entries.
//
// Keepalives wait on purpose, so that those of many sessions share an entry, and then go first.
type Joiner[C Call] struct {
	queue    []C
	waiting  int           // commands in queue
	beats    []C           // keepalives
	beaten   bool          // keepalives have left before
	lastBeat time.Duration // when they last did
	entries  []int         // under way, oldest first, by their commands; 0: of keepalives, or one that was split off
	under    int           // sum of entries
	last     time.Duration // when one left that was not of keepalives
	apart    []C           // each gets an entry of its own, at once
	closed   bool
}

// idle is how long to wait when nothing waits.
const idle = time.Hour

// Put takes a call in; false after Close.
func (j *Joiner[C]) Put(c C, keepalive bool) bool {
	switch {
	case j.closed:
		return false
	case keepalive:
		j.beats = append(j.beats, c)
	default:
		j.queue = append(j.queue, c)
		j.waiting += c.NumCommands()
	}
	return true
}

// Next takes the calls of the next entry, keepalives first. With nothing to do now it returns nil and the time after
// which to look again. Each entry that it returned has to be followed by a Left.
func (j *Joiner[C]) Next(now time.Duration, b Bounds) (calls []C, again time.Duration) {
	if j.closed {
		return nil, idle
	}
	if len(j.apart) > 0 {
		calls, j.apart = j.apart[:1:1], j.apart[1:]
		j.entries = append(j.entries, 0)
		return calls, 0
	}
	again = idle
	if len(j.beats) > 0 {
		// One that comes after a quiet while leaves at once. They don't wait for the entries under way.
		if again = b.Join - (now - j.lastBeat); !j.beaten || again <= 0 {
			calls, j.beats = take(j.beats, b)
			if len(j.beats) == 0 {
				j.lastBeat, j.beaten, j.beats = now, true, nil
			}
			j.entries = append(j.entries, 0)
			return calls, 0
		}
	}
	if len(j.queue) == 0 || len(j.entries) >= b.Entries {
		return nil, again
	}
	if wait := j.last + b.Apart - now; wait > 0 && j.waiting < j.under {
		return nil, min(again, wait)
	}
	if calls, j.queue = take(j.queue, b); len(j.queue) == 0 {
		j.queue = nil
	}
	commands := 0
	for _, c := range calls {
		commands += c.NumCommands()
	}
	j.waiting -= commands
	j.under += commands
	j.entries = append(j.entries, commands)
	j.last = now
	return calls, 0
}

// Split has the calls of an entry that can't be written come again, each in an entry of its own: one that some member of the cluster
// does not know yet must not take the others along.
func (j *Joiner[C]) Split(calls []C) {
	j.Left()
	j.apart = calls
}

// Left notes that an entry is no longer under way. They are taken to end in their order.
func (j *Joiner[C]) Left() {
	j.under -= j.entries[0]
	j.entries = j.entries[:copy(j.entries, j.entries[1:])]
}

// Waits reports whether there is something that a Left may let go.
func (j *Joiner[C]) Waits() bool { return len(j.queue) > 0 }

// Close ends the joiner and returns the calls that never left.
func (j *Joiner[C]) Close() []C {
	j.closed = true
	left := slices.Concat(j.apart, j.beats, j.queue)
	j.apart, j.beats, j.queue, j.waiting = nil, nil, nil, 0
	return left
}

// take removes the calls at the front of q that fit into one entry: at least one, and then as many as both bounds
// allow.
func take[C Call](q []C, b Bounds) (taken, rest []C) {
	n, commands, bytes := 0, 0, 0
	for n < len(q) {
		commands += q[n].NumCommands()
		bytes += q[n].Bytes()
		if n > 0 && (commands > b.Commands || bytes > b.Bytes) {
			break
		}
		n++
	}
	return q[:n:n], q[n:]
}
