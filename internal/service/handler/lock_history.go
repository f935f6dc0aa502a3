package service

import (
	"math"
	"sort"
	"strings"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/ring"
)

// What a member remembers of transitions: so many, in so much memory.
const (
	historyLength = 16_384
	historyBytes  = 4 << 20
	bareChange    = 176 // bytes of one without its texts
)

// place is one among the transitions of all locks, which stand in the same order on every member.
type place struct {
	index   uint64 // of the entry
	ordinal uint32 // among its transitions
}

// allOf is the place behind all transitions of an entry.
func allOf(index uint64) place { return place{index, math.MaxUint32} }

func placeOf(c *machine.Change) place { return place{c.Index, c.Ordinal} }

func (p place) before(o place) bool {
	return p.index < o.index || p.index == o.index && p.ordinal < o.ordinal
}

// history has the last transitions of all locks. A new leader tells those once more that the old one may not have told, and lock.changes
// is answered from it. A copy stays what it is.
type history struct {
	changes ring.Buffer[machine.Change]
	bytes   int
	gone    place // what is behind it is remembered
}

// newHistory begins behind an entry.
func newHistory(index uint64) history {
	return history{changes: ring.New[machine.Change](historyLength), gone: allOf(index)}
}

func (h *history) add(changes []machine.Change) {
	for i := range changes {
		c := &changes[i]
		h.bytes += changeBytes(c)
		for n := h.changes.Len(); n == historyLength || n > 0 && h.bytes > historyBytes; n-- {
			oldest := h.changes.At(0)
			h.gone = placeOf(oldest)
			h.bytes -= changeBytes(oldest)
			h.changes.DropOldest()
		}
		h.changes.Add(*c)
	}
}

func changeBytes(c *machine.Change) int {
	return bareChange + len(c.Namespace) + len(c.Name) + len(c.Owner) + len(c.Reason) + len(c.Value)
}

// first returns which is the first one that passes; those behind it do too.
func (h *history) first(passes func(*machine.Change) bool) int {
	return sort.Search(h.changes.Len(), func(i int) bool { return passes(h.changes.At(i)) })
}

// since returns those that are not older than a cluster time, oldest first.
func (h *history) since(t int64) (found []machine.Change) {
	for i := h.first(func(c *machine.Change) bool { return c.At >= t }); i < h.changes.Len(); i++ {
		found = append(found, *h.changes.At(i))
	}
	return found
}

// behind returns the first transitions of a namespace's locks behind a place, oldest first, and whether none is forgotten.
func (h *history) behind(p place, ns, prefix string, limit int) (found []*machine.Change, complete bool) {
	for i := h.first(func(c *machine.Change) bool { return p.before(placeOf(c)) }); i < h.changes.Len() && len(found) < limit; i++ {
		if c := h.changes.At(i); c.Namespace == ns && strings.HasPrefix(c.Name, prefix) {
			found = append(found, c)
		}
	}
	return found, !p.before(h.gone)
}

func readChanges(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.LockChangesRequest)
	after := place{r.AfterIndex, r.AfterOrdinal}
	switch {
	case r.AfterOrdinal == 0:
		after = allOf(r.AfterIndex)
	case r.AfterIndex == 0:
		return nil, badRequest("after_ordinal goes with after_index: both are those of the last transition that is known")
	}
	p, bad := q.page(r.Prefix, r.PageSize, "")
	if bad != nil {
		return nil, bad
	}
	m := &coorddv1.LockChangesReply{Index: v.Index()}
	found, complete := q.past.behind(after, q.ns, p.prefix, p.size+1)
	m.Complete = complete && r.AfterIndex <= m.Index // else it is a place in another history
	for i, c := range found {
		t := changeMessage(c)
		if m.More = i == p.size || !p.fits(t, i == 0); m.More {
			break
		}
		m.Changes = append(m.Changes, t)
	}
	return m, nil
}
