//go:build integration

package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

// fenced matches a fenced code block and captures its language and text.
var fenced = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```$")

// startTolerantNodes starts a cluster like that of `coordd dev`, with election timeouts suitable
// for a busy host. It returns the NATS URLs and a replacer that substitutes these nodes' addresses
// for the default ones.
func startTolerantNodes(t *testing.T) (urls string, here *strings.Replacer) {
	t.Helper()
	flags := append([]string{"--cluster", "dev"}, testenv.ChartTimeouts...)
	c := testenv.StartCluster(t, "coordd", testenv.Plain(), 3, flags...)
	var usual []string
	for i, m := range c.Members {
		usual = append(usual, fmt.Sprintf("http://127.0.0.1:%d", 8411+i), m.HTTPURL)
	}
	urls = c.NATSURLs()
	return urls, strings.NewReplacer(append(usual, "nats://127.0.0.1:4222", urls)...)
}

// TestQuickstartCommandsMatchOutput runs the programs and commands of the README and the quickstart
// against a cluster, and compares their output with the documented output.
func TestQuickstartCommandsMatchOutput(t *testing.T) {
	t.Parallel()
	const top = "../.."
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(top, name))
		check(t, err)
		return string(b)
	}
	readme, quickstart := read("README.md"), read("docs/quickstart.md")
	const start = "```sh\ngo run ./cmd/coordd dev"
	if !strings.Contains(readme, start) || !strings.Contains(quickstart, start) {
		t.Error("the documents do not start the cluster with `go run ./cmd/coordd dev`")
	}
	_, steps, found := strings.Cut(quickstart, "<!-- A test runs all commands from here on")
	if !found {
		t.Fatal("failed to find the start of the quickstart's commands")
	}

	urls, here := startTolerantNodes(t)
	dir, programs := t.TempDir(), 0
	env := append(os.Environ(), "COORDD_NATS_URL="+urls, "COORDD_TIMEOUT="+testenv.Timeout.String(), "GOFLAGS="+goFlags())
	env = append(env, "COORDD_HTTP_URL="+here.Replace("http://127.0.0.1:8411"))
	inDir := strings.NewReplacer("go run ", "go run "+dir+"/")
	reported := ""
	for _, b := range fenced.FindAllStringSubmatch(readmeSteps(t, readme)+steps, -1) {
		switch b[1] {
		case "go":
			programs++
			text := b[2]
			if strings.Contains(text, "://") {
				t.Fatalf("a program names a URL, want a connection from the environment:\n%s", text)
			}
			check(t, os.WriteFile(filepath.Join(dir, "mine.go"), []byte(text), 0o600))
		case "sh":
			if strings.Contains(b[2], `"leader"`) { // a busy host may briefly have no leader
				testenv.Eventually(t, "a leader", func() bool {
					out, _, _ := clitest.Coordd(t, env, "status")
					return strings.Contains(out, " leader ")
				})
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", inDir.Replace(here.Replace(b[2])))
			cmd.Dir, cmd.Env = top, env
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Errorf("%v:\n%s\n%s", err, b[2], out)
			}
			reported = string(out)
		case "text":
			if missing := missingOutput(reported, b[2]); len(missing) > 0 {
				t.Errorf("output lacks %q:\n%s", missing, reported)
			}
		}
	}
	if programs != 1 {
		t.Errorf("found %d programs, want 1", programs)
	}
}

// readmeSteps returns the README's examples in the quickstart's format. The README shows no output.
func readmeSteps(t *testing.T, readme string) string {
	t.Helper()
	blocks := fenced.FindAllString(readme, -1)
	if len(blocks) != 2 {
		t.Fatalf("the README has %d code blocks, want 2: the start and the examples", len(blocks))
	}
	const output = "fencing token 1\n01a2e527-7637-7000-8000-000100006428\nreport written\n"
	return strings.ReplaceAll(blocks[1], "bin/coordd", "coordd") + "\n```text\n" + output + "```\n"
}

// goFlags lets `go run` use the packages that were built for this test.
func goFlags() string {
	if raceBuild() {
		return "-race"
	}
	return ""
}
