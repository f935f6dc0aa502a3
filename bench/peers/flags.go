package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A cluster's ports are its system's base ports plus an offset. Clusters that run at the same time
// use different slots, and all ports stay below Linux's ephemeral range.
const (
	portSlots     = 16
	portsPerSlot  = 100
	maxPortOffset = 4500
)

// options are the flags that a worker needs.
type options struct {
	Duration, Warm, Settle time.Duration
	Load, Rest, Hold       time.Duration
	AttemptTimeout         time.Duration
	Other                  float64
	Retries, Losses        int
	StartAtLeader          bool
	JIT                    time.Duration
	Profile                string
}

// plan is a validated command line.
type plan struct {
	options
	systems      []string
	cells        []cell
	runs, pauses int
	soak         time.Duration
	cellTimeout  time.Duration
	dir, out     string
	portOffset   int
	keep         bool
}

func parseFlags(args []string, usage io.Writer) (*plan, error) {
	p := &plan{}
	fs := flag.NewFlagSet("peerbench", flag.ContinueOnError)
	fs.SetOutput(usage)
	names := fs.String("systems", "etcd,zookeeper,nats-fsync,redis",
		"systems to run, in order, each optionally with @COMMIT: "+strings.Join(systemNames(), ","))
	cells := fs.String("cells",
		"lock/1,lock/16,lock/64,lock/256,joined/256,handoff/16,get/1,get/64,get/256,put/1,put/64,put/256,id/1,id/64,id/256",
		"cells to measure, each WORKLOAD/COUNT[+disk=DELAY][+rtt=DELAY][+secure]; workloads: "+
			strings.Join(workloadNames(), ","))
	fs.IntVar(&p.runs, "runs", 3, "rounds over all systems (interleaved)")
	fs.DurationVar(&p.Duration, "dur", 4*time.Second, "length of one measurement")
	fs.DurationVar(&p.Warm, "warm", 3*time.Second, "warm-up time before each measurement and each leader loss")
	fs.DurationVar(&p.JIT, "jit", 30*time.Second, "warm-up time of each new Java client and its cluster")
	fs.BoolVar(&p.keep, "keep", false,
		"keep each system's cluster for all rounds, and let the systems take turns after each cell")
	fs.StringVar(&p.Profile, "profile", "", "directory for CPU profiles of the client and the leader in each Java cell, and in each rate of coordd")
	fs.BoolVar(&p.StartAtLeader, "start-at-leader", false,
		"connect coordd's busy Go clients to the leader at once, so that a short warm-up suffices")
	fs.IntVar(&p.Losses, "losses", 1, "leader losses per round in a sigterm, sigkill or sigstop cell")
	fs.DurationVar(&p.AttemptTimeout, "attempt-timeout", 250*time.Millisecond,
		"timeout per request during a leader loss or at a frozen node, for clients that do not retry by themselves")
	fs.DurationVar(&p.Load, "load", 10*time.Second, "length of the load in a memory cell")
	fs.DurationVar(&p.Rest, "rest", 30*time.Second, "time from the end of that load to the second reading; "+
		"in a held cell, from the last acquire to the start of -hold")
	fs.DurationVar(&p.Hold, "hold", 20*time.Second, "how long an idle or held cell measures idle clients, "+
		"and how long the waiters of a drain cell are queued; the TTL is 15s")
	fs.DurationVar(&p.soak, "soak", 0,
		"after the rounds, run lock/64 on each system for this long and report each minute")
	fs.IntVar(&p.pauses, "pauses", 0,
		"after the rounds, run sigterm/16, sigkill/16 and sigstop/16 with this many losses each")
	fs.DurationVar(&p.Settle, "settle", 30*time.Second, "maximum wait for an idle machine before each system")
	fs.Float64Var(&p.Other, "other", 12, "repeat a measurement if other processes used this percentage of the CPU")
	fs.IntVar(&p.Retries, "retries", 3, "maximum number of repeats")
	fs.DurationVar(&p.cellTimeout, "cell-timeout", 0,
		"fail a cell that takes longer, and continue with the next one (0 for no limit)")
	fs.StringVar(&p.dir, "dir", filepath.Join(os.TempDir(), "peerbench"), "directory for the clusters' temporary data")
	fs.IntVar(&p.portOffset, "port-offset", 0, "number to add to the ports of coordd, etcd, ZooKeeper and floor")
	fs.StringVar(&p.out, "out", "", "JSON report, updated after each cluster")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	if fs.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}

	var errs []error
	fs.VisitAll(func(f *flag.Flag) {
		value := f.Value.String()
		switch f.Name {
		case "systems", "cells", "dir", "out", "profile":
		case "dur", "load", "hold", "losses", "attempt-timeout":
			if value == "0" || value == "0s" || value[0] == '-' {
				errs = append(errs, fmt.Errorf("invalid -%s %s: must be positive", f.Name, value))
			}
		default:
			if value[0] == '-' {
				errs = append(errs, fmt.Errorf("invalid -%s %s: must not be negative", f.Name, value))
			}
		}
	})
	if p.soak > 0 && p.soak < time.Minute {
		errs = append(errs, fmt.Errorf("invalid -soak %v: must be at least 1m", p.soak))
	}
	if p.portOffset > maxPortOffset {
		errs = append(errs, fmt.Errorf("invalid -port-offset %d: must be at most %d", p.portOffset, maxPortOffset))
	}
	for name := range strings.SplitSeq(*names, ",") {
		system, commit, versioned := strings.Cut(name, "@")
		if _, ok := systems[system]; !ok {
			errs = append(errs,
				fmt.Errorf("unknown system %q: must be one of %s", name, strings.Join(systemNames(), ", ")))
		} else if versioned && (commit == "" || strings.Contains(commit, "/")) {
			errs = append(errs,
				fmt.Errorf("invalid system %q: @ must be followed by a commit that was passed to build.sh", name))
		} else if slices.Contains(p.systems, name) {
			errs = append(errs, fmt.Errorf("system %q is listed twice", name))
		}
		p.systems = append(p.systems, name)
	}
	for text := range strings.SplitSeq(*cells, ",") {
		if text == "" {
			continue
		}
		c, err := parseCell(text)
		if err != nil {
			errs = append(errs, fmt.Errorf("invalid cell %q: %w", text, err))
		} else if !slices.ContainsFunc(p.systems, c.appliesTo) && p.runs > 0 {
			errs = append(errs, fmt.Errorf("cell %q applies to none of the systems %s", text, *names))
		}
		p.cells = append(p.cells, c)
	}
	if p.keep {
		allRates := !slices.ContainsFunc(p.cells, func(c cell) bool { return c.kind() != kindRate })
		if !allRates || len(groupCells(p.cells)) > 1 || len(p.systems) > portSlots {
			errs = append(errs, fmt.Errorf("-keep needs throughput cells with equal conditions, "+
				"and at most %d systems", portSlots))
		}
	}
	var err error
	if p.Profile != "" {
		p.Profile, err = filepath.Abs(p.Profile)
		errs = append(errs, err)
	}
	p.dir, err = filepath.Abs(p.dir)
	return p, errors.Join(append(errs, err)...)
}

// jobs returns the work in the order of execution. Within a round, all systems run a group of cells
// before the next group starts, so that compared figures are close in time. Memory cells come last,
// because their clusters overlap.
func (p *plan) jobs() []job {
	var jobs, resting []job
	add := func(round int, cells []cell, o options, soak time.Duration) {
		for _, name := range p.systems {
			j := job{options: o, System: name, Round: round, Soak: soak}
			j.Cells = slices.DeleteFunc(slices.Clone(cells), func(c cell) bool { return !c.appliesTo(name) })
			switch {
			case len(j.Cells) == 0:
			case j.rests():
				resting = append(resting, j)
			default:
				jobs = append(jobs, j)
			}
		}
	}
	for round := 1; round <= p.runs; round++ {
		for _, group := range groupCells(p.cells) {
			add(round, group, p.options, 0)
		}
	}
	if p.keep {
		jobs = slices.DeleteFunc(jobs, func(j job) bool { return j.Round > 1 })
		for i, j := range jobs {
			jobs[i].Rounds = p.runs
			jobs[i].CellsPerRound = len(j.Cells)
			jobs[i].Cells = slices.Repeat(j.Cells, p.runs)
		}
	}
	if p.soak > 0 {
		add(p.runs+1, []cell{{Workload: "lock", Count: 64}}, p.options, p.soak)
	}
	if p.pauses > 0 {
		o := p.options
		o.Losses = p.pauses
		add(p.runs+1, []cell{{Workload: "sigterm", Count: 16}, {Workload: "sigkill", Count: 16},
			{Workload: "sigstop", Count: 16}}, o, 0)
	}
	return append(jobs, resting...)
}
