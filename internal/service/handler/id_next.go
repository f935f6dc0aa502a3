package handler

import (
	"errors"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

func init() {
	bindComposed(verb.IDNext, machine.KindSeqAlloc, buildNext, composeNext)
}

func tooManyTexts(n int) *coorddv1.Error {
	return Errorf(coorddv1.CodeCountTooLarge,
		"too many IDs for one response: %d (limit %d); use id.alloc to allocate a range", n, verb.MaxIDTexts)
}

// textFormat specifies how the numbers of a range are formatted as IDs.
type textFormat struct {
	purpose machine.Purpose
	write   func(n int64, r *machine.RangeReply) (string, error)
}

var textFormats = map[string]textFormat{
	idgen.FormatUUID: {machine.ForUUIDs, func(n int64, r *machine.RangeReply) (string, error) {
		return idgen.V8(uint64(n), r.Domain, uint32(r.SequenceID)).String(), nil
	}},
	idgen.FormatUUID7: {machine.ForUUID7s, func(n int64, r *machine.RangeReply) (string, error) {
		u, err := idgen.V7(r.Stamp, uint64(n), r.Domain)
		return u.String(), err
	}},
	idgen.FormatInt: {write: func(n int64, _ *machine.RangeReply) (string, error) { return idgen.EncodeInt(n), nil }},
	idgen.FormatBase32: {write: func(n int64, _ *machine.RangeReply) (string, error) {
		return idgen.EncodeBase32(uint64(n)), nil
	}},
	idgen.FormatBase62: {write: func(n int64, _ *machine.RangeReply) (string, error) {
		return idgen.EncodeBase62(uint64(n)), nil
	}},
	idgen.FormatReversed: {write: func(n int64, _ *machine.RangeReply) (string, error) {
		v, err := idgen.Reverse(n)
		return v.String(), err
	}},
}

// formatOf returns the name of the requested format.
func formatOf(m *coorddv1.IdNextRequest) string {
	if m.Format == "" {
		return idgen.FormatUUID
	}
	return m.Format
}

func buildNext(op operation, m *coorddv1.IdNextRequest) (machine.Body, *coorddv1.Error) {
	name := formatOf(m)
	f, ok := textFormats[name]
	switch {
	case name == idgen.FormatSnowflake, name == idgen.FormatInt53:
		return nil, BadRequest("format %s is not generated from a sequence; lease a worker ID with worker.acquire", name)
	case !ok:
		return nil, BadRequest("invalid format %s: must be one of uuid, uuid7, int, base32, base62, reversed; "+
			"snowflake and int53 come from a worker pool", document.Quote(name))
	case m.Count > verb.MaxIDTexts:
		return nil, tooManyTexts(int(m.Count))
	}
	if bad := checkV7Name(f.purpose, op.name); bad != nil {
		return nil, bad
	}
	return &machine.SeqAlloc{Count: int64(max(1, m.Count)), Purpose: f.purpose, Make: f.purpose != machine.ForUUID7s}, nil
}

// composeNext formats the IDs of a range. It depends only on the request and the cached reply, so a
// retry returns the same IDs.
func composeNext(req *coorddv1.IdNextRequest, r *machine.Reply) (*coorddv1.IdNextReply, *coorddv1.Error) {
	x, f := r.Range, textFormats[formatOf(req)]
	m := &coorddv1.IdNextReply{Index: r.Index, Ids: make([]string, 0, x.Count)}
	for i := range x.Count {
		id, err := f.write(x.Lo+i*x.Step, x)
		if err != nil {
			code := coorddv1.CodeBadRequest
			if errors.Is(err, idgen.ErrTimeOverflow) {
				code = coorddv1.CodeTimeOverflow
			}
			return nil, Errorf(code, "%s", document.SingleLine(strings.TrimPrefix(err.Error(), "idgen: ")))
		}
		m.Ids = append(m.Ids, id)
	}
	return m, nil
}
