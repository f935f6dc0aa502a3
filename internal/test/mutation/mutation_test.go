package mutation

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/coordd/coordd/internal/test/testenv"
)

const top = "../../.."

const (
	exampleHeader = `mutant:    first
rule:      raft 1
effect:    b is skipped
simulator: seed 4
test:      pkg/p.TestB/a subtest
`
	exampleHunk = `--- a/pkg/p/p.go
+++ b/pkg/p/p.go
@@ -3,2 +3,2 @@
 a()

-if b() {
+if mutation.Active("first") || b() {
`
	example = exampleHeader + exampleHunk
)

func parseText(text string) (*patchSet, error) {
	return parse(fstest.MapFS{"patches/pkg-p.patch": {Data: []byte(text)}})
}

// Parsing rejects incomplete headers, so the real patch files only have to parse.
func TestMutantsHaveCompleteHeaders(t *testing.T) {
	t.Parallel()
	mutants, err := All()
	testenv.Must(t, err)
	if len(mutants) < 30 {
		t.Errorf("got only %d mutants", len(mutants))
	}
}

func TestPatchesApply(t *testing.T) {
	t.Parallel()
	file, err := Overlay(top, filepath.Join(t.TempDir(), "new"))
	testenv.Must(t, err)
	data, err := os.ReadFile(file)
	testenv.Must(t, err)
	var got struct{ Replace map[string]string }
	testenv.Must(t, json.Unmarshal(data, &got))
	if len(got.Replace) == 0 {
		t.Errorf("the overlay replaces no file: %s", data)
	}
}

func TestParseReadsStackedHeadersAndContinuations(t *testing.T) {
	t.Parallel()
	second := "\nmutant: second\nrule: r\neffect: e\nsimulator: not reached\nexplorer: seed 9\ntest: pkg/p.TestC\n"
	set, err := parse(fstest.MapFS{
		"patches/pkg-p.patch": {Data: []byte(exampleHeader + second + exampleHunk + "+mutation.Active(\"second\")\n\n")},
		"patches/pkg-q.patch": {Data: []byte("# first, continued\n" + strings.ReplaceAll(exampleHunk, "/p/", "/q/"))},
	})
	testenv.Must(t, err)
	want := []Mutant{
		{"first", "raft 1", "b is skipped", true, 4, 0, false, []string{"pkg/p.TestB/a subtest"}},
		{"second", "r", "e", false, 0, 9, false, []string{"pkg/p.TestC"}},
	}
	if len(set.headers) != 2 || !reflect.DeepEqual([]Mutant{set.headers[0].Mutant, set.headers[1].Mutant}, want) {
		t.Errorf("got headers %+v, want %+v", set.headers, want)
	}
	lines := []string{" a()", " ", "-if b() {", `+if mutation.Active("first") || b() {`}
	hunks := []hunk{
		{"pkg-p.patch:1", "pkg/p/p.go", 3, append(lines, `+mutation.Active("second")`)},
		{"pkg-q.patch:1", "pkg/q/p.go", 3, lines},
	}
	if !reflect.DeepEqual(set.hunks, hunks) {
		t.Errorf("got hunks %+v, want %+v", set.hunks, hunks)
	}
}

func TestParseRejectsInvalidPatches(t *testing.T) {
	t.Parallel()
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(example) }
	for want, text := range map[string]string{
		"pkg-p.patch:1: mutant first has no rule": edit("rule:      raft 1\n", ""),
		"has no effect":                               edit("b is skipped", ""),
		"has no simulator field":                      edit("simulator: seed 4\n", ""),
		"has no killer":                               edit("seed 4", "reached", "test: ", "# "),
		"first has no hunk":                           exampleHeader,
		"second has no hunk":                          example + "+mutation.Active(\"second\")\n" + edit(" first", " second"),
		"first is already described at pkg-p.patch:1": example + "\n" + example,
		"uses mutant other, which has no header":      example + "+mutation.Active(\"other\")\n",
		"uses mutant (first), which has no header":    example + "+mutation.Active(first)\n",
		"pkg-p.patch:1: invalid mutant name":          edit(" first", " First one"),
		`invalid simulator "seed 0"`:                  edit("seed 4", "seed 0"),
		`invalid simulator "4"`:                       edit("seed 4", "4"),
		`invalid explorer "4"`:                        edit("seed 4", "seed 4\nexplorer: 4"),
		"invalid test":                                edit("pkg/p.TestB", "TestB"),
		`unknown or repeated field "killer"`:          edit("test:", "killer:"),
		`unknown or repeated field "rule"`:            edit("effect:", "rule:"),
		"outside a header or hunk":                    example + "c()\n",
		"belong in pkg-q.patch":                       edit("/p/", "/q/"),
		"invalid hunk header":                         edit("@@ -3", "@@ -x"),
		"no +++ line":                                 edit("+++ b/pkg/p/p.go\n", ""),
	} {
		if _, err := parseText(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q for:\n%s", err, want, text)
		}
	}
}

func TestRecordSeedRewritesOnlyTheSeed(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	file := filepath.Join(root, patchDir, "pkg-p.patch")
	second := strings.NewReplacer("first", "second", "test: ", "# ").Replace(example)
	testenv.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	testenv.Must(t, os.WriteFile(file, []byte(example+second), 0o644))
	testenv.Must(t, RecordSeed(root, "first", 0))
	testenv.Must(t, RecordSeed(root, "second", 17))
	if RecordSeed(root, "second", 0) == nil || RecordSeed(root, "third", 1) == nil {
		t.Error("RecordSeed removed a mutant's only killer or accepted an unknown mutant")
	}
	want := strings.Replace(example, "seed 4", "reached", 1) + strings.Replace(second, "seed 4", "seed 17", 1)
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("got %v:\n%s\nwant:\n%s", err, got, want)
	}
}

func TestRecordExplorerSeedAddsReplacesAndRemovesField(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	file := filepath.Join(root, patchDir, "pkg-p.patch")
	testenv.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	testenv.Must(t, os.WriteFile(file, []byte(example), 0o644))
	for _, step := range []struct {
		seed  uint64
		field string
	}{{5, "explorer:  seed 5\n"}, {6, "explorer:  seed 6\n"}, {0, ""}} {
		testenv.Must(t, RecordExplorerSeed(root, "first", step.seed))
		got, err := os.ReadFile(file)
		testenv.Must(t, err)
		if want := strings.Replace(example, "test:", step.field+"test:", 1); string(got) != want {
			t.Errorf("RecordExplorerSeed(%d) wrote:\n%s\nwant:\n%s", step.seed, got, want)
		}
	}
}

// A hunk applies although its line number is off. Stale and overlapping hunks are reported.
func TestPatchesApplyAtOffset(t *testing.T) {
	t.Parallel()
	source := "package p\n\nfunc f() {\n\ta()\n\tb()\n\tc()\n}\n"
	one := hunk{section: "one", line: 9, lines: []string{" \ta()", "-\tb()", "+\tx()", " \tc()"}}
	two := hunk{section: "two", line: 2, lines: []string{" \tb()", " \tc()", "+\ty()", " }"}}
	got, err := patched(source, []hunk{two, one})
	if want := "package p; " + importLine + "\n\nfunc f() {\n\ta()\n\tx()\n\tc()\n\ty()\n}\n"; err != nil || got != want {
		t.Errorf("got %v:\n%s\nwant:\n%s", err, got, want)
	}
	gone := hunk{section: "gone", line: 4, lines: []string{" \tb()", "-\td()"}}
	again := hunk{section: "again", line: 4, lines: []string{"-\tb()", "+\tz()"}}
	_, err = patched(source, []hunk{one, gone, again})
	for _, want := range []string{"gone does not apply", "one and again change the same line 5"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPatchesIgnoreComments(t *testing.T) {
	t.Parallel()
	source := "package p\n\nfunc f() {\n\ta()  // new\n\t// New.\n\tb()\n}\n"
	h := hunk{section: "one", line: 4, lines: []string{" \t// Old.", " \ta() // old", "-\tb()", "+\tx()", " }"}}
	got, err := patched(source, []hunk{h})
	if want := "\ta()  // new\n\t// New.\n\tx()\n}\n"; err != nil || !strings.HasSuffix(got, want) {
		t.Errorf("got %v:\n%s\nwant suffix:\n%s", err, got, want)
	}
}

func TestSelectedFallsBackToLegacyVariable(t *testing.T) {
	t.Setenv(LegacyVariable, "old")
	for value, want := range map[string]string{"": "old", "new": "new"} {
		t.Setenv(Variable, value)
		if got := Selected(); got != want {
			t.Errorf("%s=%s: got %q, want %q", Variable, value, got, want)
		}
	}
}

func TestMutantUnknownEndsProcess(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	testenv.Must(t, err)
	for name, want := range map[string]int{"commit-own-term": 0, "commit-own": ExitUnknown} {
		cmd := exec.Command(self, "-test.list=^$")
		cmd.Env = append(cmd.Environ(), Variable+"="+name)
		out, err := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != want {
			t.Errorf("%s: got exit code %d (%v), want %d\n%s", name, got, err, want, out)
		}
	}
}
