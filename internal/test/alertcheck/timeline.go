package alertcheck

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/coordd/coordd/pkg/metrics"
)

// Interval is the time between two scrapes, and between two evaluations of the rules.
const Interval = 30 * time.Second

// Timeline holds the scrapes of one simulated cluster, and the expected alerts.
type Timeline struct {
	name     string
	steps    int
	series   map[string]*series // by name and labels, without the closing brace
	registry *prometheus.Registry

	expectations map[expectation]bool

	leader  string
	state   metrics.State
	samples map[string]float64 // of leader and state
}

// New returns an empty timeline. The name identifies it in failures, and must be unique.
func New(name string) *Timeline {
	t := &Timeline{name: name, series: map[string]*series{}, registry: prometheus.NewRegistry()}
	t.expectations = map[expectation]bool{}
	node := metrics.New(metrics.Build{})
	node.SetSource(func() metrics.State { return t.state })
	t.registry.MustRegister(node.Collector())
	return t
}

// Scrape begins the next interval with the leader's metrics. An empty leader means that no node
// leads. The caller must not modify state afterwards.
func (t *Timeline) Scrape(leader string, state metrics.State) error {
	t.steps++
	if leader == "" {
		return nil
	}
	if leader != t.leader || !reflect.DeepEqual(state, t.state) {
		t.leader = leader
		t.state = state
		if err := t.gather(); err != nil {
			return err
		}
	}
	for name, value := range t.samples {
		t.set(name, value)
	}
	return nil
}

// Require states that at least one of the alerts fires for a subject in the current interval. The
// subject is a job or group, or "" for an alert that names none.
func (t *Timeline) Require(subject string, alerts ...string) { t.RequireWithin(0, subject, alerts...) }

// RequireWithin is like Require, but also accepts an alert that fired within the past window.
func (t *Timeline) RequireWithin(window time.Duration, subject string, alerts ...string) {
	t.expect(expectation{"required", strings.Join(alerts, "|"), window}, subject)
}

// Forbid is like Require, but states that none of the alerts fires.
func (t *Timeline) Forbid(subject string, alerts ...string) {
	t.expect(expectation{"forbidden", strings.Join(alerts, "|"), 0}, subject)
}

// expectation becomes a series with the value 1 in the intervals to which it applies.
type expectation struct {
	kind, alerts string
	window       time.Duration
}

// selector lacks the closing brace.
func (e expectation) selector() string {
	return fmt.Sprintf("%s{alerts=%q,window=%q", e.kind, e.alerts, e.window)
}

func (t *Timeline) expect(e expectation, subject string) {
	t.expectations[e] = true
	t.set(fmt.Sprintf("%s,job=%q,subject=%q", e.selector(), t.name, subject), 1)
}

func (t *Timeline) gather() error {
	families, err := t.registry.Gather()
	if err != nil {
		return fmt.Errorf("failed to gather the metrics: %w", err)
	}
	t.samples = map[string]float64{}
	for _, family := range families {
		name := family.GetName()
		if !strings.HasPrefix(name, "coordd_job") && !strings.HasPrefix(name, "coordd_shard") {
			continue
		}
		for _, m := range family.GetMetric() {
			t.samples[t.seriesName(name, m)] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	return nil
}

func (t *Timeline) seriesName(family string, m *dto.Metric) string {
	name := fmt.Sprintf("%s{job=%q,instance=%q", family, t.name, t.leader)
	for _, label := range m.GetLabel() {
		name += fmt.Sprintf(",%s=%q", label.GetName(), label.GetValue())
	}
	return name
}

func (t *Timeline) set(name string, value float64) {
	s := t.series[name]
	if s == nil {
		s = new(series)
		t.series[name] = s
	}
	s.set(t.steps-1, value)
}

// input returns the series whose metric names pass the filter, in promtool's notation.
func (t *Timeline) input(used func(metric string) bool) (all []inputSeries) {
	for _, name := range slices.Sorted(maps.Keys(t.series)) {
		if metric, _, _ := strings.Cut(name, "{"); used(metric) {
			all = append(all, inputSeries{Series: name + "}", Values: t.series[name].String()})
		}
	}
	return all
}

// series is a list of stretches with a constant value.
type series []stretch

type stretch struct {
	first, last int
	value       float64
}

func (s *series) set(step int, value float64) {
	if n := len(*s) - 1; n >= 0 && (*s)[n].last >= step-1 && (*s)[n].value == value {
		(*s)[n].last = step
		return
	}
	*s = append(*s, stretch{step, step, value})
}

// String marks a series as stale where a scrape lacks it, as Prometheus does.
func (s *series) String() string {
	var words []string
	next := 0
	for i, part := range *s {
		if i > 0 && part.first > next {
			words = append(words, "stale")
			next++
		}
		if part.first > next {
			words = append(words, fmt.Sprintf("_x%d", part.first-next))
		}
		words = append(words, fmt.Sprintf("%g+0x%d", part.value, part.last-part.first))
		next = part.last + 1
	}
	return strings.Join(append(words, "stale"), " ")
}
