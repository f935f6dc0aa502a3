//go:build integration

package mutation

import (
	"bytes"
	"os"
	"os/exec"
	"path"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// If the patched packages do not compile, the test names the sections that are at fault.
func TestPatchesApplyAndCompile(t *testing.T) {
	t.Parallel()
	compile := func(hunks []hunk) ([]byte, error) {
		file, err := overlay(top, t.TempDir(), hunks)
		testenv.Must(t, err)
		cmd := exec.Command("go", "build", "-overlay", file)
		cmd.Dir = top
		for _, h := range hunks {
			if dir := "./" + path.Dir(h.source); !slices.Contains(cmd.Args, dir) {
				cmd.Args = append(cmd.Args, dir)
			}
		}
		return cmd.CombinedOutput()
	}
	set, err := parse(patches)
	testenv.Must(t, err)
	out, err := compile(set.hunks)
	if err == nil {
		return
	}
	t.Errorf("%v\n%s", err, out)
	suspects := map[string][]hunk{}
	for _, h := range set.hunks {
		if bytes.Contains(out, []byte(copyName(h.source))) {
			suspects[h.section] = append(suspects[h.section], h)
		}
	}
	for section, hunks := range suspects {
		if out, err := compile(hunks); err != nil {
			t.Errorf("patches/%s does not compile: %v\n%s", section, err, out)
		}
	}
}

// The product binary contains neither the environment variables nor the name of any mutant.
func TestBinaryContainsNoMutantSwitch(t *testing.T) {
	t.Parallel()
	binary, err := os.ReadFile(testenv.Binary(t))
	testenv.Must(t, err)
	mutants, err := All()
	testenv.Must(t, err)
	names := []string{Variable, LegacyVariable}
	for _, m := range mutants {
		names = append(names, m.Name)
	}
	for _, name := range names {
		if bytes.Contains(binary, []byte(name)) {
			t.Errorf("the binary contains %q", name)
		}
	}
}
