package shard

import (
	"strconv"
	"strings"
	"time"
)

const (
	// MaxCount is the maximum number of shards in a group.
	MaxCount = 16384
	// MaxWorkers is the maximum number of workers in a group.
	MaxWorkers = 1000
	// MaxGroupBytes leaves room for a worker's name in the name of a lock.
	MaxGroupBytes = 200
	// StuckAfter is how long a handover may take before it counts as stuck.
	StuckAfter = 5 * time.Second
	// FailingHandover is how long a failing shard still counts after a move, so that the next owner
	// can report earlier failures of its own before the group appears to be ok.
	FailingHandover = 10 * time.Second
	// MinWork is how long a call must run for a return without an error to be a success.
	MinWork = time.Second
	// MaxLinger is the longest time for which a stopped worker keeps its slot.
	MaxLinger = time.Hour

	// Root is the prefix of the locks of all groups.
	Root = "shards/"
	// CountKey is the metadata key of a Member lock that holds the worker's shard count.
	CountKey = "shards.count"
)

// Kind is the role of a lock in a group. A lock is named shards/GROUP/KIND/ID.
type Kind string

// Kinds of locks.
const (
	// Shard is held by the owner of shard ID.
	Shard Kind = "s"
	// Member is held by the worker named ID for as long as that worker may own a shard.
	Member Kind = "m"
	// Slot is held by a worker that accepts shards. The set of slot IDs determines the assignment.
	Slot Kind = "n"
	// Signal is shared by the workers that hold a slot, so that one subject reports all changes.
	// A lock name is one token of a subject, so a prefix watch would receive the whole namespace.
	Signal Kind = "g"
)

// Group is the name of a shard group.
type Group string

// Prefix returns the prefix of the group's locks. The locks of nested groups share it.
func (g Group) Prefix() string { return Root + string(g) + "/" }

// Name returns the name of a lock. With an empty id, it returns the prefix of the kind.
func (g Group) Name(k Kind, id string) string { return g.Prefix() + string(k) + "/" + id }

// Numbered returns the name of a Shard, Slot or Signal lock.
func (g Group) Numbered(k Kind, n int) string { return g.Name(k, strconv.Itoa(n)) }

// Lock is the parsed name of a group's lock.
type Lock struct {
	Group  Group
	Kind   Kind
	Worker string // for a Member
	Number int    // for the other kinds
}

// Parse parses a lock name from the right, because a group's name may contain slashes.
func Parse(name string) (l Lock, ok bool) {
	rest, ok := strings.CutPrefix(name, Root)
	rest, id := cutLast(rest)
	group, kind := cutLast(rest)
	if !ok || group == "" || id == "" {
		return Lock{}, false
	}
	l = Lock{Group: Group(group), Kind: Kind(kind)}
	limit := 0
	switch l.Kind {
	case Member:
		l.Worker = id
		return l, true
	case Shard:
		limit = MaxCount
	case Slot:
		limit = MaxWorkers
	case Signal:
		limit = 1
	}
	n, err := strconv.Atoi(id)
	if err != nil || n < 0 || n >= limit || strconv.Itoa(n) != id {
		return Lock{}, false
	}
	l.Number = n
	return l, true
}

func cutLast(s string) (before, after string) {
	i := strings.LastIndexByte(s, '/')
	return s[:max(i, 0)], s[i+1:]
}

// Count returns the shard count in a Member lock's metadata, or 0 if it has no valid count.
func Count(metadata map[string]string) int {
	n, err := strconv.Atoi(metadata[CountKey])
	if err != nil || n < 1 || n > MaxCount {
		return 0
	}
	return n
}
