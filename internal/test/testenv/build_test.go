//go:build integration

package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestProgramIsLinkedOnceUntilItsSourceChanges(t *testing.T) {
	p := Program{Package: ".", Dir: t.TempDir(), Flags: []string{"-trimpath"}}
	Must(t, os.WriteFile(filepath.Join(p.Dir, "go.mod"), []byte("module hello\n"), 0o600))
	build := func(text string) string {
		source := fmt.Sprintf("package main\n\nfunc main() { print(%q) }\n", text)
		Must(t, os.WriteFile(filepath.Join(p.Dir, "main.go"), []byte(source), 0o600))
		builds.Clear() // as in another test process
		path := p.Build(t)
		if out, err := exec.Command(path).CombinedOutput(); err != nil || string(out) != text {
			t.Errorf("%s printed %q (%v), want %q", path, out, err, text)
		}
		return path
	}
	if first, second := build("one"), build("one"); first != second && os.Getenv("GOCACHEPROG") == "" {
		t.Errorf("built twice: %s and %s", first, second)
	}
	build("two")
}
