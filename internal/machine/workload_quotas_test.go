package machine

func quotaCommand(ns string, r Resource, limit int64) Command {
	b := &QuotaSet{Namespace: ns, Limits: NoQuotas()}
	b.Limits[r] = limit
	return Command{Kind: KindQuotaSet, Body: b}
}

func resetQuotaCommand(ns string) Command {
	return Command{Kind: KindQuotaSet, Body: &QuotaSet{Namespace: ns, Limits: NoQuotas(), Reset: true}}
}

// quotaVerb sets a limit close to the current usage, or resets a quota.
func (w *workload) quotaVerb() Command {
	ns := []string{"ns", DefaultQuota}[w.pick(2)]
	usage := w.m.Live().Quota("ns").Usage
	switch w.pick(4) {
	case 0:
		return quotaCommand(ns, ResourceBytes, usage[ResourceBytes]+int64(w.pick(200)-20)*50)
	case 1:
		r := Resource(w.pick(int(ResourceBytes)))
		return quotaCommand(ns, r, usage[r]+int64(w.pick(4)-1))
	}
	return resetQuotaCommand(ns)
}
