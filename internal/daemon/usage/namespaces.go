package usage

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/machine"
)

const (
	// others labels the sum of the namespaces that have no series of their own.
	others = "*"
	// nearQuota is the utilization of the default quota above which a namespace gets its own series.
	nearQuota = 0.8
	// maxNearQuota limits the number of such namespaces.
	maxNearQuota = 100
	// maxPending limits the namespaces that are counted separately between two scrapes.
	maxPending = 16384
)

// The indexes of counts.
const (
	grants = iota
	expirations
	quotaRejections
	rateRejections
	overloadRejections
	numCounters
)

type counts [numCounters]uint64

var (
	usageDesc = namespaceDesc("usage",
		"Usage of each namespace that has its own quota, and of up to 100 above 80% of the default quota. "+
			"The namespace \"*\" is the sum of all others. Aggregate across nodes with max().", "resource")
	quotaDesc = namespaceDesc("quota",
		"Limits in effect for each namespace that coordd_namespace_usage names.", "resource")
	bytesDesc = namespaceDesc("bytes",
		"Bytes by kind of object of each namespace that coordd_namespace_usage names. "+
			"Aggregate across nodes with max().", "kind")
	counterDescs = [numCounters]*prometheus.Desc{
		grants: namespaceDesc("grants_total",
			"Locks granted. Every node counts each grant; aggregate rates with max()."),
		expirations: namespaceDesc("expirations_total",
			"Locks lost to expiry. Every node counts each loss; aggregate rates with max()."),
		quotaRejections: namespaceDesc("quota_rejections_total", "Commands that this node rejected with QUOTA."),
		rateRejections: namespaceDesc("rate_rejections_total",
			"Requests that this node rejected because of --namespace-rate or --client-rate."),
		overloadRejections: namespaceDesc("overload_rejections_total",
			"Requests that this node rejected with BUSY because a shared pool or queue was full."),
	}
)

func namespaceDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("coordd_namespace_"+name, help, append([]string{"namespace"}, labels...), nil)
}

// Scan calls visit for each namespace, and reports whether the scan was complete.
type Scan func(visit func(*machine.QuotaInfo)) bool

// Namespaces collects the metrics of the namespaces. Its methods are safe for concurrent use.
type Namespaces struct {
	// Logger and NamesAllowed may be set before the first use.
	Logger hclog.Logger
	// NamesAllowed lets a rejected namespace have its own series even without a default quota.
	NamesAllowed bool

	scan Scan
	now  func() time.Time

	mu     sync.Mutex
	gauges selection          // from the last complete scan
	totals map[string]*counts // by label
	// pending holds the events of unlabeled namespaces until the next scrape assigns them to a
	// label. An event never changes its label afterwards, so no counter decreases.
	pending map[string]*counts
	// rejected holds the time of the last rejection of each namespace that is labeled for that reason.
	rejected map[string]*time.Time
	logged   loglimit.Limiter
}

// selection divides the namespaces into those with their own series and the rest.
type selection struct {
	named      []machine.QuotaInfo
	rest       machine.Amounts
	restBytes  machine.BytesByKind
	hasDefault bool // a namespace inherits a limit from the default quota
}

// NewNamespaces returns a collector that calls scan for each scrape.
func NewNamespaces(scan Scan) *Namespaces {
	return &Namespaces{
		Logger:   hclog.NewNullLogger(),
		scan:     scan,
		now:      time.Now,
		totals:   map[string]*counts{others: {}},
		pending:  map[string]*counts{},
		rejected: map[string]*time.Time{},
		logged:   loglimit.Limiter{Window: logWindow, Keys: logLines},
	}
}

// Applied counts the grants and expirations among the lock transitions of an entry.
func (n *Namespaces) Applied(changes []machine.Change) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range changes {
		switch c := &changes[i]; c.Kind {
		case machine.TransitionGranted:
			n.countsOf(c.Namespace)[grants]++
		case machine.TransitionExpired:
			n.countsOf(c.Namespace)[expirations]++
		}
	}
}

func (n *Namespaces) countsOf(ns string) *counts {
	if c := cmp.Or(n.totals[ns], n.pending[ns]); c != nil {
		return c
	}
	if len(n.pending) >= maxPending {
		return n.totals[others]
	}
	c := new(counts)
	n.pending[strings.Clone(ns)] = c // ns is part of a lock's key
	return c
}

// Describe implements prometheus.Collector.
func (n *Namespaces) Describe(ch chan<- *prometheus.Desc) {
	ch <- usageDesc
	ch <- quotaDesc
	ch <- bytesDesc
	for _, desc := range counterDescs {
		ch <- desc
	}
}

// Collect implements prometheus.Collector. After an incomplete scan, Collect reports the previous
// gauges, because absent series would reset a pending alert.
func (n *Namespaces) Collect(ch chan<- prometheus.Metric) {
	if s, complete := selectNamespaces(n.scan); complete {
		n.relabel(s)
	}
	gauges, totals := n.read()
	amounts := func(desc *prometheus.Desc, ns string, a machine.Amounts) {
		for r := range machine.NumResources {
			if a[r] != machine.NoQuota {
				ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(a[r]), ns, r.String())
			}
		}
	}
	bytes := func(ns string, b machine.BytesByKind) {
		for k := range machine.NumByteKinds {
			ch <- prometheus.MustNewConstMetric(bytesDesc, prometheus.GaugeValue, float64(b[k]), ns, k.String())
		}
	}
	amounts(usageDesc, others, gauges.rest)
	bytes(others, gauges.restBytes)
	for _, q := range gauges.named {
		amounts(usageDesc, q.Namespace, q.Usage)
		amounts(quotaDesc, q.Namespace, q.Limits())
		bytes(q.Namespace, q.Bytes)
	}
	for ns, c := range totals {
		for i, desc := range counterDescs {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(c[i]), ns)
		}
	}
}

// read copies the values, so that a slow scrape does not block the applier.
func (n *Namespaces) read() (selection, map[string]counts) {
	n.mu.Lock()
	defer n.mu.Unlock()
	totals := make(map[string]counts, len(n.totals))
	for ns, c := range n.totals {
		totals[ns] = *c
	}
	return n.gauges, totals
}

// relabel installs a selection, and assigns the pending events to its labels.
func (n *Namespaces) relabel(s selection) {
	n.mu.Lock()
	defer n.mu.Unlock()
	totals := map[string]*counts{others: n.totals[others]}
	for _, q := range s.named {
		totals[q.Namespace] = cmp.Or(n.totals[q.Namespace], new(counts))
	}
	if n.NamesAllowed || s.hasDefault {
		n.nameRejectedLocked()
	}
	for ns := range n.rejected {
		totals[ns] = cmp.Or(n.totals[ns], new(counts))
	}
	for ns, c := range n.pending {
		total := cmp.Or(totals[ns], totals[others])
		for i := range c {
			total[i] += c[i]
		}
	}
	clear(n.pending)
	n.gauges = s
	n.totals = totals
}

func selectNamespaces(scan Scan) (s selection, complete bool) {
	addToRest := func(q *machine.QuotaInfo) {
		for r, used := range q.Usage {
			s.rest[r] += used
		}
		for k, used := range q.Bytes {
			s.restBytes[k] += used
		}
	}
	var near []machine.QuotaInfo // the fullest first
	complete = scan(func(q *machine.QuotaInfo) {
		s.hasDefault = s.hasDefault || q.Quota != q.Own
		switch used := utilization(q); {
		case q.Explicit():
			s.named = append(s.named, *q)
		case used > nearQuota:
			i := len(near)
			for i > 0 && utilization(&near[i-1]) < used {
				i--
			}
			near = slices.Insert(near, i, *q)
		default:
			addToRest(q)
		}
		if len(near) > maxNearQuota {
			addToRest(&near[maxNearQuota])
			near = near[:maxNearQuota]
		}
	})
	s.named = append(s.named, near...)
	return s, complete
}

// utilization returns the highest ratio of usage to a configured limit. The built-in limits do not
// count, because names appear in the metrics only after an operator has set a quota.
func utilization(q *machine.QuotaInfo) (highest float64) {
	for r, limit := range q.Quota {
		if limit != machine.NoQuota {
			highest = max(highest, float64(q.Usage[r])/float64(max(limit, 1)))
		}
	}
	return highest
}
