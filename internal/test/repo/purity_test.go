package repo

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// pure are the folders whose code is a function of its inputs alone.
var pure = []string{
	"api/coordd/v1/subjects", "pkg/client/lease", "pkg/idgen", "pkg/locks",
	"pkg/raft", "pkg/raft/pipeline", "pkg/raft/quorum", "pkg/raft/storage/ledger", "pkg/raft/tracker",
	"pkg/transport/udp/flow", "pkg/transport/udp/seal", "pkg/transport/udp/window",
	"internal/admit/backlog", "internal/gateway/hold", "internal/service/policy", "internal/machine", "internal/machine/ring",
	"internal/protocol/fenceset", "internal/protocol/health", "internal/protocol/session",
	"internal/protocol/shard", "internal/protocol/shard/worker", "internal/protocol/version",
	"internal/raft/bootstrap", "internal/raft/memberplan", "internal/raft/statehash", "internal/raft/versioncheck",
	"internal/base/fair", "internal/base/latency",
}

// impureImports bring clocks, random numbers, concurrency, I/O or logging with them.
var impureImports = []string{"math/rand", "math/rand/v2", "crypto/rand", "os", "net", "log", "log/slog", "sync", "sync/atomic",
	"runtime", "context", "io/ioutil", "github.com/hashicorp/go-hclog"}

// disorderly are functions of package maps whose order differs from run to run.
var disorderly = []string{"Keys", "Values", "All"}

var timeCalls = []string{"Now", "Since", "Until", "After", "AfterFunc", "Tick", "Sleep", "NewTimer", "NewTicker"}

// impurities returns what a pure file must not contain.
func impurities(f *ast.File) (found []string) {
	add := func(p token.Pos, format string, args ...any) {
		found = append(found, fmt.Sprintf("%s: %s", positions.Position(p), fmt.Sprintf(format, args...)))
	}
	for _, imp := range f.Imports {
		path, _ := strconv.Unquote(imp.Path.Value)
		if slices.Contains(impureImports, path) {
			add(imp.Pos(), "imports %s", path)
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			add(n.Pos(), "starts a goroutine")
		case *ast.SelectStmt, *ast.ChanType:
			add(n.Pos(), "uses channels")
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Sorted" {
				return false // slices.Sorted brings a map's keys into order
			}
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(timeCalls, n.Sel.Name) {
				add(n.Pos(), "reads a clock with time.%s", n.Sel.Name)
			} else if ok && x.Name == "maps" && slices.Contains(disorderly, n.Sel.Name) {
				add(n.Pos(), "goes through a map with maps.%s", n.Sel.Name)
			}
		}
		return true
	})
	return found
}

func TestPurityOfCorePackages(t *testing.T) {
	t.Parallel()
	files := 0
	for _, dir := range pure {
		for _, f := range parsed(t, dir, notTests) {
			files++
			for _, bad := range impurities(f) {
				t.Error(bad)
			}
		}
	}
	if files < 20 {
		t.Errorf("the purity check read only %d files, want all files of the core", files)
	}
}

func TestPurityCheckDetectsViolation(t *testing.T) {
	t.Parallel()
	for _, src := range []string{
		"package p\nimport _ \"math/rand\"",
		"package p\nimport \"time\"\nvar t = time.Now()",
		"package p\nfunc f() { go f() }",
		"package p\nvar c chan int",
		"package p\nimport \"maps\"\nvar k = maps.Keys(map[int]int{})",
	} {
		if len(impurities(parse(t, "p.go", src))) != 1 {
			t.Errorf("the purity check accepted %q, want a violation", src)
		}
	}
}

// maxLines is what a file may grow to before it holds more than one idea.
const maxLines = 600

// verbTable holds only rows, and grows with each verb.
const verbTable = "internal/protocol/verb/table.go"

func TestFileLengthLimit(t *testing.T) {
	t.Parallel()
	err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() && (path != top && strings.HasPrefix(name, ".") || name == "bench") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, ".pb.go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if n := bytes.Count(b, []byte("\n")); n > maxLines && !strings.HasSuffix(path, verbTable) {
			t.Errorf("%s has %d lines, more than %d", path, n, maxLines)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
