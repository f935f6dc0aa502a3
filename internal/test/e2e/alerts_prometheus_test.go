//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// prometheusConfigDir contains the deployment files for Prometheus.
const prometheusConfigDir = "../../../deploy/compose/prometheus"

// prometheus is a real server that scrapes the test's nodes with the shipped configuration and
// rules, but with different targets and shorter durations.
type prometheus struct {
	t        *testing.T
	url      string
	dir      string
	selected map[string][]map[string]string // cached results, by selector
}

var (
	ranges = regexp.MustCompile(`\[\d+[smh]\]`)
	waits  = regexp.MustCompile(`(?m)^( +for: )(\d+[smh])$`)
	// fewer lowers the thresholds for lagging entries, failed proposals, leader changes and the age
	// of a backup to fit the shorter durations.
	fewer = strings.NewReplacer("coordd_applied_index > 10000", "coordd_applied_index > 1000",
		`busy"}[5m])) > 10`, `busy"}[5m])) > 1`, "changes_total[15m])) > 5", "changes_total[15m])) > 2",
		"> 26 * 3600", "> 5", "for: 26h", "for: 10m")
)

// shortened divides the range and "for" durations in rules. A range still covers at least four
// scrapes.
func shortened(rules string, by float64) string {
	divide := func(s string, least time.Duration) string {
		d, err := time.ParseDuration(s)
		if err != nil {
			panic(err) // the regexps match only valid durations
		}
		return fmt.Sprintf("%dms", max(time.Duration(float64(d)/by), least).Milliseconds())
	}
	rules = fewer.Replace(rules)
	rules = ranges.ReplaceAllStringFunc(rules, func(s string) string { return "[" + divide(strings.Trim(s, "[]"), 4*time.Second) + "]" })
	return waits.ReplaceAllStringFunc(rules, func(s string) string {
		m := waits.FindStringSubmatch(s)
		return m[1] + divide(m[2], 0)
	})
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// startPrometheus starts a server that scrapes the three nodes in place of the configured targets,
// and each node in alone as a separate cluster.
func startPrometheus(t *testing.T, three []*node, alone map[string]string, by float64) *prometheus {
	t.Helper()
	dir := t.TempDir()
	config := strings.ReplaceAll(read(t, filepath.Join(prometheusConfigDir, "prometheus.yml")), "_interval: 15s", "_interval: 1s")
	static := "static_configs:\n      - targets: ['n1:8411', 'n2:8411', 'n3:8411']"
	config = strings.Replace(config, static, "file_sd_configs: [{files: [targets.json], refresh_interval: 1s}]", 1)
	for job, addr := range alone {
		config += fmt.Sprintf("  - job_name: %s\n    static_configs: [{targets: ['%s']}]\n", job, addr)
		if job == scheduledJob { // as in the chart's ServiceMonitor
			config += "    metric_relabel_configs: [{source_labels: [__name__], regex: 'coordd_backup_.*', target_label: scheduled, replacement: 'true'}]\n"
		}
	}
	for name, text := range map[string]string{"prometheus.yml": config, "alerts.yml": shortened(read(t, filepath.Join(prometheusConfigDir, "alerts.yml")), by)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := exec.LookPath("prometheus"); err != nil {
		t.Fatalf("%v; `make test-alerts` fetches Debian's package if it is not installed", err)
	}
	addr := testenv.Addresses(t, 1)[0]
	p := &prometheus{t: t, url: "http://" + addr, dir: dir, selected: map[string][]map[string]string{}}
	p.discover(three...)
	testenv.Start(t, exec.Command("prometheus", "--config.file="+filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+addr, "--log.level=warn"))
	testenv.Eventually(t, "Prometheus to be ready", func() bool {
		code, _ := testenv.Get(p.url + "/-/ready")
		return code == http.StatusOK
	})
	return p
}

// discover sets the targets of the main cluster, as service discovery does for pods.
func (p *prometheus) discover(nodes ...*node) {
	p.t.Helper()
	targets := []string{}
	for _, nd := range nodes {
		targets = append(targets, nd.HTTP)
	}
	text, err := json.Marshal([]any{map[string]any{"targets": targets}})
	testenv.Must(p.t, err)
	path := filepath.Join(p.dir, "targets.json")
	testenv.Must(p.t, os.WriteFile(path+".tmp", text, 0o600))
	testenv.Must(p.t, os.Rename(path+".tmp", path))
}

// sample is one element of a query result.
type sample struct {
	labels map[string]string
	value  float64
}

// query runs an instant query.
func (p *prometheus) query(expr string) ([]sample, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 30*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url+"/api/v1/query?query="+url.QueryEscape(expr), nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var got struct {
		Error string `json:"error"`
		Data  struct {
			Result []struct {
				Metric map[string]string `json:"metric"`
				Value  [2]any            `json:"value"`
			} `json:"result"`
		} `json:"data"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&got); err != nil {
		return nil, err
	}
	if got.Error != "" {
		return nil, fmt.Errorf("%s: %s", expr, got.Error)
	}
	var out []sample
	for _, r := range got.Data.Result {
		text, _ := r.Value[1].(string)
		v, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, err
		}
		out = append(out, sample{r.Metric, v})
	}
	return out, nil
}

// alerts returns the state ("pending" or "firing") of each active alert, keyed by "Alert cluster".
func (p *prometheus) alerts() map[string]string {
	got, err := p.query("ALERTS")
	if err != nil {
		if p.t.Context().Err() == nil {
			p.t.Error(err)
		}
		return nil
	}
	out := map[string]string{}
	for _, s := range got {
		if of := s.labels["alertname"] + " " + s.labels["job"]; out[of] != "firing" {
			out[of] = s.labels["alertstate"]
		}
	}
	return out
}
