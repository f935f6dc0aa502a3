package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/test/mutation"
)

type options struct {
	search, record, testsOnly, list bool
	only, overlay, engine           string
	limit                           time.Duration
	parallel                        int
}

func main() {
	var o options
	flag.StringVar(&o.only, "only", "", "run only the mutants whose name matches this `regexp`")
	flag.BoolVar(&o.search, "search", false, "search seeds from 1 instead of replaying")
	flag.DurationVar(&o.limit, "limit", 10*time.Minute, "time limit of -search for each mutant and engine")
	flag.StringVar(&o.engine, "engine", "", "use only the seeds of the simulator or of the explorer")
	flag.BoolVar(&o.record, "record", false, "write the seeds that -search finds to the patch files")
	flag.BoolVar(&o.testsOnly, "tests", false, "run only the named tests; skip mutants that have none")
	flag.BoolVar(&o.list, "list", false, "print a Markdown table of the mutants and exit")
	flag.StringVar(&o.overlay, "overlay", "", "write the patched sources to this `directory` and exit")
	flag.IntVar(&o.parallel, "parallel", runtime.GOMAXPROCS(0), "number of mutants to run at a time")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	survived, err := o.run(ctx, os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(2)
	}
	if survived > 0 {
		os.Exit(1)
	}
}

func (o *options) run(ctx context.Context, out io.Writer) (survived int, err error) {
	mutants, err := o.mutants()
	if err != nil {
		return 0, err
	}
	if o.list {
		printTable(out, mutants)
		return 0, nil
	}
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return 0, fmt.Errorf("locating the module %s: %w", module, err)
	}
	top := strings.TrimSpace(string(root))
	if o.overlay != "" {
		file, err := mutation.Overlay(top, o.overlay)
		if err == nil {
			fmt.Fprintln(out, file)
		}
		return 0, err
	}
	dir, err := os.MkdirTemp("", "mutants-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	start := time.Now()
	execute, err := build(ctx, top, dir, o.packages(top, mutants))
	if err != nil {
		return 0, err
	}
	fmt.Fprintf(out, "built the patched tests in %v\n", since(start))
	r := &runner{options: o, top: top, execute: execute}
	return r.killAll(ctx, out, mutants)
}

// mutants validates the options and returns the mutants that they select.
func (o *options) mutants() ([]mutation.Mutant, error) {
	switch {
	case o.record && !o.search:
		return nil, errors.New("-record requires -search")
	case o.search && o.testsOnly:
		return nil, errors.New("-search and -tests are mutually exclusive")
	case o.engine != "" && o.engine != simulator.name && o.engine != explorer.name:
		return nil, fmt.Errorf("invalid -engine %q: must be simulator or explorer", o.engine)
	}
	only, err := regexp.Compile(o.only)
	if err != nil {
		return nil, fmt.Errorf("invalid -only: %w", err)
	}
	mutants, err := mutation.All()
	if err != nil {
		return nil, err
	}
	mutants = slices.DeleteFunc(mutants, func(m mutation.Mutant) bool {
		return !only.MatchString(m.Name) || len(o.engines(m)) == 0 && (o.engine != "" || len(m.Tests) == 0)
	})
	if len(mutants) == 0 {
		return nil, fmt.Errorf("no mutant matches -only %q", o.only)
	}
	return mutants, nil
}

// packages returns the packages that contain the killers of the mutants.
func (o *options) packages(top string, mutants []mutation.Mutant) (pkgs []string) {
	for _, m := range mutants {
		for _, e := range o.engines(m) {
			pkgs = append(pkgs, e.pkg)
		}
		for _, name := range m.Tests {
			if pkg, _ := mutation.SplitTest(name); checkDeclared(top, name) == nil {
				pkgs = append(pkgs, pkg)
			}
		}
	}
	slices.Sort(pkgs)
	return slices.Compact(pkgs)
}

// killAll runs the killers of all mutants and prints the results.
func (r *runner) killAll(ctx context.Context, out io.Writer, mutants []mutation.Mutant) (survived int, err error) {
	var (
		mu   sync.Mutex // protects out, the patch files and the named results
		wg   sync.WaitGroup
		work = make(chan mutation.Mutant)

		survivors strings.Builder     // repeated at the end, where a truncated log shows them
		coreKills = map[*engine]int{} // nil counts the mutants that no seed killed
	)
	for range max(1, r.parallel) {
		wg.Go(func() {
			for m := range work {
				start := time.Now()
				res := r.kill(ctx, m)
				if ctx.Err() != nil {
					continue
				}
				mu.Lock()
				fmt.Fprintf(out, "%-27s %6v  %v\n", m.Name, since(start), res)
				if m.Explored {
					coreKills[res.engine]++
				}
				if !res.killed() {
					survived++
					fmt.Fprintf(&survivors, "%s %v\n", m.Name, res)
				} else if r.record {
					err = errors.Join(err, r.recordSeeds(m, res))
				}
				mu.Unlock()
			}
		})
	}
	for _, m := range mutants {
		if ctx.Err() == nil {
			work <- m
		}
	}
	close(work)
	wg.Wait()
	if ctx.Err() != nil {
		return 0, errors.New("interrupted")
	}
	if len(coreKills) > 0 {
		fmt.Fprintf(out, "Raft core: %d killed by the simulator, %d by the explorer, %d by neither\n",
			coreKills[simulator], coreKills[explorer], coreKills[nil])
	}
	fmt.Fprint(out, survivors.String())
	fmt.Fprintf(out, "mutants: %d killed, %d survived\n", len(mutants)-survived, survived)
	return survived, err
}

func printTable(out io.Writer, mutants []mutation.Mutant) {
	fmt.Fprint(out, "| mutant | rule | effect | simulator | explorer | tests |\n|---|---|---|---|---|---|\n")
	for _, m := range mutants {
		sim := "not reached"
		if m.Seed != 0 {
			sim = fmt.Sprintf("seed %d", m.Seed)
		} else if m.Simulated {
			sim = "reached"
		}
		explored := "none"
		if m.ExplorerSeed != 0 {
			explored = fmt.Sprintf("seed %d", m.ExplorerSeed)
		}
		tests := cmp.Or(strings.Join(m.Tests, ", "), "none")
		fmt.Fprintf(out, "| %s | %s | %s | %s | %s | %s |\n", m.Name, m.Rule, m.Effect, sim, explored, tests)
	}
}

func since(start time.Time) time.Duration { return time.Since(start).Round(100 * time.Millisecond) }
