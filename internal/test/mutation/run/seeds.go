package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/coordd/coordd/internal/test/mutation"
)

const (
	// seedRange separates kinds of runs: the second million of seeds has HTTP callers, the fourth
	// has old nodes, and the fifth lease reads. A mutant stays in the range of its recorded seed.
	seedRange    = 1_000_000
	seedsTimeout = "-test.timeout=10m"
)

// engine is a package whose TestSeeds runs a range of seeds.
type engine struct {
	name, pkg string
	flags     string // a format for the first seed and the number of seeds
	// searchChunk is the number of seeds that one process of a search runs.
	searchChunk uint64
	// fallbackSeeds is the number of seeds that a replay tries if the recorded seed is stale.
	fallbackSeeds uint64
	reaches       func(mutation.Mutant) bool
	seed          func(mutation.Mutant) uint64
	record        func(top, name string, seed uint64) error
}

var simulator = &engine{
	name:          "simulator",
	pkg:           "internal/test/sim",
	flags:         "-sim.seed=%d -sim.seeds=%d -sim.shrink=0",
	searchChunk:   50,
	fallbackSeeds: 100,
	reaches:       func(m mutation.Mutant) bool { return m.Simulated },
	seed:          func(m mutation.Mutant) uint64 { return m.Seed },
	record:        mutation.RecordSeed,
}

var explorer = &engine{
	name:          "explorer",
	pkg:           "internal/test/explorer",
	flags:         "-explorer.seed=%d -explorer.seeds=%d",
	searchChunk:   500,
	fallbackSeeds: 3000,
	reaches:       func(m mutation.Mutant) bool { return m.Explored },
	seed:          func(m mutation.Mutant) uint64 { return m.ExplorerSeed },
	record:        mutation.RecordExplorerSeed,
}

// engines returns the engines that run against m. One with a recorded seed comes first.
func (o *options) engines(m mutation.Mutant) []*engine {
	var recorded, others []*engine
	for _, e := range []*engine{simulator, explorer} {
		switch {
		case o.testsOnly, o.engine != "" && o.engine != e.name:
		case e.seed(m) != 0:
			recorded = append(recorded, e)
		case o.search && e.reaches(m):
			others = append(others, e)
		}
	}
	return append(recorded, others...)
}

// recordSeeds writes the seed that killed m, and removes the seeds that were tried without a kill.
func (r *runner) recordSeeds(m mutation.Mutant, res result) (err error) {
	if res.engine != nil {
		err = res.engine.record(r.top, m.Name, res.seed)
	}
	for _, e := range r.engines(m) {
		if e == res.engine {
			break
		}
		if e.seed(m) != 0 {
			err = errors.Join(err, e.record(r.top, m.Name, 0))
		}
	}
	return err
}

func (e *engine) firstSeed(m mutation.Mutant) uint64 { return e.seed(m)/seedRange*seedRange + 1 }

// searchSeeds runs seeds from the first until one kills m or the time limit expires.
func (r *runner) searchSeeds(ctx context.Context, e *engine, m mutation.Mutant, res *result) {
	limited, cancel := context.WithTimeout(ctx, r.limit)
	defer cancel()
	for done := uint64(0); ; done += e.searchChunk {
		seed, failure, err := r.runSeeds(limited, e, m.Name, e.firstSeed(m)+done, e.searchChunk)
		if limited.Err() != nil {
			res.note("the search reached its time limit after %d %s seeds", done, e.name)
			return
		}
		if err != nil || seed != 0 {
			r.confirmSeed(ctx, e, res, seed, failure, err)
			return
		}
	}
}

// replaySeed runs the recorded seed. Any change to the product or the engine can make a
// seed stale, so the first seeds serve as a fallback.
func (r *runner) replaySeed(ctx context.Context, e *engine, m mutation.Mutant, res *result) {
	seed, failure, err := r.runSeeds(ctx, e, m.Name, e.seed(m), 1)
	if err == nil && seed == 0 && !r.search {
		res.note("%s seed %d no longer kills the mutant: run `make canaries`", e.name, e.seed(m))
		seed, failure, err = r.runSeeds(ctx, e, m.Name, e.firstSeed(m), e.fallbackSeeds)
	}
	r.confirmSeed(ctx, e, res, seed, failure, err)
}

// confirmSeed stores the outcome of runSeeds in res, provided the seed passes without the mutant.
func (r *runner) confirmSeed(ctx context.Context, e *engine, res *result, seed uint64, failure string, err error) {
	if err == nil && seed != 0 {
		err = r.baseline(fmt.Sprint(e.name, seed), func() error {
			_, failure, err := r.runSeeds(ctx, e, "", seed, 1)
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
		res.note("%s: %v", e.name, err)
		return
	}
	if seed != 0 {
		res.engine = e
		res.seed = seed
		res.failure = failure
	}
}

// runSeeds runs count seeds and returns the first that violates an invariant, or 0.
func (r *runner) runSeeds(ctx context.Context, e *engine, mutant string, first, count uint64) (uint64, string, error) {
	args := []string{"-test.v", "-test.run=^TestSeeds$", seedsTimeout}
	args = append(args, strings.Fields(fmt.Sprintf(e.flags, first, count))...)
	out, err := r.execute(ctx, e.pkg, mutant, args...)
	if err != nil {
		return 0, "", err
	}
	seed, failure, err := parseViolation(out)
	if err == nil && seed == 0 {
		err = checkPassed(out, "TestSeeds")
	}
	return seed, failure, err
}
