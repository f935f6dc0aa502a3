package service

import (
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/machine"
)

func fillCreate(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.SequenceCreateRequest)
	s := &machine.SeqCreate{Cycle: m.Cycle, HasMin: m.Min != nil, HasMax: m.Max != nil && *m.Max == 0, HasStart: m.Start != nil, Dense: m.Dense}
	switch {
	case m.Step != nil && *m.Step == 0:
		return badRequest("step 0 leads nowhere: give a positive one, or a negative one for a descending sequence")
	case m.MaxRange != nil && *m.MaxRange <= 0:
		return badRequest("max_range %d is not positive", *m.MaxRange)
	case m.Dense && m.Cycle:
		return badRequest("a dense sequence does not cycle: a number of it that was confirmed is never given again")
	case m.Dense && m.Order == coorddv1.Order_CACHED:
		return badRequest("a dense sequence is not CACHED: its numbers are reserved one by one")
	}
	switch m.Order {
	case coorddv1.Order_ORDER_UNSPECIFIED, coorddv1.Order_CACHED:
	case coorddv1.Order_STRICT:
		s.Strict = true
	default:
		return badRequest("order %d is unknown", m.Order)
	}
	s.Min, s.Max, s.Step = m.GetMin(), m.GetMax(), m.GetStep()
	s.Start, s.MaxRange = m.GetStart(), m.GetMaxRange()
	c.Body = s
	return nil
}

func fillAlloc(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.SequenceAllocRequest)
	count := m.Count
	if count == 0 {
		count = 1
	}
	switch {
	case count < 0:
		return badRequest("count %d is negative", count)
	case m.MinCount < 0 || m.MinCount > count:
		return badRequest("min_count %d is not between 0 and count %d", m.MinCount, count)
	}
	a := &machine.SeqAlloc{Count: count, MinCount: m.MinCount}
	switch m.Purpose {
	case coorddv1.Purpose_PURPOSE_UNSPECIFIED, coorddv1.Purpose_NUMBER:
	case coorddv1.Purpose_UUID:
		a.Purpose = machine.ForUUIDs
	case coorddv1.Purpose_UUID7:
		a.Purpose = machine.ForUUID7s
	default:
		return badRequest("purpose %d is unknown", m.Purpose)
	}
	if bad := checkV7Name(a.Purpose, c.Name); bad != nil {
		return bad
	}
	c.Body = a
	return nil
}

// checkV7Name keeps a permission on the name of a sequence of one's own from reaching the cluster's counter of version 7.
func checkV7Name(p machine.Purpose, name string) *coorddv1.Error {
	if p == machine.ForUUID7s && name != machine.V7Name {
		return badRequest("UUIDs of version 7 come from one sequence of the cluster: the subject's name is %s, not %s", machine.V7Name, document.Quote(name))
	}
	return nil
}

func fillAdvance(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	c.Body = &machine.SeqAdvance{To: pm.(*coorddv1.SequenceAdvanceRequest).To}
	return nil
}

func fillConfirm(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.SequenceConfirmRequest)
	if m.Fence == 0 {
		return badRequest("fence is missing: it is that of the reservation")
	}
	c.Body = &machine.SeqConfirm{Number: m.Number, Fence: m.Fence, GiveBack: m.GiveBack}
	return nil
}

func replySequence(_ *Service, _ *call, r *machine.Reply) proto.Message {
	m := &coorddv1.SequenceReply{Index: r.Index}
	if r.Seq != nil {
		m.Sequence = sequence(r.Seq)
	}
	return m
}

func replyRange(_ *Service, _ *call, r *machine.Reply) proto.Message {
	x := r.Range
	return &coorddv1.SequenceAllocReply{Index: r.Index, Lo: x.Lo, Count: x.Count, Step: x.Step,
		SequenceId: x.SequenceID, Generation: x.Generation, Domain: uint32(x.Domain)}
}

func replyReserve(_ *Service, _ *call, r *machine.Reply) proto.Message {
	x := r.Number
	return &coorddv1.SequenceReserveReply{Index: r.Index, Number: x.Number, Fence: x.Fence, SequenceId: x.SequenceID, Generation: x.Generation}
}

func replyConfirm(_ *Service, _ *call, r *machine.Reply) proto.Message {
	m := &coorddv1.SequenceConfirmReply{Index: r.Index, State: coorddv1.SequenceConfirmReply_CONFIRMED}
	if r.Number.GivenBack {
		m.State = coorddv1.SequenceConfirmReply_GIVEN_BACK
	}
	return m
}

func sequence(x *machine.SeqInfo) *coorddv1.Sequence {
	order := coorddv1.Order_CACHED
	if x.Strict {
		order = coorddv1.Order_STRICT
	}
	return &coorddv1.Sequence{Name: x.Name, SequenceId: x.SequenceID, Generation: x.Generation, Next: x.Next, Remaining: x.Remaining,
		Min: x.Min, Max: x.Max, Step: x.Step, Start: x.Start, Cycle: x.Cycle, Order: order, MaxRange: x.MaxRange,
		Dense: x.Dense, Reserved: x.Reserved, Returned: x.Returned, Restored: x.Restored}
}

func readSequence(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	if bad := reached(v, minIndex(q.request)); bad != nil {
		return nil, bad
	}
	x, ok := v.Sequence(q.ns, q.name)
	if !ok {
		return nil, noSequence(q.ns, q.name)
	}
	return &coorddv1.SequenceReply{Index: v.Index(), Sequence: sequence(&x)}, nil
}

func noSequence(ns, name string) *coorddv1.Error {
	return refuse(coorddv1.CodeSeqNotFound, "there is no sequence %s in namespace %s", document.Quote(name), ns)
}

func readSequences(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.SequenceListRequest)
	p, bad := q.page(r.Prefix, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	found := v.Sequences(q.ns, p.prefix, p.after, p.size+1)
	m := &coorddv1.SequenceListReply{Index: v.Index()}
	m.Sequences, m.NextPageToken = fill(&p, found, sequence, func(x *machine.SeqInfo) string { return x.Name })
	return m, nil
}
