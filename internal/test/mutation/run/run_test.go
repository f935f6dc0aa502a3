package main

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/mutation"
	"github.com/coordd/coordd/internal/test/testenv"
)

const top = "../../../.."

// Parsing requires a killer for each mutant. This test checks that the named tests exist.
func TestMutantsNameExistingTests(t *testing.T) {
	t.Parallel()
	mutants, err := mutation.All()
	testenv.Must(t, err)
	for _, m := range mutants {
		for _, name := range m.Tests {
			if err := checkDeclared(top, name); err != nil {
				t.Errorf("mutant %s: %s: %v", m.Name, name, err)
			}
		}
	}
}

func TestKillDetection(t *testing.T) {
	t.Parallel()
	for out, want := range map[string]string{
		"    sim_test.go:45: seed 12 at 1.2s: two leaders in term 3\n":                                                "two leaders in term 3",
		"    sim_test.go:45: seed 12 at 1.2s: panic: raft: invariant violated: durable 5 ≤ handed 4\n\tgoroutine 1\n": "panic: raft: invariant violated: durable 5 ≤ handed 4",
		"    sim_test.go:45: seed 12 at 1.2s: panic: runtime error: index out of range\n":                             "",
		"    sim_test.go:61: the fault \"freeze\" never happened\n--- FAIL: TestSeeds\n":                              "",
		"PASS\n": "",
	} {
		seed, got, err := parseViolation(out)
		if got != want || (want != "") != (seed == 12) || strings.Contains(out, "runtime error") != (err != nil) {
			t.Errorf("%q: got seed %d, %q, %v", out, seed, got, err)
		}
	}
	for out, want := range map[string]string{
		"=== RUN   TestX\n    x_test.go:7: got 1, want 2\n--- FAIL: TestX (0.00s)\nFAIL\n":               "got 1, want 2",
		"=== RUN   TestX\n--- FAIL: TestX (0.00s)\npanic: raft: invariant violated: a [recovered]\n":     "panic: raft: invariant violated: a [recovered]",
		"=== RUN   TestX\n--- FAIL: TestX (0.00s)\npanic: runtime error: nil map [recovered]\ngoroutine": "",
		"=== RUN   TestX\n--- FAIL: TestX (0.00s)\nfatal error: runtime: out of memory\n":                "",
		"=== RUN   TestX\npanic: test timed out after 3m0s\n":                                            "",
		"=== RUN   TestX\n--- PASS: TestX (0.00s)\nPASS\n":                                               "",
	} {
		got, err := parseFailure(out)
		if got != want || (err != nil) != (strings.Contains(out, "runtime") || strings.Contains(out, "timed out")) {
			t.Errorf("%q: got %q, %v", out, got, err)
		}
	}
}

func TestRunnerRequiresKillerToPassWithoutMutant(t *testing.T) {
	t.Parallel()
	const (
		test      = "internal/test/mutation/run.TestKillDetection/a b"
		pass      = "--- PASS: TestSeeds (0s)\n--- PASS: TestKillDetection (0s)\n--- PASS: TestKillDetection/a_b (0s)\nPASS\n"
		fail      = "    x_test.go:1: wrong\n--- FAIL: TestKillDetection (0s)\nFAIL\n"
		violation = "    x_test.go:1: seed 7 at 1s: two leaders\n--- FAIL: TestSeeds (0s)\nFAIL\n"
		timeout   = "panic: test timed out after 1m40s\n"
	)
	for _, c := range []struct {
		name            string
		search          bool
		seed            uint64
		test            string
		intact, mutated string // the output of the killer
		killed          bool
		want            string
	}{
		{"test kills", false, 0, test, pass, fail, true, "killed by " + test + ": wrong"},
		{"test passes", false, 0, test, pass, pass, false, "does not fail with the mutant"},
		{"test always fails", false, 0, test, fail, fail, false, "without the mutant: failed: wrong"},
		{"test times out", false, 0, test, pass, timeout, false, "crashed or timed out"},
		{"test is skipped", false, 0, test, "--- SKIP: TestKillDetection (0s)\nPASS\n", fail, false, "skipped"},
		{"subtest is missing", false, 0, test + "c", pass, fail, false, "no longer exists"},
		{"test is missing", false, 0, "internal/test/mutation/run.TestKill", pass, fail, false, "no longer exists"},
		{"package is missing", false, 0, "gone.TestKillDetection", pass, fail, false, "no longer exists"},
		{"seed kills", false, 7, test, pass, violation, true, "killed by simulator seed 7: two leaders"},
		{"seed always fails", false, 7, test, violation, violation, false, "seed 7 fails without the mutant"},
		{"seed times out without mutant", false, 7, test, timeout, violation, false, "seed 7 fails without the mutant"},
		{"seed is stale", false, 3, test, pass, pass, false, "seed 3 no longer kills"},
		{"search finds a seed", true, 0, test, pass, violation, true, "killed by simulator seed 7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &runner{options: &options{search: c.search, limit: time.Hour}, top: top}
			r.execute = func(_ context.Context, pkg, mutant string, args ...string) (string, error) {
				if c.test == test && pkg != simulator.pkg && !slices.Contains(args, "-test.run=^TestKillDetection$/^a_b$") {
					t.Errorf("got arguments %q", args)
				}
				if mutant == "" {
					return c.intact, nil
				}
				return c.mutated, nil
			}
			var out strings.Builder
			m := mutation.Mutant{Name: "m", Simulated: true, Seed: c.seed, Tests: []string{c.test}}
			survived, err := r.killAll(t.Context(), &out, []mutation.Mutant{m})
			testenv.Must(t, err)
			last := "\nmutants: 0 killed, 1 survived\n"
			if c.killed {
				last = "\nmutants: 1 killed, 0 survived\n"
			}
			got := out.String()
			if c.killed != (survived == 0) || !strings.Contains(got, c.want) || !strings.HasSuffix(got, last) {
				t.Errorf("got %d survivors and:\n%swant %q and %q", survived, got, c.want, last)
			}
		})
	}
}

func TestRunnerUsesExplorerAfterStaleSimulatorSeed(t *testing.T) {
	t.Parallel()
	r := &runner{options: &options{}, top: top}
	r.execute = func(_ context.Context, pkg, mutant string, args ...string) (string, error) {
		if pkg == explorer.pkg && mutant != "" && slices.Contains(args, "-explorer.seed=7") {
			return "    x_test.go:1: seed 7 at step 12: two votes\n--- FAIL: TestSeeds (0s)\nFAIL\n", nil
		}
		return "--- PASS: TestSeeds (0s)\nPASS\n", nil
	}
	got := r.kill(t.Context(), mutation.Mutant{Name: "m", Seed: 3, ExplorerSeed: 7}).String()
	if want := "killed by explorer seed 7: two votes"; !strings.HasPrefix(got, want) {
		t.Errorf("kill returned %q, want the prefix %q", got, want)
	}
}

// A search removes stale seeds, which must not hide that the engines have become weaker.
func TestSeedsKillMostCoreMutants(t *testing.T) {
	t.Parallel()
	mutants, err := mutation.All()
	testenv.Must(t, err)
	seeded := 0
	for _, m := range mutants {
		if m.Explored && (m.Seed != 0 || m.ExplorerSeed != 0) {
			seeded++
		}
	}
	if want := 70; seeded < want {
		t.Errorf("%d mutants of the Raft core have a seed, want at least %d", seeded, want)
	}
}

func TestListPrintsSelectedMutants(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	_, err := (&options{list: true, only: "^commit-own-term$"}).run(t.Context(), &out)
	testenv.Must(t, err)
	if got := out.String(); strings.Count(got, "\n") != 3 || !strings.Contains(got, "| commit-own-term | raft 2 |") {
		t.Errorf("got:\n%s", got)
	}
}

func TestOptionsValidation(t *testing.T) {
	t.Parallel()
	for _, o := range []options{{record: true}, {search: true, testsOnly: true}, {engine: "x"}, {only: "("}, {only: "^$"}} {
		if _, err := o.mutants(); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}
