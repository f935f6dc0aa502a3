package repo

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/test/testenv"
)

var (
	// makeCall matches the arguments of make, and of `step` in .ci/run, up to the end of the command.
	makeCall    = regexp.MustCompile(`(?m)(?:^|run:|&&|\|\||;)[ \t]*(?:sudo )?(?:make|step) ([^\n;&|#>]*)`)
	makeRule    = regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):`)
	makeTarget  = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	shellString = regexp.MustCompile(`"[^"]*"|'[^']*'`)
)

// calledTargets returns the make targets that a script or workflow runs.
func calledTargets(text string) (targets []string) {
	for _, call := range makeCall.FindAllStringSubmatch(text, -1) {
		for arg := range strings.FieldsSeq(shellString.ReplaceAllString(call[1], "")) {
			if makeTarget.MatchString(arg) {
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
		if len(targets) == 0 && !strings.Contains(string(text), ".ci/run") && !strings.Contains(string(text), "groups.yml") {
			t.Errorf("%s calls no make target and no group", file)
		}
		for _, target := range targets {
			if !rules[target] {
				t.Errorf("%s calls make %s, which does not exist", file, target)
			}
		}
	}
}

// composedTargets only call other targets, or run them for longer.
var composedTargets = []string{"lint", "test-clients", "test-clusters", "test-long", "test-plain", "test-raced", "test-simulated"}

func TestEverySuiteBelongsToAGroup(t *testing.T) {
	t.Parallel()
	makefile, err := fromRoot("Makefile")
	testenv.Must(t, err)
	script, err := fromRoot(".ci/run")
	testenv.Must(t, err)
	called := calledTargets(script)
	suite := regexp.MustCompile(`^(test|lint|check|sim|fuzz)(-|$)`)
	for _, m := range makeRule.FindAllStringSubmatch(makefile, -1) {
		target := m[1]
		if suite.MatchString(target) && !slices.Contains(called, target) && !slices.Contains(composedTargets, target) {
			t.Errorf("make %s is in no group of .ci/run", target)
		}
	}
}

// workflow is the part of a GitHub workflow that selects groups and orders jobs.
type workflow struct {
	On   map[string]any
	Jobs map[string]struct {
		Uses  string
		Needs any
		With  struct{ Groups string }
	}
}

func readWorkflow(t *testing.T, name string) (w workflow) {
	t.Helper()
	text, err := fromRoot(".github/workflows/" + name)
	testenv.Must(t, err)
	testenv.Must(t, yaml.Unmarshal([]byte(text), &w))
	return w
}

func TestWorkflowsRunEveryGroup(t *testing.T) {
	t.Parallel()
	script, err := fromRoot(".ci/run")
	testenv.Must(t, err)
	rows := regexp.MustCompile(`(?m)^  group (\w+) (\w+)$`).FindAllStringSubmatch(script, -1)
	fileOf := map[string]string{"default": "test.yml", "change": "test.yml", "nightly": "nightly.yml", "random": "nightly.yml"}
	want := map[string][]string{}
	for _, row := range rows {
		file := fileOf[row[2]]
		if file == "" {
			t.Errorf("group %s runs at %q, which no workflow handles", row[1], row[2])
		}
		want[file] = append(want[file], row[1])
	}
	for file, trigger := range map[string]string{"test.yml": "pull_request", "nightly.yml": "schedule"} {
		w := readWorkflow(t, file)
		var got []string
		testenv.Must(t, json.Unmarshal([]byte(w.Jobs["groups"].With.Groups), &got))
		if !slices.Equal(got, want[file]) {
			t.Errorf("%s runs the groups %q, want %q", file, got, want[file])
		}
		if _, ok := w.On[trigger]; !ok {
			t.Errorf("%s lacks the trigger %s", file, trigger)
		}
	}
}

func TestReleaseRequiresEveryGroup(t *testing.T) {
	t.Parallel()
	jobs := readWorkflow(t, "release.yml").Jobs
	var requires func(job, file string) bool
	requires = func(job, file string) bool {
		needs, isList := jobs[job].Needs.([]any)
		if !isList && jobs[job].Needs != nil {
			needs = []any{jobs[job].Needs}
		}
		return strings.HasSuffix(jobs[job].Uses, "/"+file) ||
			slices.ContainsFunc(needs, func(need any) bool { return requires(need.(string), file) })
	}
	for _, job := range []string{"registry", "github", "pypi", "npm"} {
		for _, file := range []string{"test.yml", "nightly.yml"} {
			if !requires(job, file) {
				t.Errorf("the release job %s does not wait for %s", job, file)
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
  step if:root f N=1 $plain \
`)
	if want := []string{"a", "b", "d", "e", "f"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
