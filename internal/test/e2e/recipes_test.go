//go:build e2e

package e2e

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/test/testenv"
)

// recipeBlocks matches the fenced and the indented code blocks of a page.
var recipeBlocks = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$|((?:^    [^\n]*\n)+)")

// printedRecipe returns the first code block of a manual page that contains marker. replacements
// are pairs of a printed text and the test's value, such as a path or an address.
func printedRecipe(t *testing.T, page, marker string, replacements ...string) string {
	t.Helper()
	for _, match := range recipeBlocks.FindAllStringSubmatch(read(t, "../../../docs/"+page), -1) {
		block := match[1] + match[2]
		if !strings.Contains(block, marker) {
			continue
		}
		for i := 0; i < len(replacements); i += 2 {
			if !strings.Contains(block, replacements[i]) {
				t.Fatalf("%s has the recipe %q, want one with %q", page, block, replacements[i])
			}
		}
		return strings.NewReplacer(replacements...).Replace(block)
	}
	t.Fatalf("%s has no code block with %q", page, marker)
	return ""
}

func writeRecipeFile(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o700))
	return path
}

// reportHost has the programs that the recipes in docs/jobs.md call.
type reportHost struct {
	bin    string // the directory of coordd
	report string // replaces /opt/report
	log    string // has the key of each run
}

func newReportHost(t *testing.T) reportHost {
	t.Helper()
	h := reportHost{bin: t.TempDir()}
	testenv.Must(t, os.Symlink(testenv.Binary(t), filepath.Join(h.bin, "coordd")))
	h.log = writeRecipeFile(t, h.bin, "log", "")
	h.report = writeRecipeFile(t, h.bin, "report", "#!/bin/sh\necho \"$COORDD_ONCE_KEY\" >>"+h.log+"\n")
	return h
}

// wantOneRunPerKey accepts a second key, because the test may span the scheduled time.
func (h reportHost) wantOneRunPerKey(t *testing.T) {
	t.Helper()
	keys := strings.Split(strings.TrimSpace(read(t, h.log)), "\n")
	repeated := len(keys) > 1 && keys[0] == keys[1]
	if keys[0] == "" || repeated {
		t.Errorf("the report ran with the keys %q, want one run per key", keys)
	}
}

func TestRecipeCrontab(t *testing.T) {
	t.Parallel()
	requireCron(t)
	profile := testenv.Production(t)
	url := testenv.StartCluster(t, testenv.Binary(t), profile, 1).NATSURLs()
	h := newReportHost(t)
	config := fmt.Sprintf("nats-url: %s\nuser: %s\npassword: %q\ntls-ca: %s\n",
		url, profile.App.Name, profile.App.Password, profile.CA)
	codes := writeRecipeFile(t, h.bin, "codes", "")
	crontab := printedRecipe(t, "jobs.md", "PATH=",
		"/usr/local/bin", h.bin,
		"/etc/coordd/client.yaml", writeRecipeFile(t, h.bin, "client.yaml", config),
		"0 2 * * *  coordd", "* * * * *  coordd",
		"/opt/report", h.report+"; echo $? >>"+codes)
	startCron(t, crontab)
	startCron(t, crontab)
	testenv.Must(t, testenv.PollFor(time.Minute+testenv.Timeout, "both hosts to finish", func() error {
		if got := read(t, codes); !strings.HasPrefix(got, "0\n0\n") {
			return fmt.Errorf("cron's commands exited with %q, want 0 twice", got)
		}
		return nil
	}))
	h.wantOneRunPerKey(t)
}

// The test starts the container's command as a kubelet does: without a shell, and with only the
// manifest's environment.
func TestRecipeCronJobCommand(t *testing.T) {
	url := testenv.StartCluster(t, testenv.Binary(t), testenv.Plain(), 1).NATSURLs()
	h := newReportHost(t)
	manifest := printedRecipe(t, "jobs.md", "kind: CronJob", "nats://coordd:4222", url, "/opt/report", h.report)
	_, list, _ := strings.Cut(manifest, "containers:\n")
	var containers [1]struct {
		Command []string
		Env     []struct{ Name, Value string }
	}
	testenv.Must(t, yaml.Unmarshal([]byte(list), &containers))
	container := containers[0]
	for range 2 {
		cmd := exec.CommandContext(t.Context(), filepath.Join(h.bin, container.Command[0]), container.Command[1:]...)
		for _, variable := range container.Env {
			cmd.Env = append(cmd.Env, variable.Name+"="+variable.Value)
		}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s returned %v, want success:\n%s", cmd, err, out)
		}
	}
	h.wantOneRunPerKey(t)
}

func TestRecipeJobResultIgnoresStaleHolder(t *testing.T) {
	t.Parallel()
	upsert := printedRecipe(t, "jobs.md", "INSERT INTO reports")
	script := "CREATE TABLE reports (job TEXT PRIMARY KEY, fence INTEGER, total INTEGER);\n.parameter set :key nightly\n"
	for total, token := range []int{5, 7, 5, 7} {
		script += fmt.Sprintf(".parameter set :fence %d\n.parameter set :total %d\n", token, total)
		script += upsert + "SELECT total FROM reports;\n"
	}
	cmd := exec.CommandContext(t.Context(), "sqlite3", "-bail")
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	const want = "0\n1\n1\n3\n"
	if err != nil || string(out) != want {
		t.Errorf("sqlite3 returned the totals %q and %v, want %q", out, err, want)
	}
}

func TestRecipePrometheusScrape(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	profile := testenv.Production(t)
	writeRecipeFile(t, dir, "ca.crt", read(t, profile.CA))
	token := writeRecipeFile(t, dir, "reader.token", rand.Text()+rand.Text()+"\n")
	member := testenv.StartCluster(t, testenv.Binary(t), profile, 1, "--console-token-file", token).Members[0]
	config := "global: {scrape_interval: 5s}\n" + printedRecipe(t, "monitoring.md", "scrape_configs:",
		"10.0.0.1:8411', '10.0.0.2:8411', '10.0.0.3:8411", profile.Address(member.HTTP))
	for line := range strings.Lines(printedRecipe(t, "monitoring.md", "metric_relabel_configs:")) {
		config += "    " + line
	}
	addr := testenv.Addresses(t, 1)[0]
	testenv.Start(t, exec.Command("prometheus", "--config.file="+writeRecipeFile(t, dir, "prometheus.yml", config),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+addr))
	p := &prometheus{t: t, url: "http://" + addr}
	const series = `coordd_backup_last_success_timestamp_seconds{job="coordd",scheduled="true"}`
	testenv.Must(t, testenv.Poll("the first scrape", func() error {
		samples, err := p.query(series)
		if err == nil && len(samples) != 1 {
			return fmt.Errorf("the query %s returned %d samples, want 1", series, len(samples))
		}
		return err
	}))
}
