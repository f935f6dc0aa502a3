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
	t.Run("certificate", func(t *testing.T) { testRecipePrometheusScrape(t, false) })
	t.Run("token", func(t *testing.T) { testRecipePrometheusScrape(t, true) })
}

func testRecipePrometheusScrape(t *testing.T, withToken bool) {
	t.Parallel()
	dir := t.TempDir()
	profile := testenv.Production(t)
	writeRecipeFile(t, dir, "ca.crt", read(t, profile.CA))
	var flags, edits []string
	if withToken {
		flags = []string{"--console-token-file", writeRecipeFile(t, dir, "reader.token", rand.Text()+rand.Text()+"\n")}
		edits = []string{"# authorization", "authorization", ", cert_file: prometheus.client.crt, key_file: prometheus.client.key", ""}
	} else {
		pair, err := profile.IssueClient("prometheus")
		testenv.Must(t, err)
		writeRecipeFile(t, dir, "prometheus.client.crt", string(pair.Cert))
		writeRecipeFile(t, dir, "prometheus.client.key", string(pair.Key))
	}
	member := testenv.StartCluster(t, testenv.Binary(t), profile, 1, flags...).Members[0]
	edits = append(edits, "10.0.0.1:8411', '10.0.0.2:8411', '10.0.0.3:8411", profile.Address(member.HTTP))
	config := "global: {scrape_interval: 5s}\n" + printedRecipe(t, "monitoring.md", "scrape_configs:", edits...)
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
