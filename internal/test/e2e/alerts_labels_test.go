//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestAlertsLabels reruns the rule tests with the target labels of other deployments.
func TestAlertsLabels(t *testing.T) {
	files := []string{"alerts_test.yml", "alerts_long_test.yml"}
	var all string
	for _, file := range files {
		all += read(t, filepath.Join(prometheusConfigDir, file))
	}
	for _, r := range rules(t) {
		if !strings.Contains(all, `alertname="`+r.Alert+`"`) {
			t.Errorf("%s has no promtool test", r.Alert)
		}
	}
	jobs := regexp.MustCompile(`\bjob=("[^"]+")`)
	instances := regexp.MustCompile(`\binstance=("[^"]+")`)
	for name, test := range map[string]struct{ job, instance, aggregation string }{
		// Each alert keeps all shared labels, and clusters with one job name do not mask each other.
		"namespaces": {`job="coordd", namespace=$1, team="a"`, `instance=$1, pod=$1`, "count by (job, namespace, team)"},
		"clusters":   {`job="coordd", namespace="a", cluster=$1`, `instance=$1`, "count by (job, namespace, cluster)"},
		// A label that differs between nodes may duplicate an alert, but causes no false alarm.
		"zones": {`job=$1`, `instance=$1, zone=$1`, "group by (job)"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command("promtool", append([]string{"test", "rules"}, files...)...)
			cmd.Dir = t.TempDir()
			testenv.Must(t, os.CopyFS(cmd.Dir, os.DirFS(prometheusConfigDir)))
			for _, file := range files {
				path := filepath.Join(cmd.Dir, file)
				text := jobs.ReplaceAllString(read(t, path), test.job)
				text = instances.ReplaceAllString(text, test.instance)
				text = strings.ReplaceAll(text, "count by (job)", test.aggregation)
				testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
			}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("promtool test rules: %v\n%s", err, out)
			}
		})
	}
}
