package node

import (
	"fmt"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
)

// EventKind is the type of an Event.
type EventKind uint8

// Event kinds.
const (
	// EventState carries the state at the time of subscription. It is always the first event.
	EventState EventKind = iota
	// EventRole reports a change of role or term.
	EventRole
	// EventLeader reports that the leader has changed or is no longer known.
	EventLeader
	// EventLeading reports that LeadershipContext became active (Leading is true) or was canceled.
	EventLeading
	// EventReady reports that this member is ready.
	EventReady
	// EventMemberAdded reports that Member was added to the current configuration, which may be
	// uncommitted. EventConfiguration reports the commit.
	EventMemberAdded
	// EventMemberRemoved reports that Member was removed from the current configuration, which may
	// be uncommitted.
	EventMemberRemoved
	// EventStatus reports that Member stopped or resumed responding to this leader (see Reachable).
	EventStatus
	// EventConfiguration reports that a new configuration was committed.
	EventConfiguration
)

var eventNames = [...]string{
	"state", "role", "leader", "leading", "ready", "member-added", "member-removed", "status", "configuration",
}

// String returns the name of the kind.
func (k EventKind) String() string {
	if int(k) < len(eventNames) {
		return eventNames[k]
	}
	return fmt.Sprintf("event(%d)", uint8(k))
}

// Event describes a state change. Every event carries the full state after the change, so a
// subscriber that has missed events still learns the current state.
type Event struct {
	Kind       EventKind
	Role       raft.Role
	Term       uint64
	Leader     raft.MemberID // 0 if unknown
	LeaderName string
	Leading    bool        // LeadershipContext is active
	Ready      bool        // the Ready channel is closed
	Member     raft.Member // set for EventMemberAdded, EventMemberRemoved and EventStatus
	Reachable  bool        // set for EventStatus
	// ConfigIndex is the index of the last committed configuration. ClusterVersion is the highest
	// command version allowed by that configuration.
	ConfigIndex    uint64
	ClusterVersion uint32
	Missed         int // events dropped before this one because the subscriber was slow
}

// eventBuffer is the number of events buffered per subscriber.
const eventBuffer = 64

type subscriber struct {
	events chan Event
	missed int
}

// eventHub delivers events to subscribers without blocking. If a subscriber's buffer is full, the
// oldest event is dropped.
type eventHub struct {
	mu     sync.Mutex
	state  Event // state after the last event
	subs   map[*subscriber]struct{}
	closed bool
}

func (h *eventHub) subscribe() (<-chan Event, func()) {
	s := &subscriber{events: make(chan Event, eventBuffer)}
	h.mu.Lock()
	defer h.mu.Unlock()
	first := h.state
	first.Kind = EventState
	first.Member = raft.Member{}
	first.Reachable = false
	s.events <- first
	if h.closed {
		close(s.events)
		return s.events, func() {}
	}
	if h.subs == nil {
		h.subs = make(map[*subscriber]struct{})
	}
	h.subs[s] = struct{}{}
	return s.events, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if _, ok := h.subs[s]; ok {
			delete(h.subs, s)
			close(s.events)
		}
	}
}

// publish applies change to the state and sends the resulting event to all subscribers.
func (h *eventHub) publish(kind EventKind, change func(e *Event)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return
	}
	h.state.Member = raft.Member{}
	h.state.Reachable = false
	h.state.Kind = kind
	change(&h.state)
	for s := range h.subs {
		s.put(h.state)
	}
}

// put queues an event, dropping the oldest one if necessary. The caller holds the hub's lock, so no
// other sender can take the freed slot and the send never blocks.
func (s *subscriber) put(e Event) {
	if len(s.events) == cap(s.events) {
		select {
		case old := <-s.events:
			s.missed += 1 + old.Missed
		default: // the subscriber drained the buffer first
		}
	}
	e.Missed = s.missed
	s.missed = 0
	s.events <- e
}

// close closes all subscriptions.
func (h *eventHub) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for s := range h.subs {
		close(s.events)
	}
	h.subs = nil
}
