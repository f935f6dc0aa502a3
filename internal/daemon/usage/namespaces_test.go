package usage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/internal/machine"
)

// fixture is a collector of a list of namespaces.
type fixture struct {
	*Namespaces
	all  []machine.QuotaInfo
	busy bool
}

func newFixture() *fixture {
	f := new(fixture)
	f.Namespaces = NewNamespaces(func(visit func(*machine.QuotaInfo)) bool {
		for i := range f.all {
			visit(&f.all[i])
		}
		return !f.busy
	})
	return f
}

// add adds a namespace that inherits its limit on holds.
func (f *fixture) add(ns string, holds, limit int64) *machine.QuotaInfo {
	q := machine.QuotaInfo{Namespace: ns, Own: machine.NoQuotas(), Quota: machine.NoQuotas()}
	q.Usage[machine.ResourceHolds] = holds
	q.Quota[machine.ResourceHolds] = limit
	f.all = append(f.all, q)
	return &f.all[len(f.all)-1]
}

type byNamespace map[string]float64

// expect scrapes a metric. Of the resources, expect compares only the holds.
func (f *fixture) expect(t *testing.T, metric string, want byNamespace) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(f)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := byNamespace{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			labels := m.GetLabel()
			if labels[0].GetName() == "kind" {
				slices.Reverse(labels)
			}
			if strings.HasSuffix(family.GetName(), metric) && (len(labels) == 1 || labels[1].GetValue() == "holds") {
				got[labels[0].GetValue()] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the scrape of %s returned other series (-want +got):\n%s", metric, diff)
	}
}

func TestNamespacesAreNamedOnlyThroughQuotas(t *testing.T) {
	t.Parallel()
	f := newFixture()
	f.add("unlimited", machine.MaxHoldsPerNamespace, machine.NoQuota)
	f.add("below", 80, 100)
	f.add("above", 81, 100)
	f.add("empty", 0, 0)
	own := f.add("own", 1, 50)
	own.Own = own.Quota
	own.Bytes[machine.BytesOfHolds] = 600
	f.expect(t, "bytes", byNamespace{"above": 0, "own": 600, "*": 0})
	f.expect(t, "usage", byNamespace{"above": 81, "own": 1, "*": machine.MaxHoldsPerNamespace + 80})
	f.expect(t, "quota", byNamespace{"above": 100, "own": 50})

	f.all = nil
	f.busy = true
	f.expect(t, "quota", byNamespace{"above": 100, "own": 50})
}

func TestNamespacesNearQuotaAreLimitedToTheFullest(t *testing.T) {
	t.Parallel()
	f := newFixture()
	want := byNamespace{"*": 90 * maxNearQuota}
	for i := range maxNearQuota {
		f.add(fmt.Sprint("near", i), 90, 100)
		f.add(fmt.Sprint("full", i), 100, 100)
		want[fmt.Sprint("full", i)] = 100
	}
	f.expect(t, "usage", want)
}

func TestNamespaceCountersNeverDecrease(t *testing.T) {
	t.Parallel()
	f := newFixture()
	apply := func(kind machine.TransitionKind) {
		f.Applied([]machine.Change{{Namespace: "a", Transition: machine.Transition{Kind: kind}}})
	}
	apply(machine.TransitionGranted)
	apply(machine.TransitionReleased)
	f.expect(t, "grants_total", byNamespace{"*": 1})

	apply(machine.TransitionGranted)
	apply(machine.TransitionExpired)
	f.QuotaExceeded("a")
	f.add("a", 100, 100)
	f.expect(t, "grants_total", byNamespace{"*": 1, "a": 1})
	f.expect(t, "expirations_total", byNamespace{"*": 0, "a": 1})
	f.expect(t, "quota_rejections_total", byNamespace{"*": 0, "a": 1})

	for i := range 2 * maxPending {
		f.RateExceeded(fmt.Sprint("ns", i))
	}
	f.RateExceeded("a")
	if len(f.pending) > maxPending {
		t.Errorf("the collector tracks %d namespaces, want at most %d", len(f.pending), maxPending)
	}
	f.all = nil
	f.expect(t, "rate_rejections_total", byNamespace{"*": 2 * maxPending, "a": 1})
	f.expect(t, "grants_total", byNamespace{"*": 1, "a": 1})
}
