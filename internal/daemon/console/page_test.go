package console

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// scriptImport matches static imports and re-exports. Type imports in comments load nothing.
var scriptImport = regexp.MustCompile(`(?m)^(?:import\s*|(?:import|export)\s[^'"=]*?\bfrom\s*)['"]\./([^'"]+)['"]`)

// importCycle returns an import cycle among the scripts in dir, or nil.
func importCycle(t *testing.T, dir fs.FS) []string {
	t.Helper()
	acyclic := map[string]bool{}
	var visit func(path []string, name string) []string
	visit = func(path []string, name string) []string {
		if i := slices.Index(path, name); i >= 0 {
			return append(path[i:], name)
		}
		if acyclic[name] {
			return nil
		}
		source, err := fs.ReadFile(dir, name)
		if err != nil {
			t.Fatalf("imported by %v: %v", path, err)
		}
		for _, m := range scriptImport.FindAllSubmatch(source, -1) {
			if cycle := visit(append(path, name), string(m[1])); cycle != nil {
				return cycle
			}
		}
		acyclic[name] = true
		return nil
	}
	names, err := fs.Glob(dir, "*.js")
	if err != nil || len(names) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, name := range names {
		if cycle := visit(nil, name); cycle != nil {
			return cycle
		}
	}
	return nil
}

func TestPageScriptsHaveNoImportCycle(t *testing.T) {
	dir, err := fs.Sub(page, "page")
	if err != nil {
		t.Fatal(err)
	}
	if cycle := importCycle(t, dir); cycle != nil {
		t.Errorf("import cycle: %s", strings.Join(cycle, " -> "))
	}
}

func TestImportCycleIsDetected(t *testing.T) {
	got := importCycle(t, fstest.MapFS{
		"a.js": {Data: []byte("import {\n  b,\n} from './b.js'\n")},
		"b.js": {Data: []byte("export { c } from './c.js'\n")},
		"c.js": {Data: []byte("import './a.js'\n")},
	})
	if want := []string{"a.js", "b.js", "c.js", "a.js"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
