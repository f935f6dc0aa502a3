// Command idbench runs this module's benchmarks repeatedly. It prints the cost of an ID relative to
// an atomic add and to google/uuid's version 7, and compares it with coordd's targets.
//
//	go run . [-runs 7] [-benchtime 20ms] [-markdown] [-strict]
//
// Each run executes every benchmark in five slices and takes the minimum, because other load can
// only add time. Runs are interleaved, so that drift affects all rows equally. Reported times and
// ratios are medians over the runs.
package main

import (
	"bufio"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// The baseline rows.
const (
	atomicAdd = "AtomicAdd"
	googleV7  = "google-uuid-v7"
)

// target is a row's goal: at most a multiple of another row's time, without allocations.
type target struct {
	baseline string
	maxRatio float64
}

func (t target) String() string {
	switch {
	case t.baseline == "":
		return "0 allocations"
	case t.maxRatio < 1 && t.baseline == googleV7:
		return fmt.Sprintf("%.0f × faster than %s", 1/t.maxRatio, t.baseline)
	case t.maxRatio == 1 && t.baseline != atomicAdd:
		return "faster than " + t.baseline
	}
	return fmt.Sprintf("at most %g × %s", t.maxRatio, t.baseline)
}

// row is a benchmark in the order of the report. Rows with targets are coordd's.
type row struct {
	name, description string
	targets           []target
}

var rows = []row{
	{atomicAdd, "one atomic addition", nil},
	{"AtomicAdd-by-two", "the same counter, two goroutines", nil},
	{"Sequence.Next", "client.Sequence.Next(ctx)", []target{{atomicAdd, 3}}},
	{"Sequence.Next-by-two", "the same sequence, two goroutines", []target{{}}},
	{"Block-256.Next", "client.Block(256).Next(ctx)", []target{{atomicAdd, 1}}},
	{"Block-4096.Next", "client.Block(4096).Next(ctx)", []target{{atomicAdd, 1}}},
	{"Block-256.Next-by-two", "two goroutines with a Block each, combined", []target{{"Block-256.Next", 1}}},
	{"NewUUID", "client.NewUUID(ctx): version 8", []target{{googleV7, 0.1}}},
	{"NewUUIDv7", "client.NewUUIDv7(ctx)", []target{{googleV7, 0.1}}},
	{"NewSealedUUIDv7", "client.NewSealedUUIDv7(ctx, sealer)", []target{{}}},
	{"Snowflake.Next", "client.Snowflake.Next(ctx), within its window", []target{{}}},
	{"layout-V8", "idgen.V8", []target{{}}},
	{"layout-V7", "idgen.V7", []target{{}}},
	{"layout-sealed-V7", "idgen.V7 and Sealer.Seal, AES-128", []target{{}}},
	{"layout-snowflake", "idgen.NewSnowflake", []target{{}}},
	{"layout-int53", "idgen.NewInt53", []target{{}}},
	{"layout-reversed", "idgen.Reverse", []target{{}}},
	{"text-UUID", "UUID.AppendText, 36 characters", []target{{}}},
	{"text-base32", "Base32.AppendText, 13 characters", []target{{}}},
	{"text-base62", "Base62.AppendText, 11 characters", []target{{}}},
	{googleV7, "github.com/google/uuid NewV7", nil},
	{"google-uuid-v4", "github.com/google/uuid NewRandom", nil},
	{"gofrs-uuid-v7", "github.com/gofrs/uuid NewV7", nil},
	{"xid", "github.com/rs/xid New", nil},
	{"ulid", "github.com/oklog/ulid Make", nil},
	{"ksuid", "github.com/segmentio/ksuid NewRandom", nil},
	{"sonyflake-v2-default", "github.com/sony/sonyflake NextID: 256 in 10 ms", nil},
	{"sonyflake-v2-widest", "the same, 2^21 in 1 ms", nil},
	{"bwmarrin-snowflake-default", "github.com/bwmarrin/snowflake Generate: 4,096 in 1 ms", nil},
	{"bwmarrin-snowflake-widest", "the same, 2^21 in 1 ms", nil},
}

// sample is one line of a benchmark's output.
type sample struct{ nanos, allocs float64 }

// run is the lines of one run, by name.
type run map[string]sample

func main() {
	runs := flag.Int("runs", 7, "number of runs")
	benchtime := flag.String("benchtime", "20ms", "how long a slice is")
	markdown := flag.Bool("markdown", false, "print a Markdown table")
	strict := flag.Bool("strict", false, "exit with 1 if a target is missed")
	flag.Parse()
	missed, err := report(os.Stdout, *runs, *benchtime, *markdown)
	if err == nil && missed > 0 && *strict {
		err = fmt.Errorf("%d targets missed", missed)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "idbench:", err)
		os.Exit(1)
	}
}

func report(w io.Writer, n int, benchtime string, markdown bool) (missed int, err error) {
	if n < 1 {
		return 0, errors.New("-runs must be positive")
	}
	dir, err := os.MkdirTemp("", "idbench")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "ids.test")
	if out, err := exec.Command("go", "test", "-c", "-o", binary, ".").CombinedOutput(); err != nil {
		return 0, fmt.Errorf("build: %w\n%s", err, out)
	}
	var all []run
	for i := range n {
		fmt.Fprintf(os.Stderr, "run %d of %d\n", i+1, n)
		out, err := exec.Command(binary, "-test.run=^$", "-test.bench=^BenchmarkIDs$", "-test.benchtime="+benchtime,
			"-test.timeout=30m").CombinedOutput()
		if err != nil {
			return 0, fmt.Errorf("run %d: %w\n%s", i+1, err, out)
		}
		all = append(all, parse(bytes.NewReader(out)))
	}
	return table(w, all, markdown)
}

var line = regexp.MustCompile(
	`^BenchmarkIDs/(\S+?)(?:#\d+)?(?:-\d+)?\s+\d+\s+([\d.]+) ns/op(?:\s+\d+ B/op\s+(\d+) allocs/op)?`)

// parse returns the minimum over each row's slices in a test binary's output. It strips the slice
// number and CPU count from the names.
func parse(r io.Reader) run {
	samples := run{}
	for s := bufio.NewScanner(r); s.Scan(); {
		if m := line.FindStringSubmatch(s.Text()); m != nil {
			nanos, _ := strconv.ParseFloat(m[2], 64)
			allocs, _ := strconv.ParseFloat(m[3], 64)
			if before, ok := samples[m[1]]; !ok || nanos < before.nanos {
				samples[m[1]] = sample{nanos, allocs}
			}
		}
	}
	return samples
}

var head = []string{"row", "ns", "least–most", "× atomic add", "google v7 ÷ it", "allocs", "target"}

// table writes the table and returns the number of missed targets. A row without results is
// omitted, unless it has a target, which then counts as missed.
func table(w io.Writer, all []run, markdown bool) (missed int, err error) {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	write := func(cells ...string) { fmt.Fprintln(t, strings.Join(cells, "\t")) }
	if markdown {
		write = func(cells ...string) { fmt.Fprintf(t, "| %s |\n", strings.Join(cells, " | ")) }
	}
	write(head...)
	if markdown {
		write("---", "---:", "---:", "---:", "---:", "---:", "---")
	}
	for _, r := range rows {
		cells, n := r.cells(all)
		missed += n
		if markdown && cells != nil {
			cells[0] = fmt.Sprintf("`%s`: %s", r.name, r.description)
		}
		if cells != nil {
			write(cells...)
		}
	}
	if err := t.Flush(); err != nil || markdown {
		return missed, err
	}
	fmt.Fprintf(w, "\nMedians of %d runs, each the minimum of its slices. %d targets missed.\n", len(all), missed)
	for _, r := range rows {
		fmt.Fprintf(w, "  %-27s %s\n", r.name, r.description)
	}
	return missed, nil
}

// cells returns a table row and the number of its missed targets.
func (r *row) cells(all []run) (cells []string, missed int) {
	nanos := column(all, func(x run) (float64, bool) { s, ok := x[r.name]; return s.nanos, ok })
	if len(nanos) == 0 {
		if r.targets == nil {
			return nil, 0
		}
		return []string{r.name, "", "", "", "", "", "NOT MEASURED"}, 1
	}
	allocs := slices.Max(column(all, func(x run) (float64, bool) { s, ok := x[r.name]; return s.allocs, ok }))
	var results []string
	for _, g := range r.targets {
		ok := allocs == 0
		if g.baseline != "" {
			ok = ok && median(ratios(all, r.name, g.baseline)) <= g.maxRatio
		}
		result := "ok: "
		if !ok {
			result = "MISSED: "
			missed++
		}
		results = append(results, result+g.String())
	}
	return []string{r.name, number(median(nanos)), number(slices.Min(nanos)) + "–" + number(slices.Max(nanos)),
		number(median(ratios(all, r.name, atomicAdd))), number(median(ratios(all, googleV7, r.name))), number(allocs),
		strings.Join(results, "; ")}, missed
}

// number formats a value with about three significant digits.
func number(v float64) string {
	switch {
	case v == math.Trunc(v) || v >= 100:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v >= 10:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}

func column(all []run, of func(run) (float64, bool)) (values []float64) {
	for _, r := range all {
		if v, ok := of(r); ok {
			values = append(values, v)
		}
	}
	return values
}

// ratios returns the ratio of two rows' times for each run that has both.
func ratios(all []run, a, b string) []float64 {
	return column(all, func(r run) (float64, bool) {
		x, ok := r[a]
		y, ok2 := r[b]
		return x.nanos / y.nanos, ok && ok2
	})
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	values = slices.Sorted(slices.Values(values))
	if n := len(values); n%2 == 0 {
		return (values[n/2-1] + values[n/2]) / 2
	}
	return values[len(values)/2]
}
