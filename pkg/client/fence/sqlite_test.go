//go:build e2e

package fence

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// statements extracts the SQLite statements that create the table and check a fence from the
// package documentation.
func statements(t *testing.T) (create, exclusive, shared string) {
	t.Helper()
	source, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile(`(?m)(?:^//\t.*\n)+`).FindAllString(string(source), -1)
	for _, b := range blocks {
		b = strings.ReplaceAll(b, "//\t", "")
		switch {
		case strings.Contains(b, "CREATE TABLE fences"):
			create = b
		case strings.Contains(b, "ON CONFLICT") && strings.Contains(b, "GREATEST"):
			shared = strings.ReplaceAll(b, "GREATEST", "MAX")
		case strings.Contains(b, "ON CONFLICT"):
			exclusive = b
		}
	}
	if create == "" || exclusive == "" || shared == "" {
		t.Fatalf("the documentation lacks a statement: %q %q %q", create, exclusive, shared)
	}
	return create, exclusive, shared
}

// The documented statements accept and reject the same holds as a Gate.
func TestDocumentedSQLite(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("sqlite3")
	if err != nil {
		t.Fatalf("this test needs the sqlite3 program: %v", err)
	}
	create, exclusive, shared := statements(t)
	var script strings.Builder
	var want []string
	script.WriteString(create)
	draw := rapid.Custom(func(t *rapid.T) []Hold {
		var holds []Hold
		for range rapid.IntRange(20, 40).Draw(t, "steps") {
			fence := rapid.Uint64Range(1<<53-20, 1<<53-1).Draw(t, "fence")
			if rapid.Bool().Draw(t, "shared") {
				holds = append(holds, Shared(fence))
			} else {
				holds = append(holds, Exclusive(fence))
			}
		}
		return holds
	})
	for run := range 50 {
		var g Gate
		for _, h := range draw.Example(run) {
			statement := exclusive
			if h.Mode() == ModeShared {
				statement = shared
			}
			statement = strings.ReplaceAll(statement, ":resource", "'r"+strconv.Itoa(run)+"'")
			script.WriteString(strings.ReplaceAll(statement, ":fence", strconv.FormatUint(h.Fence(), 10)) + "SELECT changes();\n")
			if g.Check(h) == nil {
				want = append(want, "1")
			} else {
				want = append(want, "0")
			}
		}
	}
	cmd := exec.Command(program, "-bail", ":memory:")
	cmd.Stdin = strings.NewReader(script.String())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	got := strings.Fields(string(out))
	if len(got) != len(want) {
		t.Fatalf("%d statements produced %d results: %s", len(want), len(got), out)
	}
	refused := 0
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("statement %d: got %s changed rows, want %s", i, got[i], want[i])
		}
		if want[i] == "0" {
			refused++
		}
	}
	if refused == 0 || refused == len(want) {
		t.Errorf("%d of %d holds were rejected; want some but not all", refused, len(want))
	}
}

// Run the single-row statements from the package documentation and docs/reference/fences.md. A stale
// holder cannot write once the next holder has read.
func TestDocumentedRow(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	documented := regexp.MustCompile(`UPDATE accounts [^;]*;`).FindAllString(strings.ReplaceAll(string(source), "//\t", ""), -1)
	guide, err := os.ReadFile("../../../docs/reference/fences.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := regexp.MustCompile(`"(UPDATE accounts [^"]*)"`).FindAllStringSubmatch(string(guide), -1)
	if len(documented) != 2 || len(shown) != 2 {
		t.Fatalf("%q, %q", documented, shown)
	}
	for _, pair := range [][2]string{{documented[1], documented[0]}, {
		strings.NewReplacer("$1", ":fence", "$2", ":id").Replace(shown[0][1]) + ";",
		strings.NewReplacer("$1", ":balance", "$2", ":fence", "$3", ":id").Replace(shown[1][1]) + ";",
	}} {
		script := "CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL, fence BIGINT NOT NULL DEFAULT 0);\nINSERT INTO accounts (id, balance) VALUES (7, 100);\n"
		read := func(fence string) {
			script += strings.NewReplacer(":fence", fence, ":id", "7").Replace(pair[0]) + "\n"
		}
		write := func(balance, fence string) {
			script += strings.NewReplacer(":balance", balance, ":fence", fence, ":id", "7").Replace(pair[1]) + "\nSELECT changes();\n"
		}
		read("4")
		write("90", "4")
		read("5")
		write("80", "4")
		write("50", "5")
		write("40", "5")
		read("4")
		cmd := exec.Command("sqlite3", "-bail", ":memory:")
		cmd.Stdin = strings.NewReader(script + "SELECT balance FROM accounts;\n")
		out, err := cmd.CombinedOutput()
		if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != "100 1 90 0 1 1 40" {
			t.Errorf("%s: %v, %v", pair, got, err)
		}
	}
}
