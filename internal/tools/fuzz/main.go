package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

func main() {
	each := flag.Duration("time", 20*time.Second, "how long each target runs")
	jobs := flag.Int("jobs", runtime.NumCPU(), "number of targets to run concurrently, each with one worker")
	pattern := flag.String("run", "",
		"run only the targets whose package and name, as in pkg/idgen.FuzzInspect, match this expression")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *each, *jobs, *pattern); err != nil {
		fmt.Fprintln(os.Stderr, "fuzz:", err)
		os.Exit(1)
	}
}

// run fuzzes the targets that match the pattern.
func run(ctx context.Context, each time.Duration, jobs int, pattern string) error {
	filter, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	if each <= 0 || jobs <= 0 {
		return errors.New("-time and -jobs must be positive")
	}
	targets, err := find(".", filter)
	if err != nil {
		return err
	}
	var (
		next    = make(chan target)
		workers sync.WaitGroup
		mu      sync.Mutex
		failed  []error
	)
	for range jobs {
		workers.Go(func() {
			for t := range next {
				output, err := t.fuzz(ctx, each)
				mu.Lock()
				fmt.Printf("%-60s %s\n", t, output)
				if err != nil {
					failed = append(failed, fmt.Errorf("%s failed: %w", t, err))
				}
				mu.Unlock()
			}
		})
	}
	for _, t := range targets {
		next <- t
	}
	close(next)
	workers.Wait()
	fmt.Printf("fuzz: %d targets, %d crashes\n", len(targets), len(failed))
	return errors.Join(append(failed, ctx.Err())...)
}

// target is one fuzz function.
type target struct{ dir, function string }

func (t target) String() string { return t.dir + "." + t.function }

// declaration matches the declaration of a fuzz function.
var declaration = regexp.MustCompile(`(?m)^func (Fuzz\w+)\(\w+ \*testing\.F\)`)

// find lists the targets under a directory.
func find(root string, filter *regexp.Regexp) (targets []target, err error) {
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range declaration.FindAllSubmatch(source, -1) {
			if t := (target{filepath.ToSlash(filepath.Dir(path)), string(m[1])}); filter.MatchString(t.String()) {
				targets = append(targets, t)
			}
		}
		return err
	})
	if err == nil && len(targets) == 0 {
		err = errors.New("no such target")
	}
	return targets, err
}

// fuzz runs the target with one worker and returns its statistics or, on failure, its full output.
// Minimization is limited to a few attempts: by default Go may spend a minute on it for each new
// input, and fuzzes nothing meanwhile.
func (t target) fuzz(ctx context.Context, d time.Duration) (output string, err error) {
	cmd := exec.CommandContext(ctx, "go", "test", "-run=^$", "-fuzz=^"+t.function+"$", "-fuzztime="+d.String(),
		"-parallel=1", "-fuzzminimizetime=200x", "-timeout=0", "./"+t.dir)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 30 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil && ctx.Err() == nil && !endedInTime(string(out)) {
		return string(out), err
	}
	progress := strings.Split(string(out), "fuzz: elapsed: ") // the last line has the totals
	output, _, _ = strings.Cut(progress[len(progress)-1], "\n")
	return output, nil
}

// endedInTime detects a false failure: if a worker is still busy at the deadline, Go's fuzzer exits
// with "context deadline exceeded" and no failing input.
func endedInTime(output string) bool {
	return strings.Contains(output, "\n    context deadline exceeded\n") &&
		!strings.Contains(output, "Failing input written")
}
