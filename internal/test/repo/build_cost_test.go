//go:build integration

package repo

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// A package that can reach the type of a B-tree compiles all its methods again. See
// machine.Replica.
func TestOnlyImportersOfBTreeCompileIt(t *testing.T) {
	t.Parallel()
	const btree = "github.com/tidwall/btree"
	format := `{{if and .Module .Module.Main}}{{.ImportPath}},{{.Export}},{{join .Imports ","}}{{end}}`
	list := exec.Command("go", "list", "-export", "-deps", "-f", format, "github.com/coordd/coordd/cmd/coordd")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list failed: %v", err)
	}
	importers := 0
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), ",")
		object, err := os.ReadFile(fields[1])
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(object, []byte(btree+".(*")) {
			continue
		}
		if slices.Contains(fields[2:], btree) {
			importers++
		} else {
			t.Errorf("%s compiles methods of %s, want none: use machine.Replica and machine.Reader", fields[0], btree)
		}
	}
	if importers == 0 {
		t.Errorf("no importer of %s contains its methods, want at least internal/machine", btree)
	}
}
