package tracker

import (
	"fmt"
	"time"
)

// State is the replication state of a peer.
type State uint8

// Replication states.
const (
	// Probe sends one append at a time, to find where the logs match.
	Probe State = iota
	// Replicate pipelines appends, up to the in-flight limit.
	Replicate
	// Snapshot sends no appends while a snapshot is in flight.
	Snapshot
)

// String returns the lower-case name of the state.
func (s State) String() string {
	switch s {
	case Replicate:
		return "replicate"
	case Snapshot:
		return "snapshot"
	}
	return "probe"
}

// Progress is a leader's view of a peer's replication progress.
type Progress struct {
	// Match is the highest index that the peer has acknowledged as durable and matching the
	// leader's log.
	Match uint64
	// Next is the index of the next entry to send.
	Next  uint64
	State State
	// Waiting is true in state Probe while the probe is in flight.
	Waiting bool
	// Inflight holds the unacknowledged appends in state Replicate.
	Inflight Inflight
	// Pending is the index of the snapshot being sent in state Snapshot.
	Pending uint64
	// Session is a number that the peer echoes in its responses. A member that is removed and added
	// again gets a new session.
	Session uint64
	// Known is the value of Match at the start of the session. The peer acknowledged these entries
	// before it sent any response in this session.
	Known uint64

	// Contact is the time of the peer's last response in this term. Before the first response, it
	// is the time at which the leader started tracking the peer.
	Contact time.Duration
	// Unheard is true for a newly added peer until its first response.
	Unheard bool
	// Round is the last heartbeat round that the peer acknowledged.
	Round uint64
	// PromisedUntil is the expiry time of the peer's latest promise to this leader, measured on the
	// leader's clock.
	PromisedUntil time.Duration
	// Commit is the highest commit index that the peer has reported.
	Commit uint64

	// Fetching is true while entries starting at FetchLo are being read from disk for this peer.
	Fetching bool
	FetchLo  uint64

	// stalls counts the heartbeat responses received while appends were in flight. It is reset when
	// Match advances.
	stalls int
}

// Reset discards all progress and starts probing at the end of the leader's log.
func (p *Progress) Reset(last, session uint64, now time.Duration) {
	ring := p.Inflight
	ring.Reset()
	*p = Progress{Next: last + 1, Session: session, Contact: now, Inflight: ring}
}

// Answered records a response from the peer.
func (p *Progress) Answered(now time.Duration) {
	p.Contact = now
	p.Unheard = false
}

// CanSend reports whether another append with entries may be sent.
func (p *Progress) CanSend(maxInflightBytes int) bool {
	switch p.State {
	case Probe:
		return !p.Waiting
	case Snapshot:
		return false
	}
	return p.Inflight.Bytes() < maxInflightBytes
}

// Room returns the number of bytes available for the next message. A message may always contain at
// least one entry.
func (p *Progress) Room(maxInflightBytes int) int {
	return max(maxInflightBytes-p.Inflight.Bytes(), 0)
}

// Sent records an append with the entries from Next to last. For an empty append, last is Next − 1.
func (p *Progress) Sent(last uint64, bytes int) {
	if p.State == Probe {
		p.Waiting = true
		return
	}
	if last >= p.Next {
		p.Next = last + 1
		p.Inflight.Add(last, bytes)
	}
}

// Acked records that the peer's log is durable and matches up to index. It reports whether Match
// advanced.
func (p *Progress) Acked(index uint64) bool {
	advanced := index > p.Match
	if advanced {
		p.Match = index
		p.stalls = 0
	}
	p.Next = max(p.Next, index+1)
	p.Inflight.FreeTo(index)
	if (p.State == Probe && index >= p.Match) || (p.State == Snapshot && index >= p.Pending) {
		// Only a response at or above Match shows where the logs currently match. In state
		// Snapshot, the peer may already have the entries that the snapshot covers.
		p.State = Replicate
		p.Waiting = false
		p.Pending = 0
		p.Next = p.Match + 1
		p.Inflight.Reset()
	}
	return advanced
}

// ToProbe switches to state Probe. Appends in flight are treated as lost, and sending resumes at
// next.
func (p *Progress) ToProbe(next uint64) {
	p.State = Probe
	p.Waiting = false
	p.stalls = 0
	p.Pending = 0
	p.Next = max(next, p.Match+1)
	p.Inflight.Reset()
}

// ToSnapshot switches to state Snapshot for a snapshot at index. No appends are sent until the
// transfer ends.
func (p *Progress) ToSnapshot(index uint64) {
	p.State = Snapshot
	p.Waiting = false
	p.stalls = 0
	p.Pending = index
	p.Inflight.Reset()
}

// SnapshotDone records the result of the pending snapshot transfer. The next append or snapshot is
// delayed until the peer responds.
func (p *Progress) SnapshotDone(ok bool) {
	next := p.Match + 1
	if ok {
		next = max(next, p.Pending+1)
	}
	p.ToProbe(next)
	p.Waiting = true
}

// Doubted starts a new session after the peer has rejected an index that it acknowledged in the
// current session. The rejection may have been sent before the acknowledgement and reordered.
// Responses in the new session are guaranteed to be newer than both messages.
func (p *Progress) Doubted(session uint64) {
	p.Session = session
	p.Known = p.Match
	p.ToProbe(p.Match + 1)
}

// Lowered records that the peer has lost acknowledged entries, so that its log matches at most up
// to index. It starts a new session, so that older acknowledgements cannot count again.
func (p *Progress) Lowered(index, session uint64) {
	p.Match = min(p.Match, index)
	p.Session = session
	p.Known = p.Match
	p.ToProbe(index + 1)
}

// stallLimit is the number of heartbeat responses without an append acknowledgement after which the
// leader checks the peer's position. One such response is normal, because heartbeats overtake
// appends and do not wait for the disk.
const stallLimit = 2

// HeartbeatAnswered must be called for each heartbeat response. It allows a probe to be retried,
// and reports whether appends appear to be lost. In that case the caller sends an empty append,
// which the peer either acknowledges, covering all earlier entries, or rejects.
func (p *Progress) HeartbeatAnswered() (presumedLost bool) {
	switch p.State {
	case Probe:
		p.Waiting = false
		return false
	case Snapshot:
		return false
	}
	if p.Match+1 == p.Next {
		p.stalls = 0
		return false
	}
	p.stalls++
	if p.stalls < stallLimit {
		return false
	}
	p.stalls = 0
	return true
}

// Valid returns an error if an invariant of p is violated.
func (p *Progress) Valid() error {
	switch {
	case p.Known > p.Match:
		return fmt.Errorf("match decreased from %d to %d within a session", p.Known, p.Match)
	case p.Match >= p.Next:
		return fmt.Errorf("match %d is not below next %d", p.Match, p.Next)
	case p.State != Replicate && p.Inflight.Len() != 0:
		return fmt.Errorf("%d messages in flight in state %v", p.Inflight.Len(), p.State)
	case p.State != Probe && p.Waiting:
		return fmt.Errorf("waiting for a probe in state %v", p.State)
	case (p.State == Snapshot) != (p.Pending != 0):
		return fmt.Errorf("pending snapshot index %d in state %v", p.Pending, p.State)
	}
	return nil
}
