package alertcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// batchSize is the number of timelines in one run of promtool, which evaluates them together.
const batchSize = 50

type ruleFile struct {
	Groups []ruleGroup `yaml:"groups"`
}

type ruleGroup struct {
	Name  string `yaml:"name"`
	Rules []rule `yaml:"rules"`
}

// rule omits the annotations, whose templates would dominate the cost of an evaluation.
type rule struct {
	Alert  string            `yaml:"alert,omitempty"`
	Record string            `yaml:"record,omitempty"`
	Expr   string            `yaml:"expr"`
	For    string            `yaml:"for,omitempty"`
	Labels map[string]string `yaml:"labels,omitempty"`
}

type inputSeries struct {
	Series string `yaml:"series"`
	Values string `yaml:"values"`
}

// Available reports whether promtool is in PATH. internal/test/e2e/prometheus.sh provides it.
func Available() bool {
	_, err := exec.LookPath("promtool")
	return err == nil
}

// Check evaluates the shipped rules over the timelines, with its files in dir. The error lists each
// violated expectation, with the first second of its timeline at which the rules violated it.
func Check(ctx context.Context, dir string, timelines ...*Timeline) error {
	shipped, err := shippedRules(ctx)
	if err != nil {
		return err
	}
	// A batch lasts as long as its longest timeline.
	timelines = slices.SortedStableFunc(slices.Values(timelines), func(a, b *Timeline) int { return a.steps - b.steps })
	var errs []error
	for batch := range slices.Chunk(timelines, batchSize) {
		errs = append(errs, checkBatch(ctx, dir, shipped, batch))
	}
	return errors.Join(errs...)
}

func shippedRules(ctx context.Context) (map[string]rule, error) {
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return nil, fmt.Errorf("failed to find the module's directory: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "deploy/compose/prometheus/alerts.yml"))
	if err != nil {
		return nil, err
	}
	var file ruleFile
	if err := yaml.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("failed to parse the alert rules: %w", err)
	}
	rules := map[string]rule{}
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			rules[r.Alert] = r
		}
	}
	return rules, nil
}

func checkBatch(ctx context.Context, dir string, shipped map[string]rule, batch []*Timeline) error {
	rules, err := rulesFor(shipped, batch)
	if err != nil {
		return err
	}
	used := func(metric string) bool {
		return slices.ContainsFunc(rules, func(r rule) bool { return strings.Contains(r.Expr, metric) })
	}
	var input []inputSeries
	for _, t := range batch {
		input = append(input, t.input(used)...)
	}
	length := fmt.Sprintf("%ds", time.Duration(batch[len(batch)-1].steps)*Interval/time.Second)
	test := map[string]any{
		"rule_files":          []string{"rules.yml"},
		"evaluation_interval": Interval.String(),
		"tests": []any{map[string]any{
			"interval":     Interval.String(),
			"input_series": input,
			"promql_expr_test": []any{map[string]any{
				"expr":      "min_over_time(violation[" + length + "])",
				"eval_time": length,
			}},
		}},
	}
	err = errors.Join(
		writeYAML(filepath.Join(dir, "rules.yml"), ruleFile{[]ruleGroup{{"simulated", rules}}}),
		writeYAML(filepath.Join(dir, "test.yml"), test))
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "promtool", "test", "rules", filepath.Join(dir, "test.yml"))
	cmd.Env = append(os.Environ(), "TMPDIR="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("promtool failed with %w, want no violation:\n%s", err, strings.ReplaceAll(string(out), ", {", "\n{"))
	}
	return nil
}

// rulesFor returns the alerts that a batch has expectations of, followed by one rule for each kind
// of expectation. Such a rule records the time of each violation.
func rulesFor(shipped map[string]rule, batch []*Timeline) (rules []rule, _ error) {
	alerts := map[string]bool{}
	violations := map[string]rule{}
	for _, t := range batch {
		for e := range t.expectations {
			violations[e.selector()] = violationRule(e)
			for alert := range strings.SplitSeq(e.alerts, "|") {
				alerts[alert] = true
			}
		}
	}
	if len(alerts) == 0 {
		return nil, errors.New("the timelines have no expectations")
	}
	for _, alert := range slices.Sorted(maps.Keys(alerts)) {
		if _, ok := shipped[alert]; !ok {
			return nil, errors.New("the shipped rules lack the alert " + strconv.Quote(alert))
		}
		rules = append(rules, shipped[alert])
	}
	for _, key := range slices.Sorted(maps.Keys(violations)) {
		rules = append(rules, violations[key])
	}
	return rules, nil
}

func violationRule(e expectation) rule {
	operator := "and"
	if e.kind == "required" {
		operator = "unless"
	}
	firing := fmt.Sprintf(`ALERTS{alertstate="firing", alertname=~%q}`, e.alerts)
	if e.window > 0 {
		firing = fmt.Sprintf("last_over_time(%s[%ds])", firing, e.window/time.Second)
	}
	return rule{
		Record: "violation",
		Expr: fmt.Sprintf(`(%s} %s on (job, subject) label_join(%s, "subject", "", "job_name", "group_name")) * time()`,
			e.selector(), operator, firing),
		Labels: map[string]string{"expected": e.kind},
	}
}

func writeYAML(path string, value any) error {
	text, err := yaml.Marshal(value)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}
