package repo

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	// makeCall matches the arguments of make, and of `step` in .ci/run, up to the end of the command.
	makeCall    = regexp.MustCompile(`(?m)(?:^|run:|&&|\|\||;)[ \t]*(?:sudo )?(?:make|step) ([^\n;&|#>]*)`)
	makeRule    = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):`)
	shellString = regexp.MustCompile(`"[^"]*"|'[^']*'`)
)

// calledTargets returns the make targets that a script or workflow runs.
func calledTargets(text string) (targets []string) {
	for _, call := range makeCall.FindAllStringSubmatch(text, -1) {
		for arg := range strings.FieldsSeq(shellString.ReplaceAllString(call[1], "")) {
			if arg != `\` && !strings.HasPrefix(arg, "-") && !strings.Contains(arg, "=") {
				targets = append(targets, arg)
			}
		}
	}
	return targets
}

func TestWorkflowsCallExistingTargets(t *testing.T) {
	t.Parallel()
	makefile, err := fromRoot("Makefile")
	testenv.Must(t, err)
	rules := make(map[string]bool)
	for _, m := range makeRule.FindAllStringSubmatch(makefile, -1) {
		rules[m[1]] = true
	}
	workflows, err := filepath.Glob(filepath.Join(top, ".github/workflows/*.y*ml"))
	if err != nil || len(workflows) == 0 {
		t.Fatalf("found no workflows (%v)", err)
	}
	for _, file := range append(workflows, filepath.Join(top, ".ci/run")) {
		text, err := os.ReadFile(file)
		testenv.Must(t, err)
		targets := calledTargets(string(text))
		if len(targets) == 0 {
			t.Errorf("%s calls no make target", file)
		}
		for _, target := range targets {
			if !rules[target] {
				t.Errorf("%s calls make %s, which does not exist", file, target)
			}
		}
	}
}

func TestCalledTargets(t *testing.T) {
	t.Parallel()
	got := calledTargets(`# make sure
      - run: make -s a b X="y z" # c
      - run: |
          make d && sudo make e >log
  step f N=1 \
`)
	if want := []string{"a", "b", "d", "e", "f"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
