//go:build integration

package main

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Packs this test binary: the SBOM must list the same modules as `go version -m`.
func TestPackRealBinary(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	binary := filepath.Join(dir, "coordd-linux-amd64")
	program, err := os.ReadFile(testenv.Binary(t))
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(binary, program, 0o755))
	var added files
	if err := errors.Join(added.Set("LICENSE=../../../LICENSE"), added.Set("systemd=../../../deploy/systemd/coordd.service")); err != nil {
		t.Fatal(err)
	}
	if err := pack("v1.0.0", dir, "", added, []string{binary}); err != nil {
		t.Fatal(err)
	}
	listed, err := exec.Command("go", "version", "-m", binary).Output()
	if err != nil {
		t.Fatal(err)
	}
	var want, got []string
	for line := range strings.Lines(string(listed)) {
		if f := strings.Fields(line); f[0] == "dep" {
			want = append(want, f[1]+" "+f[2])
		}
	}
	var doc bom
	text, err := os.ReadFile(binary + ".cdx.json")
	if err != nil || json.Unmarshal(text, &doc) != nil {
		t.Fatal(err)
	}
	for _, c := range doc.Components {
		got = append(got, c.Name+" "+c.Version)
	}
	if len(want) < 10 || !slices.Equal(got, want) {
		t.Errorf("SBOM:\n%s\ngo version -m:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	check := exec.Command("sha256sum", "--check", "--strict", "SHA256SUMS")
	check.Dir = dir
	if out, err := check.CombinedOutput(); err != nil || strings.Count(string(out), ": OK") != 3 {
		t.Errorf("%v\n%s", err, out)
	}
	if _, err := os.Stat(filepath.Join(dir, "coordd-v1.0.0-linux-amd64.tar.gz")); err != nil {
		t.Error(err)
	}
}
