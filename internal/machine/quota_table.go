package machine

import (
	"fmt"
	"math"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// Resource identifies what a quota limits. The order is part of the command and snapshot formats.
type Resource uint8

// The resources of a namespace.
const (
	ResourceSessions Resource = iota
	ResourceHolds
	ResourceWaiters
	ResourceMarks
	ResourceTakes // retained lock.take results
	ResourceJobs
	ResourceShardGroups
	ResourceBytes
	NumResources
)

var resourceNames = [NumResources]string{
	"sessions", "holds", "waiters", "marks", "takes", "jobs", "shard_groups", "bytes",
}

// String returns the name of the resource in the API and in metrics.
func (r Resource) String() string { return resourceNames[r] }

// Amounts has a usage or a limit for each resource.
type Amounts [NumResources]int64

const (
	// NoQuota is the value of a limit that is not set.
	NoQuota = math.MaxInt64
	// DefaultQuota is the name of the record from which all namespaces inherit their unset limits.
	DefaultQuota = "*"
)

// NoQuotas returns limits of which none is set.
func NoQuotas() (limits Amounts) {
	for r := range limits {
		limits[r] = NoQuota
	}
	return limits
}

// BuiltInLimits returns the limits of a namespace without a quota.
func BuiltInLimits() Amounts {
	limits := NoQuotas()
	limits[ResourceSessions] = MaxSessionsPerNamespace
	limits[ResourceHolds] = MaxHoldsPerNamespace
	limits[ResourceWaiters] = MaxWaitersPerNamespace
	limits[ResourceMarks] = MaxMarksPerNamespace
	limits[ResourceTakes] = MaxRememberedPerNamespace
	return limits
}

// Or returns a with its unset limits copied from fallback.
func (a Amounts) Or(fallback Amounts) Amounts {
	for r := range a {
		if a[r] == NoQuota {
			a[r] = fallback[r]
		}
	}
	return a
}

// quotaTable holds the limits that operators have set.
type quotaTable struct {
	records *btree.Map[string, *quotaRecord] // by namespace or DefaultQuota
	changed int64                            // cluster time of the last change; 0 without records
}

// quotaRecord is immutable.
type quotaRecord struct {
	own      Amounts
	resolved Amounts // derived: own, completed from the default record
}

// unlimited is shared by all namespaces without a quota, and is never modified.
var unlimited = NoQuotas()

func newQuotaTable() quotaTable { return quotaTable{records: btree.NewMap[string, *quotaRecord](0)} }

func (t quotaTable) copied() quotaTable {
	t.records = t.records.Copy()
	return t
}

// of returns the configured limits of a namespace. The caller must not modify them.
func (t *quotaTable) of(ns string) *Amounts {
	if q, ok := t.records.Get(ns); ok {
		return &q.resolved
	}
	if q, ok := t.records.Get(DefaultQuota); ok {
		return &q.resolved
	}
	return &unlimited
}

// own returns the limits that a namespace's own record sets.
func (t *quotaTable) own(ns string) Amounts {
	if q, ok := t.records.Get(ns); ok {
		return q.own
	}
	return unlimited
}

// QuotaSet is the command to change the quota of a namespace. A limit of NoQuota keeps its value.
type QuotaSet struct {
	Namespace string // or DefaultQuota
	Limits    Amounts
	Reset     bool // unsets all limits before Limits is applied
}

func (b *QuotaSet) fields(f fields, _ byte) fields {
	quotaFields(&f, &b.Namespace, &b.Limits)
	f.bool(&b.Reset)
	return f
}

// Size estimates the encoded size of the body.
func (b *QuotaSet) Size() int { return len(b.Namespace) + 10*len(b.Limits) }

// Check returns an error code and text; the text is empty if the command is valid.
func (b *QuotaSet) Check() (Code, string) {
	if err := subjects.CheckNamespace(b.Namespace); err != nil && b.Namespace != DefaultQuota {
		return CodeBadName, fmt.Sprintf("invalid namespace: %v", err)
	}
	if b.Limits == unlimited && !b.Reset {
		return CodeBadRequest, "at least one limit, or reset, is required"
	}
	for r, builtIn := range BuiltInLimits() {
		if limit := b.Limits[r]; limit < 0 || limit > builtIn && limit != NoQuota {
			return CodeBadRequest, fmt.Sprintf("invalid %s %d: must be between 0 and the built-in limit of %d",
				Resource(r), limit, builtIn)
		}
	}
	return OK, ""
}

// setQuota changes a record. A limit below the usage evicts nothing.
func (m *Machine) setQuota(c *Command, _ uint64) Reply {
	b := c.Body.(*QuotaSet)
	if code, bad := b.Check(); bad != "" {
		return m.fail(code, "%s", bad)
	}
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	t := &m.quotas
	previous := t.own(b.Namespace)
	limits := b.Limits
	if !b.Reset {
		limits = limits.Or(previous)
	}
	switch {
	case limits == previous:
		return m.ok()
	case limits == unlimited:
		t.records.Delete(b.Namespace)
	case previous == unlimited && t.records.Len() >= MaxQuotas:
		return m.fail(CodeQuota, "quota exceeded: the cluster has %d quota records; reset an unused one", MaxQuotas)
	default:
		t.records.Set(b.Namespace, &quotaRecord{own: limits, resolved: limits.Or(t.own(DefaultQuota))})
	}
	t.changed = 0
	if t.records.Len() > 0 {
		t.changed = m.now
	}
	if b.Namespace == DefaultQuota {
		m.resolveQuotas()
	} else if sp, ok := m.spaces[b.Namespace]; ok {
		sp.quota = t.of(sp.name)
	}
	return m.ok()
}

// resolveQuotas updates everything that is derived from the records.
func (m *Machine) resolveQuotas() {
	t := &m.quotas
	defaults := t.own(DefaultQuota)
	t.records.Copy().Scan(func(ns string, q *quotaRecord) bool {
		if resolved := q.own.Or(defaults); resolved != q.resolved {
			t.records.Set(ns, &quotaRecord{own: q.own, resolved: resolved})
		}
		return true
	})
	m.eachSpace(func(sp *space) { sp.quota = t.of(sp.name) })
}

func quotaFields(f *fields, ns *string, limits *Amounts) {
	f.string(ns)
	for r := range limits {
		f.int(&limits[r])
	}
}

func (s *state) quotaRecords(r *recorder) {
	if s.quotas.records.Len() == 0 {
		return
	}
	s.quotas.records.Scan(func(ns string, q *quotaRecord) bool {
		rec := r.begin(recQuota)
		quotaFields(&rec, &ns, &q.own)
		return r.end(rec)
	})
	if s.quotas.changed != 0 {
		rec := r.begin(recQuotaChange)
		rec.int(&s.quotas.changed)
		r.end(rec)
	}
}

func (l *loader) putQuota(f *fields) {
	var ns string
	q := new(quotaRecord)
	quotaFields(f, &ns, &q.own)
	if last, _, ok := l.m.quotas.records.Max(); ok && last >= ns {
		f.r.fail("quotas are out of order")
	}
	l.m.quotas.records.Set(ns, q)
}

func (l *loader) putQuotaChange(r *reader) {
	changed := r.int()
	if changed <= 0 || l.m.quotas.changed != 0 {
		r.fail("invalid time of the last quota change")
	}
	l.m.quotas.changed = changed
}

// quotas checks the records. Usage may exceed a quota, because an operator can lower the quota.
func (c *checker) quotas() {
	t := &c.m.quotas
	if t.records.Len() > MaxQuotas || t.changed > c.m.now {
		c.fail("invalid table of %d quotas, changed at %d", t.records.Len(), t.changed)
	}
	t.records.Scan(func(ns string, q *quotaRecord) bool {
		set := QuotaSet{Namespace: ns, Limits: q.own}
		if _, bad := set.Check(); bad != "" {
			c.fail("quota of namespace %q: %s", ns, bad)
		}
		return c.err == nil
	})
}
