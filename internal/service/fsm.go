package service

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/missed"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// noDue means that no deadline is pending.
const noDue = policy.NoDue

var (
	_ node.StateMachine = (*StateMachine)(nil)
	_ node.Snapshotter  = (*StateMachine)(nil)
)

// StateMachine adapts the replicated machine to node.StateMachine. All methods except the watch
// methods run on the applier goroutine.
type StateMachine struct {
	machine machine.Replica

	events []machine.Event // leader only: events of entries whose responses are still pending

	// Every member keeps the recent events, so that a new leader can resend those that the old
	// leader may not have published.
	recentEvents recentEvents
	history      handler.History
	feed         *handler.Feed
	activity     *activity
	renewals     renewals
	meter        commandMeter
	hasher       *stateHasher

	leader atomic.Pointer[func() (term uint64, name string)] // nil until the service exists

	namespaces NamespaceObserver
	missedRuns missed.Counter

	observer ApplyObserver // optional
	counted  uint64        // entries up to this index predate the process and were already counted

	index     atomic.Uint64 // index of the last applied entry
	appliedAt time.Time     // when that entry was applied

	reserved    atomic.Int64  // upper bound of the reserved timestamps
	jobsEnabled atomic.Bool   // the machine records job attempts
	version     atomic.Uint32 // highest version of an applied entry
	restored    atomic.Bool   // the state comes from a restore or a recovery

	secret atomic.Pointer[machine.ClusterSecret] // nil until the upgrade is finished

	defaults        atomic.Value  // machine.UserDefaults
	defaultsChanged chan struct{} // signals new records, a new version or a new users file

	raiseLimit limitRaiser // nil without a Raft node

	now     atomic.Int64             // cluster time of the last applied entry
	due     atomic.Int64             // cluster time at which a Tick is due, or noDue
	watch   atomic.Pointer[dueWatch] // nil unless this node is the leader
	watcher atomic.Pointer[watcher]  // receives transitions; nil unless this node is the leader
}

// dueWatch is signaled when a deadline is earlier than armed.
type dueWatch struct {
	armed  atomic.Int64
	signal chan struct{}
}

// applied is the value that Apply returns to the node for the proposal's callback.
type applied struct {
	Replies  []machine.Reply
	Events   []machine.Event
	reserved int64 // upper bound of the reserved timestamps before the entry was applied
}

// NewStateMachine wraps m. No other code may apply entries to m.
func NewStateMachine(m machine.Replica) *StateMachine {
	sm := &StateMachine{feed: handler.NewFeed(), activity: newActivity(time.Now()), namespaces: noObserver{}}
	sm.defaultsChanged = make(chan struct{}, 1)
	sm.hasher = newStateHasher()
	sm.setMachine(m)
	sm.due.Store(noDue)
	sm.noteReserved()
	return sm
}

// setMachine replaces the machine and discards the old machine's events and history.
func (sm *StateMachine) setMachine(m machine.Replica) {
	m.EstimateEvictions()
	sm.machine = m
	sm.restored.Store(m.Live().Restored())
	sm.events = nil
	sm.recentEvents = newRecentEvents()
	sm.history = handler.NewHistory(m.Live().Index())
	sm.feed.Skip(m.Live().Index(), m.Live().Term())
	sm.noteApplied(m.Live().Index())
}

func (sm *StateMachine) noteApplied(index uint64) {
	if secret := sm.machine.Live().Secret(); secret != sm.secret.Load() {
		sm.secret.Store(secret) // first, so that no reader sees the secret's index without the secret
	}
	sm.index.Store(index)
	sm.appliedAt = time.Now()
	sm.jobsEnabled.Store(sm.machine.Live().JobsEnabled())
	if v := sm.machine.Live(); v.Version() != sm.version.Load() || v.UserDefaults() != sm.defaults.Load() {
		sm.version.Store(v.Version())
		sm.defaults.Store(v.UserDefaults())
		notify(sm.defaultsChanged)
	}
}

// ApplyObserver receives metrics for each applied entry, on every member. Its methods run on the
// applier goroutine and must return quickly. Durations are in cluster time.
type ApplyObserver interface {
	// Reports a grant and its wait time, which is 0 for an immediate grant.
	LockWaited(d time.Duration)
	LockHeld(d time.Duration) // Reports that a hold has ended and how long it lasted.
}

// SetObserver sets the observer for entries after index behind, which is the last log index at
// startup. Earlier entries are being replayed and were counted when first applied. Call it before
// the node starts.
func (sm *StateMachine) SetObserver(o ApplyObserver, behind uint64) {
	sm.observer = o
	sm.counted = behind
}

// Machine returns the machine. Use it only on the applier goroutine (node.Inspect), and do not
// retain it: installing a snapshot from the leader replaces it.
func (sm *StateMachine) Machine() machine.Replica { return sm.machine }

// UserDefaults returns the applied records. Any goroutine may call it.
func (sm *StateMachine) UserDefaults() machine.UserDefaults {
	return sm.defaults.Load().(machine.UserDefaults)
}

// Restored is called by the Raft node, which never stops a restored cluster in favor of another.
func (sm *StateMachine) Restored() bool { return sm.restored.Load() }

// Apply implements node.StateMachine. An entry that the machine cannot apply is an error, because
// continuing would diverge from the other members.
func (sm *StateMachine) Apply(e raft.Entry) (any, error) {
	reserved := sm.reserved.Load()
	entry := machine.Entry{
		Index:   e.Index,
		Term:    e.Term,
		Time:    e.Time,
		Wall:    e.Wall,
		Command: e.Kind == raft.EntryCommand,
		Data:    e.Data,
	}
	entry.Audience = &sm.renewals
	if sm.meter.start(sm.watch.Load() != nil) {
		entry.Meter = &sm.meter
	}
	before := sm.machine.Live().Now()
	r := sm.machine.Apply(entry)
	if r.Err != nil {
		return nil, fmt.Errorf("entry %d: %w", e.Index, r.Err)
	}
	sm.noteApplied(e.Index)
	sm.hasher.applied(sm.machine, before)
	if sm.feed.Add(&entry, &r) {
		sm.nameLeader()
	}
	if len(r.Events) > 0 {
		sm.recordEvents(r.Events)
	}
	if len(r.Changes) > 0 {
		sm.history.Add(r.Changes)
		if e.Index > sm.counted {
			sm.namespaces.Applied(r.Changes)
		}
		if w := sm.watcher.Load(); w != nil {
			w.put(r.Changes)
		}
	}
	if len(r.Waited) > 0 && e.Index > sm.counted {
		sm.activity.granted(sm.appliedAt, len(r.Waited))
	}
	if len(r.Missed) > 0 && e.Index > sm.counted {
		sm.missedRuns.Add(r.Missed)
	}
	if sm.observer != nil && e.Index > sm.counted {
		for _, ns := range r.Waited {
			sm.observer.LockWaited(time.Duration(ns))
		}
		for _, ns := range r.Held {
			sm.observer.LockHeld(time.Duration(ns))
		}
	}
	sm.noteDue()
	sm.noteReserved()
	return &applied{Replies: r.Replies, Events: r.Events, reserved: reserved}, nil
}

// nameLeader adds the current leader's name to the feed, because the log does not record names.
func (sm *StateMachine) nameLeader() {
	if current := sm.leader.Load(); current != nil {
		sm.feed.SetLeaderName((*current)())
	}
}

// noteReserved publishes the upper bound of the reserved timestamps.
func (sm *StateMachine) noteReserved() {
	if hi, _ := sm.machine.Live().Stamps(); hi != sm.reserved.Load() {
		sm.reserved.Store(hi)
	}
}

// noteDue publishes the time of the next Tick, and signals the ticker if it is armed for a later
// time.
func (sm *StateMachine) noteDue() {
	due, ok := sm.machine.NextDue()
	if !ok {
		due = noDue
	}
	now := sm.machine.Live().Now()
	due = policy.TickDue(due, now)
	sm.now.Store(now)
	sm.due.Store(due)
	if w := sm.watch.Load(); w != nil && due < w.armed.Load() {
		notify(w.signal)
	}
}

// view is a snapshot that is being saved. The machine's tables are copy-on-write, so a view is
// cheap to create and needs no cleanup.
type view struct{ machine.Reader }

// Release implements node.SnapshotView.
func (view) Release() {}

// Snapshot implements node.Snapshotter.
func (sm *StateMachine) Snapshot() (node.SnapshotView, error) { return view{sm.machine.View()}, nil }

// Restore implements node.Snapshotter by replacing the machine. This is safe because all users of
// the machine run on this goroutine and do not retain it, and existing views are immutable. Pending
// events are dropped: only a leader publishes events, and a leader never receives a snapshot.
func (sm *StateMachine) Restore(r io.Reader) error {
	m, err := machine.RestoreReplica(r)
	if err != nil {
		return fmt.Errorf("failed to restore state: %w", err)
	}
	sm.setMachine(m)
	sm.noteDue()
	sm.noteReserved()
	return nil
}

// recordEvents saves events for the responder, and for resending if this node becomes the leader.
func (sm *StateMachine) recordEvents(es []machine.Event) {
	if sm.watch.Load() != nil {
		sm.events = append(sm.events, es...)
	}
	for i := range es {
		sm.recentEvents.add(&es[i])
	}
}

// drainEvents returns the events recorded since the last call.
func (sm *StateMachine) drainEvents() []machine.Event {
	es := sm.events
	sm.events = nil
	return es
}

// lastEvents returns the recent events at or after since, and clears the pending events.
func (sm *StateMachine) lastEvents(since int64) []machine.Event {
	sm.events = nil
	return sm.recentEvents.since(since)
}
