package repo

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/coordd/coordd"

// A part is a set of folders with everything below them. A package belongs to the part with the
// longest matching folder.
type part []string

var (
	base     = part{"internal/base", "internal/ports"}
	raftCore = part{"pkg/raft", "pkg/transport", "internal/raft"}
	// testCode supports tests and releases, and may import anything.
	testCode = part{"internal/test", "internal/tools", "pkg/transport/transporttest", "pkg/transport/internal/wires"}
)

// layers is the architecture, from top to bottom. A package imports only its own part and lower
// layers, so the parts of one layer do not know each other.
var layers = [][]part{
	{{"cmd", "internal/cli"}, {"examples"}},
	{{"pkg/server"}, {"pkg/client/coorddtest"}},
	{{"internal/daemon"}},
	{{"internal/gateway"}, {"internal/service"}, {"pkg/metrics"}},
	{{"internal/admit"}},
	{{"pkg/client"}, {"internal/natsserver"}, {"internal/machine"}, {"internal/audit"}, {"pkg/raft/node"}},
	{{"internal/protocol"}, {"pkg/idgen/alloc"}, raftCore},
	{{"api"}, {"pkg/client/lease"}, {"pkg/locks"}, {"pkg/idgen"}, base},
}

// partlyPure are the packages of which pure code uses only types, tables and pure functions.
var partlyPure = []string{
	"api/coordd/v1", "pkg/idgen/ff1", "pkg/raft/storage", "internal/protocol/retry", "internal/protocol/verb",
}

// brokenRule returns the rule that forbids an import between two folders, or "".
func brokenRule(from, to string) string {
	fromLayer, fromPart := placeOf(from)
	toLayer, toPart := placeOf(to)
	switch {
	case testCode.contains(to):
		return "the product imports no test code"
	case toLayer <= fromLayer && !slices.Equal(fromPart, toPart):
		return "a package imports only its own part and lower layers"
	case raftCore.contains(from) && !raftCore.contains(to) && !base.contains(to):
		return "the Raft library imports only itself and internal/base"
	case within(from, "internal/gateway") && (within(to, "internal/machine") || raftCore.contains(to)):
		return "the gateway reaches the state only over NATS"
	case within(from, "examples") && within(to, "internal"):
		return "an example imports only public packages"
	case slices.Contains(pure, from) && !slices.Contains(pure, to) && !slices.Contains(partlyPure, to):
		return "a pure package imports only pure packages"
	}
	return ""
}

func within(dir, folder string) bool {
	return dir == folder || strings.HasPrefix(dir, folder+"/")
}

func (p part) contains(dir string) bool {
	return slices.ContainsFunc(p, func(folder string) bool { return within(dir, folder) })
}

// placeOf returns the layer and the part of a folder. The part is nil if the folder has none.
func placeOf(dir string) (layer int, found part) {
	longest := 0
	for i, parts := range layers {
		for _, p := range parts {
			for _, folder := range p {
				if within(dir, folder) && len(folder) > longest {
					longest = len(folder)
					layer = i
					found = p
				}
			}
		}
	}
	return layer, found
}

type listedPackage struct {
	ImportPath, Dir  string
	GoFiles, Imports []string
	IgnoredGoFiles   []string // those of other platforms and build tags
}

func packages(t *testing.T) []listedPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,Imports,IgnoredGoFiles", module+"/...")
	out, err := cmd.Output()
	if err != nil {
		var ee *exec.ExitError
		if errors.As(err, &ee) {
			t.Fatalf("go list: %v\n%s", err, ee.Stderr)
		}
		t.Fatalf("go list: %v", err)
	}
	var all []listedPackage
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listedPackage
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// forbiddenImports describes every forbidden import and every package without a layer.
func forbiddenImports(pkgs []listedPackage) (violations []string) {
	for _, p := range pkgs {
		from := strings.TrimPrefix(p.ImportPath, module+"/")
		if testCode.contains(from) {
			continue
		}
		if _, found := placeOf(from); found == nil {
			violations = append(violations, from+" belongs to no layer: move the package under its owner")
			continue
		}
		for _, imported := range p.Imports {
			to, inModule := strings.CutPrefix(imported, module+"/")
			if !inModule {
				continue
			}
			if rule := brokenRule(from, to); rule != "" {
				violations = append(violations, from+" must not import "+to+": "+rule)
			}
		}
	}
	return violations
}

func TestImportsFollowLayers(t *testing.T) {
	t.Parallel()
	pkgs := packages(t)
	if len(pkgs) < 15 {
		t.Fatalf("go list returned %d packages, want at least 15", len(pkgs))
	}
	for i, p := range pkgs {
		for _, name := range p.IgnoredGoFiles {
			if !notTests(name) {
				continue
			}
			for _, spec := range parse(t, filepath.Join(p.Dir, name), nil).Imports {
				pkgs[i].Imports = append(pkgs[i].Imports, strings.Trim(spec.Path.Value, `"`))
			}
		}
	}
	for _, violation := range forbiddenImports(pkgs) {
		t.Error(violation)
	}
}

func TestImportCheckDetectsViolation(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ from, to, want string }{
		{"pkg/raft/storage/badgerlog", "internal/base/files", ""},
		{"internal/service/handler", "internal/service/policy", ""},
		{"internal/test/sim", "internal/daemon", ""},
		{"internal/new", "api/coordd/v1", "no layer"},
		{"internal/daemon", "internal/test/testenv", "no test code"},
		{"pkg/transport/tcp", "pkg/raft/node", "lower layers"},
		{"pkg/locks", "pkg/idgen", "lower layers"},
		{"pkg/client", "internal/machine", "lower layers"},
		{"internal/gateway", "internal/service", "lower layers"},
		{"internal/base/files", "api/coordd/v1", "lower layers"},
		{"internal/protocol/verb", "pkg/client", "lower layers"},
		{"pkg/raft/node", "internal/protocol/health", "Raft library"},
		{"internal/gateway", "internal/machine", "over NATS"},
		{"examples/locks", "internal/protocol/verb", "public packages"},
		{"internal/machine", "internal/base/files", "pure packages"},
	} {
		got := forbiddenImports([]listedPackage{{ImportPath: module + "/" + c.from, Imports: []string{"os", module + "/" + c.to}}})
		if (c.want == "") != (len(got) == 0) || !strings.Contains(strings.Join(got, "\n"), c.want) {
			t.Errorf("forbiddenImports returned %q for an import of %s by %s, want %q", got, c.to, c.from, c.want)
		}
	}
}

// publishedTestImports are the internal packages that the tests of the modules in pkg/client/*/
// import. `go mod tidy` loads those tests in a user's program, which may combine a released module
// with a later client, so these paths are permanent.
var publishedTestImports = []string{
	"internal/ports", "internal/service/schedule", "internal/test/testenv", "internal/test/testenv/natstest",
}

func TestImportsOfPublishedModulesKeepTheirPaths(t *testing.T) {
	t.Parallel()
	for _, dir := range publishedTestImports {
		if _, err := os.Stat(filepath.Join(top, dir, "doc.go")); err != nil {
			t.Errorf("finding a package that released modules import: %v", err)
		}
	}
	for _, dir := range []string{"pkg/client/fencedb", "pkg/client/gocronlock", "pkg/client/kubelock", "pkg/client/otelhook"} {
		for _, f := range parsed(t, dir, func(string) bool { return true }) {
			for _, spec := range f.Imports {
				imported := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")
				if within(imported, "internal") && !slices.Contains(publishedTestImports, imported) {
					t.Errorf("%s imports %s, want only the permanent paths of publishedTestImports", dir, imported)
				}
			}
		}
	}
}
