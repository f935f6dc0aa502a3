package metrics

import (
	"maps"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"

	"github.com/coordd/coordd/internal/daemon/usage"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv/refpage"
)

// enumLabels are the labels whose values are all present from the first scrape.
var enumLabels = []string{"kind", "outcome", "resource", "result", "state"}

// labelsCell lists the labels of a family, with the values of its enumLabels.
func labelsCell(f *dto.MetricFamily) string {
	values := make(map[string][]string)
	for _, m := range f.GetMetric() {
		for _, l := range m.GetLabel() {
			values[l.GetName()] = append(values[l.GetName()], l.GetValue())
		}
	}
	var labels []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		label := "`" + name + "`"
		if slices.Contains(enumLabels, name) {
			slices.Sort(values[name])
			label += " (" + strings.Join(slices.Compact(values[name]), ", ") + ")"
		}
		labels = append(labels, label)
	}
	return strings.Join(labels, ", ")
}

// description shortens the sentences that many help texts share, which the page states once.
func description(f *dto.MetricFamily) string {
	const replicated = "All nodes report the same value; aggregate with max()."
	help := refpage.Escape(f.GetHelp())
	if f.GetType() == dto.MetricType_COUNTER {
		help = strings.Replace(help, replicated+" Absent while a restarted node catches up.", replicated, 1)
	}
	return strings.NewReplacer(replicated, "*Replicated*.",
		"Only the leader exports this metric.", "Only on the leader.",
		"Only a leader with --metrics-names exports this metric.", "Only on a leader with `--metrics-names`.",
	).Replace(help)
}

func TestReferenceMetrics(t *testing.T) {
	t.Parallel()
	p := refpage.New("Prometheus metrics")
	p.Text("Each node serves these metrics at `/metrics` on its HTTP address, together with the",
		"standard `go_*` and `process_*` metrics. See [Monitoring](../monitoring.md) for scraping and",
		"[Alerts](../alerts.md) for the alert rules.")
	p.Text("Histograms have 16 classic buckets, starting at 100 µs and doubling, and are also exposed as",
		"native histograms. No label contains a lock, session, sequence or user name, unless the node runs",
		"with `--metrics-names`. The `op` label is a",
		"[protocol verb](../protocol.md#subjects), such as `"+verb.LockAcquire.Name+"`, or an",
		"[HTTP route](routes.md). The `code` label is `OK`, an [error code](errors.md), or `CANCELED`",
		"if an HTTP client disconnected before the response.")
	p.Text("All nodes report the same value of a metric that is marked *replicated*, so aggregate it with",
		"`max`. A replicated counter is absent while a restarted node catches up.")
	p.Table("Metric", "Type", "Labels", "Description")
	m := withAllSeries()
	m.MustRegister(usage.Memory{}, usage.NewNamespaces(func(visit func(*machine.QuotaInfo)) bool {
		visit(&machine.QuotaInfo{Namespace: "default"})
		return true
	}))
	m.MustRegister(usage.NewUsers(func() []string { return []string{"app"} }))
	all := gather(t, m)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if f := all[name]; strings.HasPrefix(name, namespace+"_") {
			p.Row("`"+name+"`", strings.ToLower(f.GetType().String()), labelsCell(f), description(f))
		}
	}
	p.Check(t, "metrics.md")
}
