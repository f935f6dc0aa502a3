package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Coordd is the import path of the daemon.
const Coordd = "github.com/coordd/coordd/cmd/coordd"

// Binary returns the path of coordd, built from the working tree.
func Binary(t testing.TB) string {
	t.Helper()
	return Program{Package: Coordd, Dir: Root(t)}.Build(t)
}

// Root returns the directory of the main module, also when a nested module's test calls it.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := root()
	Must(t, err)
	return dir
}

var root = sync.OnceValues(func() (string, error) {
	return Program{}.goCommand("list", "-m", "-f", "{{.Dir}}", "github.com/coordd/coordd")
})

// Program describes a main package and how to build it.
type Program struct {
	Package string   // import path, or path relative to Dir
	Dir     string   // where the go command runs; empty for the test's directory
	Flags   []string // build flags
	Env     []string // added to the environment of the go command
}

// builds maps each Program, formatted as a string, to its func() (string, error).
var builds sync.Map

// Build returns the path of the executable, which the caller must not modify.
//
// The executable lives in Go's build cache. All test processes of a run therefore share one build,
// a later run reuses it until the source changes, and no file has to be removed.
func (p Program) Build(t testing.TB) string {
	t.Helper()
	build, _ := builds.LoadOrStore(fmt.Sprintf("%q", p), sync.OnceValues(p.cached))
	path, err := build.(func() (string, error))()
	Must(t, err)
	if path == "" { // an external cache (GOCACHEPROG) does not keep executables
		path = filepath.Join(t.TempDir(), filepath.Base(filepath.Join(p.Dir, p.Package)))
		_, err = p.goCommand(slices.Concat([]string{"build", "-o", path}, p.Flags, []string{p.Package})...)
		Must(t, err)
	}
	return path
}

// cached returns the path of the executable in the build cache, or "" if the cache does not keep
// it.
//
// `go run` caches what it links, and -exec makes it print the path instead of running the program.
// The call that links prints a temporary path; the next call prints the cached one.
func (p Program) cached() (string, error) {
	for range 2 {
		out, err := p.goCommand(slices.Concat([]string{"run", "-exec", "go version"}, p.Flags, []string{p.Package})...)
		if err != nil {
			return "", err
		}
		path, _, _ := strings.Cut(out, ": go1")
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", nil
}

func (p Program) goCommand(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = p.Dir, &stderr
	cmd.Env = slices.Concat(cmd.Environ(), []string{"GOGC=400"}, p.Env) // saves compile time
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
