package handler

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindCommand(verb.QuotaSet, machine.KindQuotaSet, buildQuotaSet, replyQuotaSet)
	bindRead(verb.QuotaGet, readQuota)
}

// resourceField returns the field that is named after a resource.
func resourceField(m proto.Message, r machine.Resource) protoreflect.FieldDescriptor {
	return m.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(r.String()))
}

func buildQuotaSet(_ operation, m *coorddv1.QuotaSetRequest) (machine.Body, *coorddv1.Error) {
	body := &machine.QuotaSet{Namespace: m.Namespace, Limits: machine.NoQuotas(), Reset: m.Reset_}
	for r := range machine.NumResources {
		field := resourceField(m, r)
		if !m.ProtoReflect().Has(field) {
			continue
		}
		limit := m.ProtoReflect().Get(field).Uint()
		if limit >= machine.NoQuota {
			return nil, BadRequest("invalid %s %d: the value is too large; use reset to remove a limit", r, limit)
		}
		body.Limits[r] = int64(limit)
	}
	if code, bad := body.Check(); bad != "" {
		return nil, Errorf(code.String(), "%s", bad)
	}
	return body, nil
}

func replyQuotaSet(_ operation, r *machine.Reply) *coorddv1.QuotaSetReply {
	return &coorddv1.QuotaSetReply{Index: r.Index}
}

func readQuota(op operation, v machine.Reader, _ *coorddv1.QuotaGetRequest) (*coorddv1.QuotaGetReply, *coorddv1.Error) {
	q := v.Quota(op.ns)
	return &coorddv1.QuotaGetReply{Index: v.Index(), Quota: Quota(&q)}, nil
}

// ListQuotas serves quota.list. The view must come from Live.
func ListQuotas(node Node, v machine.Reader, r *coorddv1.QuotaListRequest) (proto.Message, *coorddv1.Error) {
	op := operation{node: node, verb: verb.QuotaList}
	p, bad := op.page("", r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	var found []machine.QuotaInfo
	if defaults := v.Quota(machine.DefaultQuota); defaults.Explicit() && p.after == "" {
		found = append(found, defaults) // the name sorts before every namespace
	}
	found = append(found, v.Quotas(p.after, p.size+1)...)
	m := &coorddv1.QuotaListReply{Index: v.Index()}
	m.Quotas, m.NextPageToken = paginate(&p, found, Quota, func(q *machine.QuotaInfo) string { return q.Namespace })
	return m, nil
}

// Quota converts the usage and the limits of a namespace.
func Quota(q *machine.QuotaInfo) *coorddv1.NamespaceQuota {
	return &coorddv1.NamespaceQuota{
		Namespace:   q.Namespace,
		Usage:       quotaAmounts(q.Usage),
		Limits:      quotaAmounts(q.Limits()),
		Own:         quotaAmounts(q.Own),
		BytesByKind: quotaBytes(&q.Bytes),
	}
}

func quotaAmounts(a machine.Amounts) *coorddv1.QuotaAmounts {
	m := new(coorddv1.QuotaAmounts)
	for r := range machine.NumResources {
		if a[r] != machine.NoQuota {
			m.ProtoReflect().Set(resourceField(m, r), protoreflect.ValueOfUint64(uint64(a[r])))
		}
	}
	return m
}

func quotaBytes(b *machine.BytesByKind) *coorddv1.QuotaBytes {
	m := new(coorddv1.QuotaBytes)
	fields := m.ProtoReflect().Descriptor().Fields()
	for k := range machine.NumByteKinds {
		m.ProtoReflect().Set(fields.ByName(protoreflect.Name(k.String())), protoreflect.ValueOfUint64(uint64(b[k])))
	}
	return m
}
