package policy

import (
	"slices"
	"time"
)

// Bounds say how much goes into one log entry, and how many of them are under way.
type Bounds struct {
	Commands        int           // in an entry
	Bytes           int           // in an entry, estimated
	Entries         int           // under way at once; keepalives leave beside as many
	Delay           time.Duration // how long a small entry waits for those under way; 0: not at all
	KeepaliveWindow time.Duration // keepalives that come within it share an entry
}

// Call is a request that is to become a part of an entry.
type Call interface {
	NumCommands() int
	Bytes() int // estimated
}

// Batcher turns queued calls into log entries. The zero value is ready.
//
// An entry costs all members a write and several messages, whatever is in it. So one leaves beside others only when it
// brings at least as many commands as they have together: a few clients never wait for each other, and many share two large
// entries in turn. Where a commit takes longer than Delay, because members are far from each other, waiting would cost more
// than it saves, and the next entry leaves then: the number of those under way follows the round trip, up to Entries.
//
// Keepalives wait on purpose, so that those of many sessions share an entry, and then go first.
type Batcher[C Call] struct {
	queue         []C
	waiting       int           // commands in queue
	keepalives    []C           // keepalives
	keepaliveSent bool          // keepalives have left before
	lastKeepalive time.Duration // when they last did
	entries       []int         // under way, oldest first, by their commands; 0: of keepalives, or one that was split off
	inFlight      int           // sum of entries
	last          time.Duration // when one left that was not of keepalives
	split         []C           // each gets an entry of its own, at once
	closed        bool
}

// idle is how long to wait when nothing waits.
const idle = time.Hour

// Put takes a call in; false after Close.
func (j *Batcher[C]) Put(c C, keepalive bool) bool {
	switch {
	case j.closed:
		return false
	case keepalive:
		j.keepalives = append(j.keepalives, c)
	default:
		j.queue = append(j.queue, c)
		j.waiting += c.NumCommands()
	}
	return true
}

// Next takes the calls of the next entry, keepalives first. With nothing to do now it returns nil and the time after
// which to look again. Each entry that it returned has to be followed by Finished.
func (j *Batcher[C]) Next(now time.Duration, b Bounds) (calls []C, again time.Duration) {
	if j.closed {
		return nil, idle
	}
	if len(j.split) > 0 {
		calls, j.split = j.split[:1:1], j.split[1:]
		j.entries = append(j.entries, 0)
		return calls, 0
	}
	again = idle
	if len(j.keepalives) > 0 {
		// One that comes after a quiet while leaves at once. They don't wait for the entries under way.
		if again = b.KeepaliveWindow - (now - j.lastKeepalive); !j.keepaliveSent || again <= 0 {
			calls, j.keepalives = cutEntry(j.keepalives, b)
			if len(j.keepalives) == 0 {
				j.lastKeepalive, j.keepaliveSent, j.keepalives = now, true, nil
			}
			j.entries = append(j.entries, 0)
			return calls, 0
		}
	}
	if len(j.queue) == 0 || len(j.entries) >= b.Entries {
		return nil, again
	}
	if wait := j.last + b.Delay - now; wait > 0 && j.waiting < j.inFlight {
		return nil, min(again, wait)
	}
	if calls, j.queue = cutEntry(j.queue, b); len(j.queue) == 0 {
		j.queue = nil
	}
	commands := 0
	for _, c := range calls {
		commands += c.NumCommands()
	}
	j.waiting -= commands
	j.inFlight += commands
	j.entries = append(j.entries, commands)
	j.last = now
	return calls, 0
}

// Split has the calls of an entry that can't be written come again, each in an entry of its own: one that some member of the cluster
// does not know yet must not take the others along.
func (j *Batcher[C]) Split(calls []C) {
	j.Finished()
	j.split = calls
}

// Finished notes that an entry is no longer under way. They are taken to end in their order.
func (j *Batcher[C]) Finished() {
	j.inFlight -= j.entries[0]
	j.entries = j.entries[:copy(j.entries, j.entries[1:])]
}

// HasQueued reports whether there is a call that may be ready after Finished.
func (j *Batcher[C]) HasQueued() bool { return len(j.queue) > 0 }

// Close ends the batcher and returns the calls that never left.
func (j *Batcher[C]) Close() []C {
	j.closed = true
	left := slices.Concat(j.split, j.keepalives, j.queue)
	j.split, j.keepalives, j.queue, j.waiting = nil, nil, nil, 0
	return left
}

// cutEntry removes the calls at the front of q that fit into one entry: at least one, and then as many as both bounds
// allow.
func cutEntry[C Call](q []C, b Bounds) (entry, rest []C) {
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
