package repo

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// treeLine matches a folder in the source tree of docs/internals/architecture.md, and its indent.
var treeLine = regexp.MustCompile(`(?m)^( *)([\w/]+)/(?: {2,}\S.*)?$`)

func TestArchitectureMatchesSourceTree(t *testing.T) {
	t.Parallel()
	page, err := fromRoot("docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	named := make(map[string]bool)
	var parents []string
	for _, m := range treeLine.FindAllStringSubmatch(page, -1) {
		parents = append(parents[:len(m[1])/2], m[2])
		named[path.Join(parents...)] = true
	}
	for name := range named {
		if _, err := os.Stat(filepath.Join(top, name)); err != nil {
			t.Errorf("docs/internals/architecture.md names %s, which does not exist", name)
		}
	}
	for _, p := range packages(t) {
		parts := strings.Split(strings.TrimPrefix(p.ImportPath, module+"/"), "/")
		if (parts[0] == "internal" || parts[0] == "pkg") && !named[path.Join(parts[:2]...)] {
			t.Errorf("docs/internals/architecture.md lacks the folder of %s", p.ImportPath)
		}
	}
}
