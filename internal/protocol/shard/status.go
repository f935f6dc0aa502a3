package shard

import (
	"maps"
	"slices"
	"time"
)

// loopProbation is how long a worker counts as crash-looping in each phase, if its origin is in a
// crash loop.
const loopProbation = time.Minute

// Health is the state of a group. The values match the protocol's; 0 is an unknown group.
type Health uint8

// States of a group.
const (
	// OK means that all shards have a healthy owner.
	OK Health = 1
	// Degraded means that shards are unowned, stuck, failing or stalled.
	Degraded Health = 2
	// Down means that the last worker crashed.
	Down Health = 3
	// Stopped means that the last worker exited cleanly.
	Stopped Health = 4
)

// String returns the state's name in lower case.
func (h Health) String() string {
	return [...]string{"unknown", "ok", "degraded", "down", "stopped"}[h]
}

// Hold is the state of one lock of a group. The holder's fields are zero if the lock is not held.
type Hold struct {
	Lock
	Owner        string // the owner of a worker's sessions is the worker's name
	Session      uint64
	Fence        uint64
	Metadata     map[string]string
	Unresponsive bool // the session has missed a renewal

	Queued bool
	Waited time.Duration // by the first waiter
}

// Summary counts the workers and shards of a group.
type Summary struct {
	Health        Health
	Count         int // 0 without members
	RecordedCount int

	Members, Broken, Crashes                 int // workers
	Unowned, Moving, Stuck, Failing, Stalled int // shards
}

// Status describes a group.
type Status struct {
	Summary
	Workers []*WorkerStatus // sorted by name
	Shards  []OwnerStatus   // indexed by shard
}

// WorkerStatus describes a member, or the owner of a shard.
type WorkerStatus struct {
	Name     string
	Session  uint64
	Metadata map[string]string // a copy, without CountKey
	Shards   int

	Absent       bool // not a member
	Leaving      bool // owns shards, but has no slot
	Unresponsive bool
	CrashLooping bool

	hasSlot bool
	drain   time.Duration
}

// OwnerStatus describes one shard.
type OwnerStatus struct {
	Owner    *WorkerStatus // nil if the shard is unowned
	Fence    uint64
	Handover time.Duration // how long the next owner has waited

	Moving, Stuck bool // the shard has a waiter; at most one is set
	Stalled       bool // the owner is unresponsive or crash-looping
}

// Describe derives a group's status from its locks and its record at a cluster time. Locks decide
// membership and ownership, so a worker that sends no reports counts as healthy.
func Describe(holds []Hold, record Record, now int64) Status {
	s := Status{Summary: Summary{Count: oldestCount(holds), RecordedCount: record.Count}}
	workers := membersOf(holds, s.Count)
	s.Members = len(workers)
	s.addEntries(workers, record.Entries, now)
	s.addShards(workers, holds)
	for _, name := range slices.Sorted(maps.Keys(workers)) {
		s.Workers = append(s.Workers, workers[name])
	}
	s.Health = s.health(record)
	return s
}

// oldestCount returns the count of the oldest member, or 0.
func oldestCount(holds []Hold) (count int) {
	var oldest uint64
	for i := range holds {
		h := &holds[i]
		if h.Kind == Member && Count(h.Metadata) > 0 && (count == 0 || h.Fence < oldest) {
			count = Count(h.Metadata)
			oldest = h.Fence
		}
	}
	return count
}

// membersOf returns the members that use count, by name.
func membersOf(holds []Hold, count int) map[string]*WorkerStatus {
	workers := map[string]*WorkerStatus{}
	for i := range holds {
		if h := &holds[i]; h.Kind == Member && count > 0 && Count(h.Metadata) == count {
			w := &WorkerStatus{Name: h.Worker, Session: h.Session, Unresponsive: h.Unresponsive}
			w.Metadata = maps.Clone(h.Metadata)
			delete(w.Metadata, CountKey)
			workers[w.Name] = w
		}
	}
	for i := range holds {
		if h := &holds[i]; h.Kind == Slot && workers[h.Owner] != nil {
			workers[h.Owner].hasSlot = true
		}
	}
	return workers
}

func (s *Status) addEntries(workers map[string]*WorkerStatus, entries []Entry, now int64) {
	hasCrashed := map[string]bool{} // spares most workers a scan of the entries
	for _, e := range entries {
		if e.crashedRecently(now) {
			hasCrashed[e.Origin] = true
			s.Crashes++
		}
	}
	handedOver := 0
	for _, e := range entries {
		w := workers[e.Worker]
		if w == nil || w.Session != e.Session {
			continue
		}
		w.drain = e.Drain
		if hasCrashed[e.Origin] && time.Duration(now-e.Since) < loopProbation {
			w.CrashLooping = CrashesOf(entries, e.Origin, now).Looping()
		}
		if e.Broken {
			s.Broken++
		}
		if e.Phase != Waiting {
			s.Failing = min(s.Failing+e.Failing, s.Count)
		} else if time.Duration(now-e.Since) < FailingHandover { // later, only the new owners count
			handedOver = max(handedOver, min(e.Failing, s.Count))
		}
	}
	s.Failing = max(s.Failing, handedOver)
}

func (s *Status) addShards(workers map[string]*WorkerStatus, holds []Hold) {
	s.Shards = make([]OwnerStatus, s.Count)
	s.Unowned = s.Count
	for i := range holds {
		h := &holds[i]
		if h.Kind != Shard || h.Number >= s.Count {
			continue
		}
		o := &s.Shards[h.Number]
		o.Fence = h.Fence
		o.Handover = h.Waited
		if h.Owner == "" {
			o.Stuck = h.Waited >= StuckAfter
			continue
		}
		w := workers[h.Owner]
		if w == nil {
			w = &WorkerStatus{Name: h.Owner, Session: h.Session, Absent: true}
			workers[w.Name] = w
		}
		w.Shards++
		w.Leaving = !w.Absent && !w.hasSlot
		w.Unresponsive = w.Unresponsive || h.Unresponsive
		o.Owner = w
		o.Stuck = h.Waited >= StuckAfter+w.drain
		o.Moving = h.Queued && !o.Stuck
		o.Stalled = h.Unresponsive || w.CrashLooping
		s.countOwned(o)
	}
}

func (s *Summary) countOwned(o *OwnerStatus) {
	s.Unowned--
	if o.Moving {
		s.Moving++
	}
	if o.Stuck {
		s.Stuck++
	}
	if o.Stalled {
		s.Stalled++
	}
}

func (s *Summary) health(record Record) Health {
	switch {
	case s.Unowned+s.Stuck+s.Failing+s.Stalled > 0:
		return Degraded
	case s.Members > 0:
		return OK
	case record.Count == 0:
		return 0
	case record.Crashed:
		return Down
	case slices.ContainsFunc(record.Entries, func(e Entry) bool { return !e.Crashed && e.Phase != Leaving }):
		return Degraded // a worker has started, but is not a member yet
	}
	return Stopped
}
