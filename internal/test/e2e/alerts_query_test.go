//go:build e2e

package e2e

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// rule is an alert from the shipped rules file.
type rule struct {
	Alert string `yaml:"alert"`
	Expr  string `yaml:"expr"`
}

func rules(t *testing.T) (all []rule) {
	t.Helper()
	var file struct {
		Groups []struct {
			Rules []rule `yaml:"rules"`
		} `yaml:"groups"`
	}
	if err := yaml.Unmarshal([]byte(read(t, filepath.Join(prometheusConfigDir, "alerts.yml"))), &file); err != nil {
		t.Fatal(err)
	}
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

// drawn is one query of a dashboard.
type drawn struct{ where, expr, legend string }

func dashboards(t *testing.T) (all []drawn) {
	t.Helper()
	files, err := filepath.Glob(prometheusConfigDir + "/../grafana/dashboards/*.json")
	if err != nil || len(files) == 0 {
		t.Fatal("no dashboards found", err)
	}
	for _, f := range files {
		var board struct {
			Panels []struct {
				Title   string `json:"title"`
				Targets []struct {
					Expr   string `json:"expr"`
					Legend string `json:"legendFormat"`
				} `json:"targets"`
			} `json:"panels"`
		}
		if err := json.Unmarshal([]byte(read(t, f)), &board); err != nil {
			t.Fatal(f, err)
		}
		for _, p := range board.Panels {
			for _, q := range p.Targets {
				all = append(all, drawn{filepath.Base(f) + ", " + p.Title, q.Expr, q.Legend})
			}
		}
	}
	return all
}

var (
	selectors = regexp.MustCompile(`\b(?:(?:coordd|process|go)_[a-z0-9_]+|up\b)(?:\{[^}]*\})?`)
	matched   = regexp.MustCompile(`[{,] *([a-z_]+) *(?:=|!)`)
	groupings = regexp.MustCompile(`\b(?:by|on|without|ignoring) ?\(([a-z_, ]+)\)`)
	legends   = regexp.MustCompile(`\{\{ *([a-z_]+) *\}\}`)
	variables = strings.NewReplacer("$job", "coordd", "$instance", ".+", "$__rate_interval", "20s")
)

// deploymentLabels are optional target labels.
var deploymentLabels = []string{"cluster", "namespace", "pod"}

// series returns the labels of each series that matches a selector.
func (p *prometheus) series(selector string) (all []map[string]string) {
	if known, ok := p.selected[selector]; ok {
		return known
	}
	got, err := p.query(selector)
	if err != nil {
		p.t.Error(err)
	}
	for _, s := range got {
		all = append(all, s.labels)
	}
	p.selected[selector] = all
	return all
}

// unknown returns the metric names, labels and label values in a query that no node exposes. It
// also runs the query on the server to check its syntax.
func (p *prometheus) unknown(expr string) (wrong []string) {
	if _, err := p.query(expr); err != nil {
		return []string{err.Error()}
	}
	found := selectors.FindAllString(expr, -1)
	if len(found) == 0 {
		wrong = append(wrong, "the query uses no node metric")
	}
	labels := map[string]bool{}
	for _, s := range found {
		if len(p.series(s)) == 0 {
			wrong = append(wrong, s)
		}
		for _, m := range matched.FindAllStringSubmatch(s, -1) {
			labels[m[1]] = true // a missing label satisfies every negative matcher
		}
	}
	for _, g := range groupings.FindAllStringSubmatch(expr, -1) {
		for label := range strings.SplitSeq(g[1], ",") {
			labels[strings.TrimSpace(label)] = true
		}
	}
	for label := range labels {
		if slices.Contains(deploymentLabels, label) {
			continue
		}
		has := func(series map[string]string) bool { return series[label] != "" }
		if !slices.ContainsFunc(found, func(s string) bool { return slices.ContainsFunc(p.series(s), has) }) {
			wrong = append(wrong, "the label "+label)
		}
	}
	return wrong
}

// checkQueries verifies that the selected rules and panels use only existing metrics. Under load,
// each panel must also return data, even if only zeros.
func (p *prometheus) checkQueries(selected func(expr string) bool) {
	alerts := slices.DeleteFunc(rules(p.t), func(r rule) bool { return !selected(r.Expr) })
	for _, r := range alerts {
		if wrong := p.unknown(r.Expr); wrong != nil {
			p.t.Errorf("%s queries metrics or labels that no node exposes: %q", r.Alert, wrong)
		}
	}
	panels := slices.DeleteFunc(dashboards(p.t), func(q drawn) bool { return !selected(q.expr) })
	for _, q := range panels {
		expr := variables.Replace(q.expr)
		if wrong := p.unknown(expr); wrong != nil {
			p.t.Errorf("%s queries metrics or labels that no node exposes: %q", q.where, wrong)
			continue
		}
		got, err := p.query(expr)
		if err != nil || len(got) == 0 {
			p.t.Errorf("%s returns no data (%v): %s", q.where, err, expr)
			continue
		}
		for _, l := range legends.FindAllStringSubmatch(q.legend, -1) {
			if got[0].labels[l[1]] == "" {
				p.t.Errorf("the legend of %s uses the label %s, which %s lacks", q.where, l[1], expr)
			}
		}
	}
	if wrong := p.unknown(`sum by (color) (coordd_term{job="nobody"}) + coordd_no_such_metric + coordd_term{shape!="round"}`); len(wrong) != 4 {
		p.t.Errorf("got unknown parts %q, want 4", wrong)
	}
	p.t.Logf("%d rules and %d panels query only existing metrics", len(alerts), len(panels))
}

// TestAlertsFiles runs promtool on the shipped configuration, rules and rule tests.
func TestAlertsFiles(t *testing.T) {
	for _, args := range [][]string{
		{"check", "config", "prometheus.yml"},
		{"check", "rules", "alerts.yml"},
		{"test", "rules", "alerts_test.yml", "alerts_long_test.yml", "alerts_jobs_test.yml", "alerts_shards_test.yml"},
	} {
		cmd := exec.Command("promtool", args...)
		cmd.Dir = prometheusConfigDir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
