package handler

import (
	"iter"
	"math"
	"sort"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/machine/ring"
)

// Limits on the number and total size of the transitions that a member retains.
const (
	historyLength  = 16_384
	historyBytes   = 4 << 20
	changeOverhead = 176 // size of a transition, excluding its strings

	// A namespace keeps its latest reservedLength transitions for at least reservedTime, although
	// other namespaces have displaced them. These reserves share another historyBytes.
	reservedLength = 1024
	reservedTime   = time.Minute
)

// position identifies a transition in the global order of lock transitions. The order is the same
// on every member.
type position struct {
	index   uint64 // log index
	ordinal uint32 // position within the entry
}

// endOfEntry returns the position after all transitions of an entry.
func endOfEntry(index uint64) position { return position{index, math.MaxUint32} }

func positionOf(c *machine.Change) position { return position{c.Index, c.Ordinal} }

func (p position) before(o position) bool {
	return p.index < o.index || p.index == o.index && p.ordinal < o.ordinal
}

// History holds the latest transitions of all locks. It serves lock.changes, and lets a new leader
// resend transitions that the old one may not have published.
type History struct {
	changes ring.Buffer[machine.Change]
	bytes   int

	spaces    map[string]*spaceHistory
	reserves  fair.Pool // in bytes
	forgotten position  // the last evicted transition of the namespaces that are not in spaces
	sweptAt   int64     // cluster time
}

// spaceHistory is one namespace's part of the History.
type spaceHistory struct {
	name    string
	recent  int              // transitions in History.changes
	reserve []machine.Change // the transitions before those; never modified in place
	evicted position         // all transitions after this position are retained
}

// NewHistory returns an empty history that starts after the given log index.
func NewHistory(index uint64) History {
	return History{
		changes:   ring.New[machine.Change](historyLength),
		spaces:    make(map[string]*spaceHistory),
		reserves:  fair.Pool{Capacity: historyBytes},
		forgotten: endOfEntry(index),
	}
}

// Add appends transitions and evicts the oldest ones to stay within the limits.
func (h *History) Add(changes []machine.Change) {
	for i := range changes {
		c := &changes[i]
		if c.At-h.sweptAt > int64(reservedTime) {
			h.sweep(c.At)
		}
		h.spaceOf(c.Namespace).recent++
		h.bytes += changeBytes(c)
		for n := h.changes.Len(); n == historyLength || n > 0 && h.bytes > historyBytes; n-- {
			h.displace(h.changes.At(0))
			h.changes.DropOldest()
		}
		h.changes.Add(*c)
	}
}

func (h *History) spaceOf(ns string) *spaceHistory {
	sp := h.spaces[ns]
	if sp == nil {
		sp = &spaceHistory{name: strings.Clone(ns), evicted: h.forgotten} // ns is part of a lock's key
		h.spaces[sp.name] = sp
	}
	return sp
}

// displace moves the oldest transition to the reserve of its namespace, or evicts it.
func (h *History) displace(c *machine.Change) {
	h.bytes -= changeBytes(c)
	sp := h.spaces[c.Namespace]
	sp.recent--
	for len(sp.reserve) > 0 && len(sp.reserve)+sp.recent >= reservedLength {
		h.shrinkReserve(sp)
	}
	// Large transitions can fill the history long before they reach reservedLength.
	if sp.recent >= reservedLength || sp.recent == h.changes.Len() && len(sp.reserve) == 0 {
		sp.evicted = positionOf(c)
		return
	}
	sp.reserve = append(sp.reserve, *c)
	h.reserves.Add(sp.name, changeBytes(c))
	for largest, overdrawn := h.reserves.Overdrawn(); overdrawn; largest, overdrawn = h.reserves.Overdrawn() {
		h.shrinkReserve(h.spaces[largest])
	}
}

// shrinkReserve evicts the oldest transition of a reserve, and forgets a namespace that has no
// transition left.
func (h *History) shrinkReserve(sp *spaceHistory) {
	oldest := &sp.reserve[0]
	sp.evicted = positionOf(oldest)
	h.reserves.Add(sp.name, -changeBytes(oldest))
	sp.reserve = sp.reserve[1:]
	if len(sp.reserve) > 0 {
		return
	}
	sp.reserve = nil
	if sp.recent == 0 {
		delete(h.spaces, sp.name)
		if h.forgotten.before(sp.evicted) {
			h.forgotten = sp.evicted
		}
	}
}

// sweep evicts old transitions from the reserves, so that idle namespaces have no share.
func (h *History) sweep(now int64) {
	h.sweptAt = now
	for _, sp := range h.spaces {
		for len(sp.reserve) > 0 && now-sp.reserve[0].At > int64(reservedTime) {
			h.shrinkReserve(sp)
		}
	}
}

func changeBytes(c *machine.Change) int {
	return changeOverhead + len(c.Namespace) + len(c.Name) + len(c.Owner) + len(c.Reason) + len(c.Value)
}

// Since returns the transitions at or after cluster time t, oldest first. The sequence reads a copy
// of the history, so any goroutine may use it.
func (h *History) Since(t int64) iter.Seq[*machine.Change] {
	changes := h.changes
	first := sort.Search(changes.Len(), func(i int) bool { return changes.At(i).At >= t })
	return func(yield func(*machine.Change) bool) {
		for i := first; i < changes.Len() && yield(changes.At(i)); i++ {
		}
	}
}

// Changes holds the retained transitions of one namespace. Any goroutine may read it.
type Changes struct {
	spaceHistory
	all ring.Buffer[machine.Change] // of all namespaces
}

// Of returns the current transitions of a namespace.
func (h *History) Of(ns string) *Changes {
	if sp := h.spaces[ns]; sp != nil {
		return &Changes{spaceHistory: *sp, all: h.changes}
	}
	return &Changes{spaceHistory: spaceHistory{evicted: h.forgotten}}
}

// after returns up to limit transitions after position p, oldest first. complete reports whether
// all transitions after p are still retained.
func (h *Changes) after(p position, prefix string, limit int) (found []*machine.Change, complete bool) {
	collect := func(length int, at func(int) *machine.Change) {
		first := sort.Search(length, func(i int) bool { return p.before(positionOf(at(i))) })
		for i := first; i < length && len(found) < limit; i++ {
			if c := at(i); c.Namespace == h.name && strings.HasPrefix(c.Name, prefix) {
				found = append(found, c)
			}
		}
	}
	collect(len(h.reserve), func(i int) *machine.Change { return &h.reserve[i] })
	collect(h.all.Len(), h.all.At)
	return found, !p.before(h.evicted)
}
