//go:build integration

package cli

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
)

var printedFence = regexp.MustCompile(`^fencing token \d+\n`)

// printedBlocks returns the code blocks of a page in one language.
func printedBlocks(t *testing.T, page, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	check(t, err)
	for _, b := range fenced.FindAllStringSubmatch(string(text), -1) {
		if b[1] == language {
			blocks = append(blocks, b[2])
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("docs/%s has no %s block, want at least one", page, language)
	}
	return blocks
}

// firstPrograms saves the first program of each language's guide in dir, and returns the commands
// that run them.
func firstPrograms(t *testing.T, dir string) map[string]string {
	t.Helper()
	clients, err := filepath.Abs("../../clients")
	check(t, err)
	check(t, os.Mkdir(dir+"/node_modules", 0o700))
	check(t, os.Symlink(clients+"/js", dir+"/node_modules/coordd"))
	check(t, os.WriteFile(dir+"/first.py", []byte(printedBlocks(t, "python-javascript.md", "python")[0]), 0o600))
	check(t, os.WriteFile(dir+"/first.mjs", []byte(printedBlocks(t, "python-javascript.md", "js")[0]), 0o600))
	return map[string]string{
		"go":      shellQuote(testenv.Program{Package: "../../examples/firstlock"}.Build(t)),
		"python3": "PYTHONPATH=" + shellQuote(clients+"/python") + " python3 -B first.py",
		"node":    "node first.mjs",
	}
}

// expectFirstLocks runs each program after the shell commands in login.
func expectFirstLocks(t *testing.T, dir, login string) {
	for tool, program := range firstPrograms(t, dir) {
		t.Run(tool, func(t *testing.T) {
			if _, err := exec.LookPath(tool); err != nil {
				t.Skip(err)
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", login+program)
			cmd.Dir = dir
			out, err := cmd.CombinedOutput()
			if err != nil || printedFence.FindString(string(out)) != string(out) || len(out) == 0 {
				t.Errorf("%s printed %q with error %v, want only a fencing token", program, out, err)
			}
		})
	}
}

func TestFirstLocksWithoutLogin(t *testing.T) {
	t.Parallel()
	urls, here := startTolerantNodes(t)
	login := "export COORDD_NATS_URL=" + urls + here.Replace(" COORDD_HTTP_URL=http://127.0.0.1:8411\n")
	expectFirstLocks(t, t.TempDir(), login)
}

// The commands of docs/clients.md create a CA and a user of one namespace, and start a node.
func TestFirstLocksWithTLS(t *testing.T) {
	t.Parallel()
	shell := printedBlocks(t, "clients.md", "sh")
	addrs, err := ports.Addresses(5)
	check(t, err)
	dir := t.TempDir()
	command := func(script string) *exec.Cmd {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "COORDD_NATS_LISTEN="+addrs[0], "COORDD_HTTP_LISTEN="+addrs[1],
			"COORDD_PEER_LISTEN="+addrs[2], "LISTEN="+addrs[3], "COORDD_NATS_CLUSTER_LISTEN="+addrs[4],
			"COORDD_TIMEOUT="+testenv.Timeout.String())
		return cmd
	}
	// The script's last command runs the node.
	check(t, testenv.WaitReady(addrs[1], testenv.Start(t, command(shell[0]))))

	script := strings.NewReplacer("127.0.0.1:4222", addrs[0], "127.0.0.1:8411", addrs[1]).Replace(shell[1])
	out, err := command(script).CombinedOutput()
	if err != nil || !printedFence.Match(out) || !strings.Contains(string(out), `"fence":`) {
		t.Fatalf("the command line and curl printed %q with error %v, want a fencing token of each", out, err)
	}
	login := strings.Join(regexp.MustCompile(`(?m)^export .*\n`).FindAllString(script, -1), "")
	expectFirstLocks(t, dir, login)

	service := testenv.Program{Package: "../../examples/service"}.Build(t)
	testenv.Start(t, command(login+"exec "+shellQuote(service)))
	testenv.Eventually(t, "a response from the example service", func() bool {
		r, err := http.Post("http://"+addrs[3]+"/accounts/7?amount=10", "", nil)
		if err != nil {
			return false
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK || string(b) != "10\n" {
			t.Fatalf("the service responded with %s, %q and error %v, want the balance 10", r.Status, b, err)
		}
		return true
	})
}
