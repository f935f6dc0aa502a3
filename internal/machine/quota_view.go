package machine

import "slices"

// QuotaInfo describes the usage and the quota of a namespace. An unset limit is NoQuota.
type QuotaInfo struct {
	Namespace string
	Usage     Amounts
	Bytes     BytesByKind
	Own       Amounts // the limits in the namespace's own record
	Quota     Amounts // Own, completed from the default record
}

// Explicit reports whether the namespace has its own record.
func (q *QuotaInfo) Explicit() bool { return q.Own != unlimited }

// Limits returns the limits in effect: the quota, completed from the built-in limits.
func (q *QuotaInfo) Limits() Amounts { return q.Quota.Or(BuiltInLimits()) }

// Quota describes a namespace, or the default record, without a scan. The view must come from Live.
func (v *View) Quota(ns string) QuotaInfo {
	q := QuotaInfo{Namespace: ns, Own: v.s.quotas.own(ns), Quota: *v.s.quotas.of(ns)}
	if sp, ok := v.m.spaces[ns]; ok {
		q.Bytes = v.s.bytesByKind(sp)
		marks, _ := v.s.marksIn.Get(ns)
		q.Usage = Amounts{
			ResourceSessions:    int64(sp.sessions),
			ResourceHolds:       int64(sp.holds),
			ResourceWaiters:     int64(sp.waiters),
			ResourceMarks:       int64(marks),
			ResourceTakes:       int64(sp.remembered),
			ResourceJobs:        int64(sp.jobs),
			ResourceShardGroups: int64(sp.groups),
			ResourceBytes:       sp.bytes,
		}
	}
	return q
}

// Quotas describes, in order, the first limit namespaces that store anything or have a record, and
// that sort after the given one. The default record is not included. The view must come from Live.
func (v *View) Quotas(after string, limit int) []QuotaInfo {
	names := v.Namespaces(after, limit)
	end := len(names) + limit
	v.s.quotas.records.Ascend(after+"\x00", func(ns string, _ *quotaRecord) bool {
		if ns != DefaultQuota {
			names = append(names, ns)
		}
		return len(names) < end
	})
	slices.Sort(names)
	names = slices.Compact(names)
	infos := make([]QuotaInfo, min(len(names), limit))
	for i := range infos {
		infos[i] = v.Quota(names[i])
	}
	return infos
}
