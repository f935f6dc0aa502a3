//go:build linux

package fencedb

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// recipes returns the manual's code blocks in a language.
func recipes(t *testing.T, language string, want int) (blocks []string) {
	t.Helper()
	page := string(must(os.ReadFile("../../../docs/fences.md")))
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != want {
		t.Fatalf("docs/fences.md has %d %s blocks, want %d", len(blocks), language, want)
	}
	return blocks
}

// writeRecipes replaces each RECIPE in a program of testdata with the next block.
func writeRecipes(t *testing.T, file, language string) (path string) {
	source := string(must(os.ReadFile("testdata/" + file + ".in")))
	for _, block := range recipes(t, language, strings.Count(source, "RECIPE")) {
		source = strings.Replace(source, "RECIPE", block, 1)
	}
	path = filepath.Join(t.TempDir(), file)
	ok(t, os.WriteFile(path, []byte(source), 0o600))
	return path
}

func newAccountStore(t *testing.T, driver string) *store {
	s := newStore(t, driver)
	s.exec(t, "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT, fence BIGINT)")
	s.exec(t, "INSERT INTO accounts VALUES (7, 100, 0)")
	return s
}

func (s *store) hasBalance(t *testing.T, want int) {
	t.Helper()
	var got int
	ok(t, s.db.QueryRow("SELECT balance FROM accounts").Scan(&got))
	if got != want {
		t.Errorf("the recipes left a balance of %d, want %d", got, want)
	}
}

func TestManualSQL(t *testing.T) {
	statement := recipes(t, "sql", 1)[0]
	for _, driver := range drivers {
		t.Run(driver, func(t *testing.T) {
			s := newAccountStore(t, driver)
			s.exec(t, strings.NewReplacer(":id", "7", ":balance", "90", ":fence", "5").Replace(statement))
			s.exec(t, strings.NewReplacer(":id", "7", ":balance", "80", ":fence", "4").Replace(statement))
			s.hasBalance(t, 90)
		})
	}
}

func TestManualGo(t *testing.T) {
	s := newAccountStore(t, "pgx")
	cmd := exec.Command("go", "run", writeRecipes(t, "manual.go", "go"), s.DSN, dsn("redis", "", ""))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the Go recipes failed: %v\n%s", err, out)
	}
	s.hasBalance(t, 90)
}

func TestManualPython(t *testing.T) {
	s := newAccountStore(t, "pgx")
	runClient(t, python, writeRecipes(t, "manual.py", "python"), s.Name)
	s.hasBalance(t, 40)
}

func TestManualJavaScript(t *testing.T) {
	s := newAccountStore(t, "pgx")
	program := writeRecipes(t, "manual.mjs", "js")
	modules := filepath.Join(filepath.Dir(program), "node_modules")
	ok(t, os.Mkdir(modules, 0o700))
	ok(t, os.Symlink(must(filepath.Abs("../../../clients/js")), modules+"/coordd"))
	runClient(t, "node", program, s.DSN)
	s.hasBalance(t, 90)
}
