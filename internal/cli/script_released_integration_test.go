//go:build integration

package cli

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/coordd/coordd/internal/test/released"
)

// scriptException describes one line of a released script that fails with the current binary. The
// test runs the opposite of that line, so an exception fails when it is no longer needed.
type scriptException struct {
	line int
	// reason names a change that the compatibility promise allows, such as a reworded message or a
	// corrected result that the changelog lists.
	reason string
	// opposite is a line that succeeds only with the new behavior, such as `exits 0 …` for
	// `exits 2 …`. The default adds or removes "!".
	opposite string
}

// releasedScriptExceptions has the exceptions for the scripts of the latest release, in this form:
//
//	"0.5.0/long/jobs.txtar": {{line: 60, reason: "the message is reworded"}},
var releasedScriptExceptions = map[string][]scriptException{
	"0.5.0/script/ids.txtar": {{line: 54, reason: "the sequence IDs of a new cluster start at a random base",
		opposite: `stdout '"layout":"uuid8","number":"1007","domain":[1-9][0-9]*,"sequence_id":[1-9][0-9]*,.*"known":true'`}},
	"0.5.0/script/locks.txtar": {{line: 13, reason: "an empty list names its namespace on stderr"}},
	"0.5.0/script/sessions.txtar": {{line: 60, reason: "an empty list names its namespace on stderr",
		opposite: `until '\ASESSION[^\n]*\ncoordd: no results' exec coordd session ls`}},
}

// TestReleasedScripts runs the latest release's scripts with the current binary, so that an edited
// or deleted script cannot hide an incompatible change. The test needs the git history.
func TestReleasedScripts(t *testing.T) {
	params := timedScriptParams(t, "")
	t.Parallel()
	const testdata = "internal/cli/testdata"
	releases := released.All()
	latest := releases[len(releases)-1]
	dir := filepath.Join(latest.Export(t, testdata), testdata)
	scripts, err := fs.Glob(os.DirFS(dir), "*/*.txtar")
	check(t, err)
	if len(scripts) == 0 {
		t.Fatalf("release %s has no scripts in %s, want at least one", latest.Version, testdata)
	}
	unused := maps.Clone(releasedScriptExceptions)
	for _, script := range scripts {
		name := latest.Version + "/" + script
		delete(unused, name)
		file := filepath.Join(dir, script)
		original, err := os.ReadFile(file)
		check(t, err)
		current, _ := os.ReadFile(filepath.Join("testdata", script)) // a deleted script counts as empty
		adapted, err := applyExceptions(string(original), string(current), releasedScriptExceptions[name])
		if err != nil {
			t.Errorf("apply the exceptions of %s: %v", name, err)
			continue
		}
		if adapted == string(current) {
			continue // another test runs this script
		}
		check(t, os.WriteFile(file, []byte(adapted), 0o600))
		params.Files = append(params.Files, file)
	}
	for name := range unused {
		t.Errorf("%s has exceptions, want only exceptions for scripts of release %s", name, latest.Version)
	}
	t.Logf("%d of the %d scripts of release %s have changed; see releasedScriptExceptions for a permitted change",
		len(params.Files), len(scripts), latest.Version)
	if len(params.Files) > 0 {
		testscript.Run(t, params)
	}
}

// negatableLine matches the commands that support "!". Most of this package's commands ignore it.
var negatableLine = regexp.MustCompile(`^(cmp|cmpenv|exec|exists|grep|stderr|stdout) `)

// applyExceptions replaces lines of a released script with their opposites, and keeps their numbers.
func applyExceptions(original, current string, exceptions []scriptException) (string, error) {
	lines := strings.Split(original, "\n")
	for _, e := range exceptions {
		if e.line < 1 || e.line > len(lines) {
			return "", fmt.Errorf("line %d does not exist", e.line)
		}
		line := lines[e.line-1]
		switch {
		case e.reason == "":
			return "", fmt.Errorf("line %d has no reason", e.line)
		case strings.HasPrefix(current, strings.Join(lines[:e.line], "\n")+"\n"):
			return "", fmt.Errorf("line %d needs no exception: the current script is identical up to that line", e.line)
		case e.opposite != "":
			line = e.opposite
		case strings.HasPrefix(line, "! "):
			line = strings.TrimPrefix(line, "! ")
		case negatableLine.MatchString(line):
			line = "! " + line
		default:
			return "", fmt.Errorf("line %d cannot be negated: set its opposite", e.line)
		}
		lines[e.line-1] = line + " # an exception; delete it if this no longer applies: " + e.reason
	}
	return strings.Join(lines, "\n"), nil
}

func TestScriptExceptionInvertsOneLine(t *testing.T) {
	t.Parallel()
	const original = "exec a\nstdout b\n! stderr c\nexits 2 d\n"
	comment := regexp.MustCompile(` #.*`)
	for name, tc := range map[string]struct {
		exception scriptException
		want      string // empty for an error
	}{
		"assertion":      {scriptException{2, "reason", ""}, "exec a\n! stdout b\n! stderr c\nexits 2 d\n"},
		"negation":       {scriptException{3, "reason", ""}, "exec a\nstdout b\nstderr c\nexits 2 d\n"},
		"opposite":       {scriptException{4, "reason", "exits 0 d"}, "exec a\nstdout b\n! stderr c\nexits 0 d\n"},
		"no opposite":    {scriptException{4, "reason", ""}, ""},
		"no reason":      {scriptException{2, "", ""}, ""},
		"no line":        {scriptException{9, "reason", ""}, ""},
		"unchanged line": {scriptException{1, "reason", "exec b"}, ""},
	} {
		got, err := applyExceptions(original, "exec a\n", []scriptException{tc.exception})
		if comment.ReplaceAllString(got, "") != tc.want || (err != nil) != (tc.want == "") {
			t.Errorf("%s: applyExceptions returned %q, %v, want %q", name, got, err, tc.want)
		}
	}
}
