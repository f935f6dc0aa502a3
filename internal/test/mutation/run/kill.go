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
	// searchChunk is the number of seeds that one process of a search simulates.
	searchChunk = 50
	// seedRange separates kinds of runs: the second million of seeds has HTTP callers, the fourth
	// has old nodes, and the fifth lease reads. A mutant stays in the range of its recorded seed.
	seedRange = 1_000_000
	// fallbackSeeds is the number of seeds that a replay tries if the recorded seed is stale.
	fallbackSeeds = 100
	// testAttempts allows for tests whose random input or goroutine order can miss a mutant.
	testAttempts = 3
	// testTimeout is shorter than testenv.Timeout, so a hang cannot pass for a failed assertion.
	testTimeout      = "-test.timeout=100s"
	simulatorTimeout = "-test.timeout=10m"
)

// result is the outcome for one mutant.
type result struct {
	seed    uint64 // the killer is either a seed or a test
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
		text = fmt.Sprintf("killed by seed %d: %s", r.seed, r.failure)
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

// kill tries the simulator, then the named tests in order, until one kills m.
func (r *runner) kill(ctx context.Context, m mutation.Mutant) (res result) {
	if r.simulates(m) {
		if r.search {
			r.searchSeeds(ctx, m, &res)
		}
		if m.Seed != 0 && !res.killed() { // a search may end before it reaches the recorded seed
			r.replaySeed(ctx, m, &res)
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

func firstSeed(m mutation.Mutant) uint64 { return m.Seed/seedRange*seedRange + 1 }

// searchSeeds simulates seeds from the first until one kills m or the time limit expires.
func (r *runner) searchSeeds(ctx context.Context, m mutation.Mutant, res *result) {
	limited, cancel := context.WithTimeout(ctx, r.limit)
	defer cancel()
	for done := uint64(0); ; done += searchChunk {
		seed, failure, err := r.simulate(limited, m.Name, firstSeed(m)+done, searchChunk)
		if limited.Err() != nil {
			res.note("the search reached its time limit after %d seeds", done)
			return
		}
		if err != nil || seed != 0 {
			r.confirmSeed(ctx, res, seed, failure, err)
			return
		}
	}
}

// replaySeed simulates the recorded seed. Any change to the product or the simulator can make a
// seed stale, so the first seeds serve as a fallback.
func (r *runner) replaySeed(ctx context.Context, m mutation.Mutant, res *result) {
	seed, failure, err := r.simulate(ctx, m.Name, m.Seed, 1)
	if err == nil && seed == 0 && !r.search {
		res.note("seed %d no longer kills the mutant: run `make canaries`", m.Seed)
		seed, failure, err = r.simulate(ctx, m.Name, firstSeed(m), fallbackSeeds)
	}
	r.confirmSeed(ctx, res, seed, failure, err)
}

// confirmSeed stores the outcome of simulate in res, provided the seed passes without the mutant.
func (r *runner) confirmSeed(ctx context.Context, res *result, seed uint64, failure string, err error) {
	if err == nil && seed != 0 {
		err = r.baseline(seed, func() error {
			_, failure, err := r.simulate(ctx, "", seed, 1)
			if failure != "" {
				err = errors.New(failure)
			}
			if err != nil {
				return fmt.Errorf("seed %d fails without the mutant: %w", seed, err)
			}
			return nil
		})
	}
	if err != nil {
		res.note("simulator: %v", err)
		return
	}
	res.seed, res.failure = seed, failure
}

// simulate runs count seeds and returns the first that violates an invariant, or 0.
func (r *runner) simulate(ctx context.Context, mutant string, first, count uint64) (seed uint64, failure string, err error) {
	out, err := r.execute(ctx, simulator, mutant, "-test.v", "-test.run=^TestSeeds$", simulatorTimeout,
		fmt.Sprintf("-sim.seed=%d", first), fmt.Sprintf("-sim.seeds=%d", count), "-sim.shrink=0")
	if err != nil {
		return 0, "", err
	}
	if seed, failure, err = parseViolation(out); err == nil && seed == 0 {
		err = checkPassed(out, "TestSeeds")
	}
	return seed, failure, err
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
	violationLine = regexp.MustCompile(`seed (\d+) at \S+: (.*)`)
	failLine      = regexp.MustCompile(`(?m)^\s*--- FAIL: `)
	passLine      = regexp.MustCompile(`(?m)^PASS$`)
	messageLine   = regexp.MustCompile(`(?m)^[ \t]+\w+\.go:\d+: (\S.*)`)
	crashLine     = regexp.MustCompile(`(?m)^(?:panic|fatal error): .*`)
	// assertion matches the panics of the product's own assertions. Any other panic is a crash.
	assertion = regexp.MustCompile(`^panic: (raft: invariant violated|machine: |seal: number )`)
)

// parseViolation returns the first violated invariant in the simulator's output, if any.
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
