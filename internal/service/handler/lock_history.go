package handler

import (
	"iter"
	"math"
	"sort"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/ring"
	"github.com/coordd/coordd/internal/verb"
)

func init() {
	bindScan(verb.LockChanges, readChanges)
}

// Limits on the number and total size of the transitions that a member retains.
const (
	historyLength  = 16_384
	historyBytes   = 4 << 20
	changeOverhead = 176 // size of a transition, excluding its strings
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
// resend transitions that the old one may not have published. A copy is unaffected by later
// changes.
type History struct {
	changes ring.Buffer[machine.Change]
	bytes   int
	evicted position // all transitions after this position are retained
}

// NewHistory returns an empty history that starts after the given log index.
func NewHistory(index uint64) History {
	return History{changes: ring.New[machine.Change](historyLength), evicted: endOfEntry(index)}
}

// Add appends transitions and evicts the oldest ones to stay within the limits.
func (h *History) Add(changes []machine.Change) {
	for i := range changes {
		c := &changes[i]
		h.bytes += changeBytes(c)
		for n := h.changes.Len(); n == historyLength || n > 0 && h.bytes > historyBytes; n-- {
			oldest := h.changes.At(0)
			h.evicted = positionOf(oldest)
			h.bytes -= changeBytes(oldest)
			h.changes.DropOldest()
		}
		h.changes.Add(*c)
	}
}

func changeBytes(c *machine.Change) int {
	return changeOverhead + len(c.Namespace) + len(c.Name) + len(c.Owner) + len(c.Reason) + len(c.Value)
}

// first returns the index of the first transition for which passes returns true. passes must also
// return true for all later transitions.
func (h *History) first(passes func(*machine.Change) bool) int {
	return sort.Search(h.changes.Len(), func(i int) bool { return passes(h.changes.At(i)) })
}

// Since returns the transitions at or after cluster time t, oldest first. The sequence reads a copy
// of the history, so any goroutine may use it.
func (h *History) Since(t int64) iter.Seq[*machine.Change] {
	changes, first := h.changes, h.first(func(c *machine.Change) bool { return c.At >= t })
	return func(yield func(*machine.Change) bool) {
		for i := first; i < changes.Len() && yield(changes.At(i)); i++ {
		}
	}
}

// after returns up to limit lock transitions in a namespace after position p, oldest first.
// complete reports whether all transitions after p are still retained.
func (h *History) after(p position, ns, prefix string, limit int) (found []*machine.Change, complete bool) {
	for i := h.first(func(c *machine.Change) bool { return p.before(positionOf(c)) }); i < h.changes.Len() &&
		len(found) < limit; i++ {
		if c := h.changes.At(i); c.Namespace == ns && strings.HasPrefix(c.Name, prefix) {
			found = append(found, c)
		}
	}
	return found, !p.before(h.evicted)
}

func readChanges(
	op operation, v machine.Reader, r *coorddv1.LockChangesRequest,
) (*coorddv1.LockChangesReply, *coorddv1.Error) {
	after := position{r.AfterIndex, r.AfterOrdinal}
	switch {
	case r.AfterOrdinal == 0:
		after = endOfEntry(r.AfterIndex)
	case r.AfterIndex == 0:
		return nil, BadRequest("after_ordinal requires after_index; set both from the last transition received")
	}
	p, bad := op.page(r.Prefix, r.PageSize, "")
	if bad != nil {
		return nil, bad
	}
	m := &coorddv1.LockChangesReply{Index: v.Index()}
	found, complete := op.history.after(after, op.ns, p.prefix, p.size+1)
	// An index beyond the applied index cannot come from this log, so report the result as
	// incomplete.
	m.Complete = complete && r.AfterIndex <= m.Index
	for i, c := range found {
		t := ChangeMessage(c)
		m.More = i == p.size || !p.fits(t, i == 0)
		if m.More {
			break
		}
		m.Changes = append(m.Changes, t)
	}
	return m, nil
}

func transition(t *machine.Transition) *coorddv1.Transition {
	return &coorddv1.Transition{
		Number:  t.Number,
		Kind:    coorddv1.Transition_Kind(t.Kind),
		At:      t.At,
		Index:   t.Index,
		Session: t.Session,
		Owner:   t.Owner,
		Ticket:  t.Ticket,
		Fence:   t.Fence,
		Mode:    coorddv1.Mode(t.Mode),
		Count:   t.Count,
		Until:   t.Until,
		Reason:  t.Reason,
	}
}

// ChangeMessage converts a transition, including its lock name and position.
func ChangeMessage(c *machine.Change) *coorddv1.Transition {
	m := transition(&c.Transition)
	m.Name = c.Name
	m.Value = c.Value
	m.Ordinal = c.Ordinal
	return m
}
