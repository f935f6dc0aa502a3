package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/coordd/coordd/internal/test/mutation"
)

const (
	// testAttempts allows for tests whose random input or goroutine order can miss a mutant.
	testAttempts = 3
	// testTimeout is shorter than testenv.Timeout, so a hang cannot pass for a failed assertion.
	testTimeout = "-test.timeout=100s"
)

// result is the outcome for one mutant.
type result struct {
	engine  *engine // the killer is either a seed of this engine or a test
	seed    uint64
	test    string
	failure string   // the violation or the test's first message; empty if the mutant survived
	notes   []string // killers that did not work, and why
}

func (r *result) killed() bool { return r.failure != "" }

func (r *result) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r result) String() string {
	text := "SURVIVED"
	if r.seed != 0 {
		text = fmt.Sprintf("killed by %s seed %d: %s", r.engine.name, r.seed, r.failure)
	} else if r.killed() {
		text = fmt.Sprintf("killed by %s: %s", r.test, r.failure)
	}
	return strings.Join(append([]string{text}, r.notes...), "\n    note: ")
}

// runner runs killers against mutants.
type runner struct {
	*options
	top       string
	execute   executor
	baselines sync.Map // killer → func() error, the outcome of its run without a mutant
}

// kill tries the simulator, the explorer, then the named tests in order, until one kills m.
func (r *runner) kill(ctx context.Context, m mutation.Mutant) (res result) {
	for _, e := range r.engines(m) {
		if r.search && !res.killed() {
			r.searchSeeds(ctx, e, m, &res)
		}
		if e.seed(m) != 0 && !res.killed() { // a search may end before it reaches the recorded seed
			r.replaySeed(ctx, e, m, &res)
		}
	}
	for _, name := range m.Tests {
		err := checkDeclared(r.top, name)
		if err != nil {
			res.note("%s: %v", name, err)
			continue
		}
		for attempt := 1; attempt <= testAttempts && !res.killed(); attempt++ {
			res.failure, err = r.tryTest(ctx, m.Name, name)
			if err != nil {
				res.note("attempt %d of %s: %v", attempt, name, err)
				r.baselines.Delete(name)
			} else {
				res.test = name
			}
		}
	}
	return res
}

// tryTest returns the failure that a test reports for the mutant, or why the test is no killer.
func (r *runner) tryTest(ctx context.Context, mutant, name string) (failure string, err error) {
	pkg, test := mutation.SplitTest(name)
	test = strings.ReplaceAll(test, " ", "_") // as package testing does
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$"
	args := []string{"-test.v", "-test.failfast", "-test.run=" + pattern, testTimeout}
	err = r.baseline(name, func() error {
		out, err := r.execute(ctx, pkg, "", args...)
		if err == nil {
			err = checkPassed(out, test)
		}
		if err != nil && err != errMissing {
			return fmt.Errorf("without the mutant: %w", err)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	out, err := r.execute(ctx, pkg, mutant, args...)
	if err != nil {
		return "", err
	}
	if failure, err = parseFailure(out); err == nil && failure == "" {
		err = errors.New("does not fail with the mutant")
	}
	return failure, err
}

// baseline runs check once per killer and returns its result.
func (r *runner) baseline(killer any, check func() error) error {
	once, _ := r.baselines.LoadOrStore(killer, sync.OnceValue(check))
	return once.(func() error)()
}

var (
	violationLine = regexp.MustCompile(`seed (\d+) at (?:step )?\S+: (.*)`)
	failLine      = regexp.MustCompile(`(?m)^\s*--- FAIL: `)
	passLine      = regexp.MustCompile(`(?m)^PASS$`)
	messageLine   = regexp.MustCompile(`(?m)^[ \t]+\w+\.go:\d+: (\S.*)`)
	crashLine     = regexp.MustCompile(`(?m)^(?:panic|fatal error): .*`)
	// assertion matches the panics of the product's own assertions. Any other panic is a crash.
	assertion = regexp.MustCompile(`^panic: (raft: invariant violated|machine: |seal: number )`)
)

// parseViolation returns the first violated invariant in an engine's output, if any.
func parseViolation(out string) (seed uint64, failure string, err error) {
	m := violationLine.FindStringSubmatch(out)
	if m == nil {
		return 0, "", nil
	}
	if strings.HasPrefix(m[2], "panic: ") && !assertion.MatchString(m[2]) {
		return 0, "", fmt.Errorf("seed %s crashed: %s", m[1], shorten(m[2]))
	}
	if seed, err = strconv.ParseUint(m[1], 10, 64); err != nil {
		return 0, "", err
	}
	return seed, shorten(m[2]), nil
}

// parseFailure returns the first message of a failed test, or "" if no test failed. A crash or a
// timeout is an error.
func parseFailure(out string) (string, error) {
	if crash := crashLine.FindString(out); assertion.MatchString(crash) {
		return shorten(crash), nil
	} else if crash != "" {
		return "", fmt.Errorf("crashed or timed out: %s", shorten(crash))
	}
	if !failLine.MatchString(out) {
		return "", nil
	}
	if m := messageLine.FindStringSubmatch(out); m != nil {
		return shorten(m[1]), nil
	}
	return "the test failed", nil
}

// checkPassed returns an error unless the verbose output shows that the test ran and passed.
func checkPassed(out, test string) error {
	failure, err := parseFailure(out)
	switch {
	case err != nil:
		return err
	case failure != "":
		return fmt.Errorf("failed: %s", failure)
	case !passLine.MatchString(out):
		return fmt.Errorf("did not finish: %s", shorten(out))
	case strings.Contains(out, "--- PASS: "+test+" ("):
		return nil
	case strings.Contains(out, "--- SKIP: "):
		return errors.New("skipped")
	}
	return errMissing
}

// shorten reduces text to one line of limited length.
func shorten(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if r := []rune(text); len(r) > 140 {
		text = string(r[:140]) + "…"
	}
	return text
}
