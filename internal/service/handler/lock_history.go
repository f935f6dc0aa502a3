package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindScan(verb.LockChanges, readChanges)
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
	found, complete := op.history.after(after, p.prefix, p.size+1)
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
