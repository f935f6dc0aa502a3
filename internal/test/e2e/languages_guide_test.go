//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var (
	shellBlocks = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")
	anyNumber   = regexp.MustCompile(`\d+`)
)

// TestClientsExamples runs the commands of examples/languages/README.md and compares their output.
// An order import must write nothing while another client holds the lock, and must fail if the
// database has seen a newer fencing token.
func TestClientsExamples(t *testing.T) {
	t.Parallel()
	const source = "../../../examples/languages"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// The examples address `coordd dev`, which has no TLS and no users.
	c := newClusterWith(t, testenv.Plain(), buildBinary(t), 3)
	c.start(c.Members...)
	var usual []string
	for i, nd := range c.Members {
		usual = append(usual, fmt.Sprintf("http://127.0.0.1:%d", 8411+i), "http://"+nd.HTTP, fmt.Sprintf("nats://127.0.0.1:%d", 4222+i), nd.NATSURL)
	}
	here := strings.NewReplacer(usual...)
	root := t.TempDir()
	dir := filepath.Join(root, "examples", "languages")
	must(os.MkdirAll(dir, 0o700))
	clients, err := filepath.Abs(clientsFolder)
	must(err)
	must(os.Symlink(clients, filepath.Join(root, "clients")))
	sources, err := filepath.Glob(source + "/[os]*.*")
	must(err)
	for _, path := range sources {
		if filepath.Ext(path) == ".db" { // left by a manual run
			continue
		}
		text, err := os.ReadFile(path)
		must(err)
		must(os.WriteFile(filepath.Join(dir, filepath.Base(path)), []byte(here.Replace(string(text))), 0o600))
	}
	attempt := func(script string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "COORDD_HTTP_URL="+c.HTTPURLs())
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	run := func(script string) string {
		t.Helper()
		out, err := attempt(script)
		if err != nil {
			t.Errorf("%v:\n%s\n%s", err, script, out)
		}
		return out
	}

	readme, err := os.ReadFile(source + "/README.md")
	must(err)
	const imported = "importing with fence N\norder N is tea\norder N is a cup\n"
	want := []string{
		imported + imported + "importing with fence N\norder N is milk\n" + imported,
		"the leader is N.N.N.N:N\nwriting report N for N-N\nran\nalready done\n" +
			"the leader is N.N.N.N:N\nalready done\n",
	}
	blocks := shellBlocks.FindAllStringSubmatch(string(readme), -1)
	if len(blocks) != len(want) {
		t.Fatalf("the README has %d command blocks, want %d", len(blocks), len(want))
	}
	for i, b := range blocks {
		if got := run(b[1]); masked(got) != want[i] {
			t.Errorf("%sprinted\n%s\nwant\n%s", b[1], got, want[i])
		}
	}
	var programs []string // the commands that start the order imports
	for line := range strings.Lines(blocks[0][1]) {
		if !strings.HasPrefix(line, "gcc ") {
			programs = append(programs, line)
		}
	}

	const count = "sqlite3 shop.db 'SELECT count(*), count(DISTINCT fence) FROM orders'"
	orders := run(count)
	if orders != "7|4\n" {
		t.Errorf("orders and fences in the database: %s", orders)
	}
	holder, err := c.connectApp(t.Context(), client.WithOwner("ann"))
	must(err)
	defer holder.Close()
	lock, err := holder.Lock(t.Context(), "import")
	must(err)
	for _, p := range programs {
		if strings.Contains(p, "orders.sh") { // this script does not name the holder
			if output, err := attempt(p); err == nil {
				t.Errorf("%s succeeded while the lock is held: %s", p, output)
			}
		} else if output := run(p); output != "locked by ann\n" {
			t.Errorf("output of %s while the lock is held: %s", p, output)
		}
	}
	if now := run(count); now != orders {
		t.Errorf("orders were written while another client held the lock: %s", now)
	}

	must(lock.Unlock(t.Context()))
	run("sqlite3 shop.db 'UPDATE orders SET fence = fence + 1000000'")
	// The C program runs last: it exits without releasing the lock.
	for _, p := range programs {
		if output, err := attempt(p); err == nil || !strings.Contains(output, "stale fence") {
			t.Errorf("%s with a stale fencing token: %v\n%s", p, err, output)
		}
	}
}

// masked replaces the numbers in a text, because they differ between runs.
func masked(text string) string { return anyNumber.ReplaceAllString(text, "N") }
