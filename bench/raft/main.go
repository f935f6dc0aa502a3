// Command raftbench compares coordd's Raft library with hashicorp/raft and dragonboat. README.md
// describes the method.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
)

// settings holds the command line.
type settings struct {
	systems  []string
	cells    []cell
	rounds   int
	warm     time.Duration
	duration time.Duration
	dir      string
	profiles string
	out      string
}

func main() {
	var err error
	if isWorker() {
		err = work(os.Stdin, os.Stdout)
	} else {
		err = run(os.Args[1:], os.Stdout, os.Stderr)
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "raftbench:", err)
		os.Exit(1)
	}
}

// run measures all rounds and prints the medians.
func run(args []string, stdout, stderr io.Writer) error {
	s, err := parseFlags(args, stderr)
	if err != nil {
		return err
	}
	var results []result
	for round := range s.rounds {
		// Rotate the order, so that no system always follows the same one.
		first := round % len(s.systems)
		order := slices.Concat(s.systems[first:], s.systems[:first])
		for _, c := range s.cells {
			measured, err := measureCell(&s, c, order, stderr)
			if err != nil {
				return fmt.Errorf("round %d, cell %v: %w", round+1, c, err)
			}
			for _, r := range measured {
				fmt.Fprintf(stderr, "round %d: %v\n", round+1, r)
			}
			results = append(results, measured...)
		}
	}
	if err := report(stdout, &s, results); err != nil {
		return err
	}
	if s.out == "" {
		return nil
	}
	data, err := json.MarshalIndent(results, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(s.out, data, 0o644)
}

func parseFlags(args []string, stderr io.Writer) (settings, error) {
	var s settings
	flags := flag.NewFlagSet("raftbench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	names := flags.String("systems", "coordd,dragonboat,hashicorp-wal,hashicorp-bolt",
		"systems to compare; coordd@COMMIT needs ./build.sh COMMIT")
	cells := flags.String("cells", "1x128,256x128,64x4096", "loads, each as PROPOSERSxBYTES")
	flags.IntVar(&s.rounds, "rounds", 5, "number of interleaved rounds")
	flags.DurationVar(&s.warm, "warm", 300*time.Millisecond, "warm-up before each measurement")
	flags.DurationVar(&s.duration, "dur", 2*time.Second, "duration of each measurement")
	flags.StringVar(&s.dir, "dir", "/var/tmp", "directory for the logs; must be on a disk")
	flags.StringVar(&s.profiles, "profiles", "", "directory for the last round's CPU profiles")
	flags.StringVar(&s.out, "out", "", "file for all results as JSON")
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	switch {
	case flags.NArg() > 0:
		return s, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case s.rounds < 1:
		return s, fmt.Errorf("invalid number of rounds %d: must be positive", s.rounds)
	case s.duration <= 0:
		return s, fmt.Errorf("invalid duration %v: must be positive", s.duration)
	}
	s.systems = strings.Split(*names, ",")
	for _, name := range s.systems {
		if _, _, err := locate(name); err != nil {
			return s, err
		}
	}
	for text := range strings.SplitSeq(*cells, ",") {
		c, err := parseCell(text)
		if err != nil {
			return s, err
		}
		s.cells = append(s.cells, c)
	}
	return s, nil
}
