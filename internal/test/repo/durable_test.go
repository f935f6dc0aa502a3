package repo

import (
	"go/ast"
	"go/types"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// durableHome is the one package that syncs directories, renames files and reads free space.
const durableHome = "internal/base/files"

// durableExceptions maps each file that may bypass durableHome once to the reason.
var durableExceptions = map[string]string{
	"internal/cli/backup/save.go: os.Rename":                 "deletes its placeholder after a failed rename, but never after a failed sync",
	"internal/daemon/datadir/dir_swap.go: os.Rename":         "moves many files between two directories, and then syncs both",
	"pkg/raft/storage/badgerlog/options.go: (*os.File).Sync": "syncs a directory that stays open, which needs no free descriptor",
}

var rawFileCall = regexp.MustCompile(`^((os|unix|syscall)\.(Rename\w*|Statfs|Fstatfs|Fsync)|\(\*os\.File\)\.Sync)$`)

// rawFileCalls returns the operations in f that belong in durableHome. A sync counts as that of a
// directory if the file came from os.Open, because a read-only file has nothing to sync.
func rawFileCalls(f *ast.File) (found []string) {
	for _, decl := range f.Decls {
		readOnly := make(map[string]bool)
		ast.Inspect(decl, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				if call, ok := n.Rhs[0].(*ast.CallExpr); ok && types.ExprString(call.Fun) == "os.Open" {
					readOnly[types.ExprString(n.Lhs[0])] = true
				}
			case *ast.SelectorExpr:
				name := types.ExprString(n)
				if rawFileCall.MatchString(name) || n.Sel.Name == "Sync" && readOnly[types.ExprString(n.X)] {
					found = append(found, name)
				}
			}
			return true
		})
	}
	return found
}

func TestDurableWritesUseOnePackage(t *testing.T) {
	t.Parallel()
	product := regexp.MustCompile(`^(api|cmd|internal|pkg)/.*\.go$`)
	unused := maps.Clone(durableExceptions)
	for _, path := range sourceTree(t) {
		exempt := strings.HasPrefix(path, "internal/test/") || filepath.Dir(path) == durableHome
		if exempt || !product.MatchString(path) || !notTests(path) {
			continue
		}
		for _, call := range rawFileCalls(parse(t, filepath.Join(top, path), nil)) {
			use := path + ": " + call
			if unused[use] == "" {
				t.Errorf("%s bypasses %s: use that package, or add a reason to durableExceptions", use, durableHome)
			}
			delete(unused, use)
		}
	}
	for use := range unused {
		t.Errorf("durableExceptions lists %s, which does not exist", use)
	}
}

func TestDurableCheckDetectsViolation(t *testing.T) {
	t.Parallel()
	for body, want := range map[string][]string{
		"os.Rename(a, b)":                {"os.Rename"},
		"unix.Statfs(a, &s)":             {"unix.Statfs"},
		"d, _ := os.Open(a); d.Sync()":   {"d.Sync"},
		"sync = (*os.File).Sync":         {"(*os.File).Sync"},
		"f, _ := os.Create(a); f.Sync()": nil,
	} {
		if got := rawFileCalls(parse(t, "p.go", "package p\nfunc f() {"+body+"}")); !slices.Equal(got, want) {
			t.Errorf("rawFileCalls(%q) returned %q, want %q", body, got, want)
		}
	}
}
