package handler

import (
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

func init() {
	bindScan(verb.IDInspect, readInspect)
	bindScan(verb.IDWhose, readWhose)
}

// readInspect decodes an ID and looks up its origin if the ID contains enough information.
func readInspect(
	op operation, v machine.Reader, r *coorddv1.IdInspectRequest,
) (*coorddv1.IdInspectReply, *coorddv1.Error) {
	if r.Id == "" {
		return nil, BadRequest("id is required")
	}
	p, err := idgen.Inspect(r.Id, r.Format)
	if err != nil {
		return nil, BadRequest("%s", document.SingleLine(err.Error()))
	}
	m := &coorddv1.IdInspectReply{
		Index:  v.Index(),
		Origin: &coorddv1.IdOrigin{},
		Parts: &coorddv1.IdParts{
			Id:         r.Id,
			Layout:     p.Layout,
			Number:     p.Number,
			Domain:     uint32(p.Domain),
			SequenceId: p.SequenceID,
			Worker:     uint32(p.Worker),
			Step:       uint32(p.Step),
			OwnDomain:  p.Domain != 0 && p.Domain == v.Domain(),
		},
	}
	if !p.Time.IsZero() {
		m.Parts.Time = p.Time.UTC().Format(time.RFC3339Nano)
	}
	if !m.Parts.OwnDomain {
		return m, nil // the ID is not in this cluster's allocation history
	}
	switch p.Layout {
	case idgen.LayoutUUID8:
		m.Origin = origin(v.WhoseUUID(op.ns, p.SequenceID, p.Number))
	case idgen.FormatUUID7:
		m.Origin = origin(v.WhoseUUID7(op.ns, p.Number))
	}
	return m, nil
}

// readWhose looks up the recipient of a sequence number.
func readWhose(op operation, v machine.Reader, r *coorddv1.IdWhoseRequest) (*coorddv1.IdWhoseReply, *coorddv1.Error) {
	id := r.SequenceId
	if id == 0 {
		x, ok := v.Sequence(op.ns, op.name)
		if !ok {
			return nil, noSequence(op.ns, op.name)
		}
		id = x.SequenceID
	}
	return &coorddv1.IdWhoseReply{
		Index:  v.Index(),
		Origin: origin(v.Whose(op.ns, op.name, id, r.Generation, r.Number)),
	}, nil
}

// origin converts an allocation history record. known is false if no record was found.
func origin(o machine.Origin, known bool) *coorddv1.IdOrigin {
	if !known {
		return &coorddv1.IdOrigin{}
	}
	return &coorddv1.IdOrigin{
		Known:      true,
		Index:      o.Index,
		Session:    o.Session,
		Owner:      o.Owner,
		At:         o.At,
		Wall:       wallText(o.Wall),
		Name:       o.Name,
		Lo:         o.Lo,
		Count:      o.Count,
		Step:       o.Step,
		Generation: o.Generation,
		Worker:     o.Worker,
		TsLo:       o.TsLo,
		TsHi:       o.TsHi,
	}
}
