package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.IDCreate, machine.KindSeqCreate, buildCreate, replySequence)
	bindCommand(verb.IDAlloc, machine.KindSeqAlloc, buildAlloc, replyRange)
	bindCommand(verb.IDAdvance, machine.KindSeqAdvance, buildAdvance, replySequence)
	bindCommand(verb.IDDelete, machine.KindSeqDelete, noBody[*coorddv1.SequenceRequest], replySequence)
	bindCommand(verb.IDReserve, machine.KindSeqReserve, noBody[*coorddv1.SequenceReserveRequest], replyReserve)
	bindCommand(verb.IDConfirm, machine.KindSeqConfirm, buildConfirm, replyConfirm)
	bindRead(verb.IDGet, readSequence)
	bindScan(verb.IDList, readSequences)
}

func buildCreate(_ operation, m *coorddv1.SequenceCreateRequest) (machine.Body, *coorddv1.Error) {
	s := &machine.SeqCreate{
		Cycle:    m.Cycle,
		HasMin:   m.Min != nil,
		HasMax:   m.Max != nil && *m.Max == 0,
		HasStart: m.Start != nil,
		Dense:    m.Dense,
	}
	switch {
	case m.Step != nil && *m.Step == 0:
		return nil, BadRequest("step must not be 0; use a positive step, or a negative one for a descending sequence")
	case m.MaxRange != nil && *m.MaxRange <= 0:
		return nil, BadRequest("invalid max_range %d: must be positive", *m.MaxRange)
	case m.Dense && m.Cycle:
		return nil, BadRequest("a gapless (dense) sequence cannot cycle: confirmed numbers are never reissued")
	case m.Dense && m.Order == coorddv1.Order_CACHED:
		return nil, BadRequest("a gapless (dense) sequence cannot be CACHED: its numbers are reserved individually")
	}
	switch m.Order {
	case coorddv1.Order_ORDER_UNSPECIFIED, coorddv1.Order_CACHED:
	case coorddv1.Order_STRICT:
		s.Strict = true
	default:
		return nil, BadRequest("unknown order %d", m.Order)
	}
	s.Min = m.GetMin()
	s.Max = m.GetMax()
	s.Step = m.GetStep()
	s.Start = m.GetStart()
	s.MaxRange = m.GetMaxRange()
	return s, nil
}

func buildAlloc(op operation, m *coorddv1.SequenceAllocRequest) (machine.Body, *coorddv1.Error) {
	count := m.Count
	if count == 0 {
		count = 1
	}
	switch {
	case count < 0:
		return nil, BadRequest("invalid count %d: must not be negative", count)
	case m.MinCount < 0 || m.MinCount > count:
		return nil, BadRequest("invalid min_count %d: must be between 0 and count (%d)", m.MinCount, count)
	}
	a := &machine.SeqAlloc{Count: count, MinCount: m.MinCount}
	switch m.Purpose {
	case coorddv1.Purpose_PURPOSE_UNSPECIFIED, coorddv1.Purpose_NUMBER:
	case coorddv1.Purpose_UUID:
		a.Purpose = machine.ForUUIDs
	case coorddv1.Purpose_UUID7:
		a.Purpose = machine.ForUUID7s
	default:
		return nil, BadRequest("unknown purpose %d", m.Purpose)
	}
	if bad := checkV7Name(a.Purpose, op.name); bad != nil {
		return nil, bad
	}
	return a, nil
}

// checkV7Name validates the sequence name, so that permission for another sequence does not grant
// access to the cluster's version 7 counter.
func checkV7Name(p machine.Purpose, name string) *coorddv1.Error {
	if p == machine.ForUUID7s && name != machine.V7Name {
		return BadRequest("version 7 UUIDs use one cluster-wide sequence: the name must be %s, got %s",
			machine.V7Name, document.Quote(name))
	}
	return nil
}

func buildAdvance(_ operation, m *coorddv1.SequenceAdvanceRequest) (machine.Body, *coorddv1.Error) {
	return &machine.SeqAdvance{To: m.To}, nil
}

func buildConfirm(_ operation, m *coorddv1.SequenceConfirmRequest) (machine.Body, *coorddv1.Error) {
	if m.Fence == 0 {
		return nil, BadRequest("fence is required; use the fencing token from the reservation")
	}
	return &machine.SeqConfirm{Number: m.Number, Fence: m.Fence, GiveBack: m.GiveBack}, nil
}

func replySequence(_ operation, r *machine.Reply) *coorddv1.SequenceReply {
	m := &coorddv1.SequenceReply{Index: r.Index}
	if r.Seq != nil {
		m.Sequence = sequence(r.Seq)
	}
	return m
}

func replyRange(_ operation, r *machine.Reply) *coorddv1.SequenceAllocReply {
	x := r.Range
	return &coorddv1.SequenceAllocReply{Index: r.Index, Lo: x.Lo, Count: x.Count, Step: x.Step,
		SequenceId: x.SequenceID, Generation: x.Generation, Domain: uint32(x.Domain)}
}

func replyReserve(_ operation, r *machine.Reply) *coorddv1.SequenceReserveReply {
	x := r.Number
	return &coorddv1.SequenceReserveReply{
		Index:      r.Index,
		Number:     x.Number,
		Fence:      x.Fence,
		SequenceId: x.SequenceID,
		Generation: x.Generation,
	}
}

func replyConfirm(_ operation, r *machine.Reply) *coorddv1.SequenceConfirmReply {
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
	return &coorddv1.Sequence{
		Name:       x.Name,
		SequenceId: x.SequenceID,
		Generation: x.Generation,
		Next:       x.Next,
		Remaining:  x.Remaining,
		Min:        x.Min,
		Max:        x.Max,
		Step:       x.Step,
		Start:      x.Start,
		Cycle:      x.Cycle,
		Order:      order,
		MaxRange:   x.MaxRange,
		Dense:      x.Dense,
		Reserved:   x.Reserved,
		Returned:   x.Returned,
		Restored:   x.Restored,
	}
}

func readSequence(op operation, v machine.Reader, r *coorddv1.SequenceRequest) (*coorddv1.SequenceReply, *coorddv1.Error) {
	if bad := checkMinIndex(v, r.MinIndex); bad != nil {
		return nil, bad
	}
	x, ok := v.Sequence(op.ns, op.name)
	if !ok {
		return nil, noSequence(op.ns, op.name)
	}
	return &coorddv1.SequenceReply{Index: v.Index(), Sequence: sequence(&x)}, nil
}

func noSequence(ns, name string) *coorddv1.Error {
	return Errorf(coorddv1.CodeSeqNotFound, "sequence %s not found in namespace %s", document.Quote(name), ns)
}

func readSequences(
	op operation, v machine.Reader, r *coorddv1.SequenceListRequest,
) (*coorddv1.SequenceListReply, *coorddv1.Error) {
	p, search, bad := op.searchPage(r.Prefix, r.Contains, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	found := v.SearchSequences(op.ns, p.prefix, search, p.after, p.size+1)
	m := &coorddv1.SequenceListReply{Index: v.Index()}
	m.Sequences, m.NextPageToken = paginate(&p, found, sequence, func(x *machine.SeqInfo) string { return x.Name })
	return m, nil
}
