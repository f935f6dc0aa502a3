package quota

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

const (
	defaultQuota = "*"
	// plausibleBytes is the byte quota below which the number was probably meant as MiB.
	plausibleBytes = 16 << 10
	pageSize       = 1000
)

// Set changes a quota, and adds the resulting quota and any warning to the reply.
func Set(ctx context.Context, op *client.Operator, request *coorddv1.QuotaSetRequest) (*coorddv1.QuotaSetReply, error) {
	reply := new(coorddv1.QuotaSetReply)
	if err := op.Do(ctx, verb.QuotaSet.Name, "", request, reply); err != nil {
		return nil, err
	}
	var warnings []string
	if n := request.GetBytes(); n > 0 && n < plausibleBytes {
		warnings = append(warnings, fmt.Sprintf("a quota of %d bytes is too small for normal use, because one lock "+
			"with its session needs about 2KiB: a number without a unit counts bytes, so write a size such as 32MiB", n))
	}
	if zeros := zeroLimits(request); len(zeros) > 0 {
		warnings = append(warnings, fmt.Sprintf("a limit of 0 allows nothing and does not mean unlimited (%s): "+
			"to remove a limit, reset the quota", strings.Join(zeros, ", ")))
	}
	var exceeded excess
	err := scan(ctx, op, request, func(q *coorddv1.NamespaceQuota) {
		if q.GetNamespace() == request.GetNamespace() {
			reply.Quota = q
		}
		exceeded.add(q, q.GetNamespace() != request.GetNamespace())
	})
	if exceeded.namespaces > 0 {
		warnings = append(warnings, exceeded.String())
	}
	if err != nil { // the change has succeeded, so the caller must not see a failure
		warnings = append(warnings, fmt.Sprintf("the quota is changed, but comparing it with the usage failed: %v", err))
	}
	if len(warnings) > 0 {
		reply.Warning = new(strings.Join(warnings, "; "))
	}
	return reply, nil
}

// zeroLimits returns the names of the limits that a request sets to 0.
func zeroLimits(request *coorddv1.QuotaSetRequest) (names []string) {
	m := request.ProtoReflect()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Kind() == protoreflect.Uint64Kind && m.Has(f) && m.Get(f).Uint() == 0 {
			names = append(names, string(f.Name()))
		}
	}
	return names
}

// scan visits the namespaces that a request affects. quota.get would need a permission for each
// namespace, which an operator may lack.
func scan(
	ctx context.Context, op *client.Operator, set *coorddv1.QuotaSetRequest, visit func(*coorddv1.NamespaceQuota),
) error {
	target := set.GetNamespace()
	request := &coorddv1.QuotaListRequest{PageSize: pageSize, Cluster: set.GetCluster()}
	for {
		var page coorddv1.QuotaListReply
		if err := op.Do(ctx, verb.QuotaList.Name, "", request, &page); err != nil {
			return err
		}
		for _, q := range page.GetQuotas() {
			if target == defaultQuota || q.GetNamespace() == target {
				visit(q)
			}
			if target != defaultQuota && q.GetNamespace() >= target {
				return nil
			}
		}
		request.PageToken = page.GetNextPageToken()
		if request.PageToken == "" {
			return nil
		}
	}
}

// excess counts the namespaces whose usage exceeds a limit, and describes the first one.
type excess struct {
	namespaces int
	first      string
}

// add checks a namespace. With onlyInherited, add skips the limits that the namespace sets itself.
func (e *excess) add(q *coorddv1.NamespaceQuota, onlyInherited bool) {
	limits := q.GetLimits().ProtoReflect()
	var texts []string
	fields := limits.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		used := amount(q.GetUsage(), f)
		limit := amount(q.GetLimits(), f)
		skipped := onlyInherited && q.GetOwn().ProtoReflect().Has(f)
		if limits.Has(f) && used > limit && !skipped {
			texts = append(texts, fmt.Sprintf("%s: usage %d, limit %d", f.Name(), used, limit))
		}
	}
	if len(texts) == 0 {
		return
	}
	if e.namespaces == 0 {
		e.first = fmt.Sprintf("namespace %q (%s)", q.GetNamespace(), strings.Join(texts, "; "))
	}
	e.namespaces++
}

func (e *excess) String() string {
	others := ""
	if e.namespaces > 1 {
		others = fmt.Sprintf(" and of %d more", e.namespaces-1)
	}
	return fmt.Sprintf("the quota is below the usage of %s%s: "+
		"requests that add to that usage fail with QUOTA until the usage falls", e.first, others)
}

func amount(a *coorddv1.QuotaAmounts, f protoreflect.FieldDescriptor) uint64 {
	return a.ProtoReflect().Get(f).Uint()
}
