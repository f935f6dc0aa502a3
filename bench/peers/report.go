package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// Result is one cell of one round. The workload's kind determines which fields are set.
type Result struct {
	System, Workload string
	Run, Clients     int
	conditions
	Ops, Errs     int64
	Violations    int64
	Secs          float64
	PerSec        float64
	P50us, P99us  float64
	P999us, MaxUs float64
	SrvCPUus      float64 // server CPU per op, all nodes
	LeaderCPUus   float64 // zero if the leader is unknown or changed
	FollowerCPUus float64 // mean of the followers
	DrvCPUus      float64 // client CPU per op: of the driver, or of the script
	LeaderAllocs  float64 // heap allocations per op, from the leader's Go metrics
	BusyPct       float64 // machine CPU not idle
	OtherPct      float64 // share used by neither servers nor clients, such as kernel threads
	WritesOp      float64 // disk write requests per op
	FlushOp       float64 // disk flushes per op
	FlushSec      float64
	DelayedOp     float64 // delayed durable writes per op, all nodes
	RSSMaxKiB     int64   // largest node
	ScriptKiB     int64   `json:",omitempty"` // resident memory of the Python, JavaScript or Java process

	SamplesMs  []float64 `json:",omitempty"` // each client's longest wait, or each command's duration
	Losses     int       `json:",omitempty"`
	Unanswered int64     `json:",omitempty"`

	LeaderPeakKiB int64   `json:",omitempty"`
	LeaderKiB     int64   `json:",omitempty"` // at the end of the cell
	FollowerKiB   int64   `json:",omitempty"` // the larger follower
	ConnectSecs   float64 `json:",omitempty"`
	Lost          int64   `json:",omitempty"` // locks that idle clients lost

	idleCost

	WaitsMs map[string]float64 `json:",omitempty"` // by frozenCase

	Note string
}

func (r Result) cell() cell { return cell{r.Workload, r.Clients, r.conditions} }

// line formats a result's figures on one line.
func (r Result) line() string {
	if k := r.cell().kind(); k != kindRate {
		var fields []string
		for _, c := range tables[k] {
			fields = append(fields, c.head+": "+c.of([]Result{r}))
		}
		return strings.Join(fields, "; ") + " " + r.Note
	}
	return fmt.Sprintf("%9.0f/s p50 %8.0fus p99 %8.0fus p99.9 %8.0fus srvcpu %6.0fus/op drv %5.0fus/op busy %3.0f%% "+
		"other %2.0f%% wr/op %5.2f fl/op %5.2f fl/s %5.0f rss %dM err %d %s",
		r.PerSec, r.P50us, r.P99us, r.P999us, r.SrvCPUus, r.DrvCPUus, r.BusyPct, r.OtherPct, r.WritesOp, r.FlushOp,
		r.FlushSec, r.RSSMaxKiB>>10, r.Errs, r.Note)
}

// report holds the results. Its maps are keyed by system name.
type report struct {
	mu       sync.Mutex
	Config   map[string]string
	Start    map[string][]float64 // seconds from the first exec to the first write
	Idle     map[string]int64     // KiB, largest node after startup
	Soak     map[string][]Result  // one result per minute
	Results  []Result
	Skipped  []string
	Failures []string
	Notes    []string
}

func newReport() *report {
	return &report{
		Config: map[string]string{},
		Start:  map[string][]float64{},
		Idle:   map[string]int64{},
		Soak:   map[string][]Result{},
	}
}

// record stores and prints a worker's event.
func (rep *report) record(j job, e event) {
	if e.Failure != "" {
		rep.fail(e.Failure)
	}
	if r := e.Result; r != nil && r.Violations > 0 {
		rep.fail(fmt.Sprintf("%s on %s, round %d: %d VIOLATIONS (token not increasing, two holders, "+
			"duplicate ID or short read)", r.cell(), r.System, r.Run, r.Violations))
	}
	rep.mu.Lock()
	defer rep.mu.Unlock()
	system, _, _ := strings.Cut(j.System, "@")
	rep.Config[j.System] = systems[system].config
	if e.StartSecs > 0 && j.Cells[0].conditions == (conditions{}) {
		rep.Start[j.System] = append(rep.Start[j.System], e.StartSecs)
		rep.Idle[j.System] = max(rep.Idle[j.System], e.IdleKiB)
	}
	if e.Skipped != "" && !slices.Contains(rep.Skipped, e.Skipped) {
		rep.Skipped = append(rep.Skipped, e.Skipped)
	}
	if e.StaysAtFollower {
		rep.Notes = append(rep.Notes,
			fmt.Sprintf("%s, round %d: the Go client of an ordinary user does not follow the leader, "+
				"so clients were spread over the nodes", j.System, j.Round))
	}
	if r := e.Result; r != nil {
		if j.Soak > 0 {
			rep.Soak[j.System] = append(rep.Soak[j.System], *r)
		} else {
			rep.Results = append(rep.Results, *r)
		}
		fmt.Printf("%d %-20s %-18s %s\n", r.Run, r.System, r.cell(), r.line())
	}
}

// save writes the results so far as JSON, unless path is empty.
func (rep *report) save(path string) error {
	if path == "" {
		return nil
	}
	rep.mu.Lock()
	defer rep.mu.Unlock()
	b, err := json.MarshalIndent(rep, "", " ")
	if err == nil {
		err = os.WriteFile(path, b, 0o644)
	}
	if err != nil {
		return fmt.Errorf("failed to write the report: %w", err)
	}
	return nil
}

func (rep *report) fail(message string) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.Failures = append(rep.Failures, message)
	fmt.Fprintln(os.Stderr, message)
}

// quantile returns the value with the share q of the values below it, or zero if there are none.
func quantile[T float64 | time.Duration](sorted []T, q float64) T {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(len(sorted)-1, int(q*float64(len(sorted))))]
}

// figure selects a value from a result.
type figure func(Result) float64

// measured returns the figure's values in ascending order, without the zeros of the rounds that
// could not measure it.
func (f figure) measured(rs []Result) (values []float64) {
	for _, r := range rs {
		if v := f(r); v != 0 {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	return values
}

// column summarizes the rounds of one cell and system.
type column struct {
	head string
	of   func([]Result) string
}

// median is a column for a figure that can be zero.
func median(head, format string, f figure) column {
	return column{head, func(rs []Result) string {
		var values []float64
		for _, r := range rs {
			values = append(values, f(r))
		}
		slices.Sort(values)
		return fmt.Sprintf(format, quantile(values, .5))
	}}
}

// optional is a column with the median of a figure that is zero if it was not measured.
func optional(head, format string, f figure) column {
	return column{head, func(rs []Result) string {
		if values := f.measured(rs); len(values) > 0 {
			return fmt.Sprintf(format, quantile(values, .5))
		}
		return "-"
	}}
}

// spread is a column with a figure's median and range.
func spread(head string, f figure) column { return spreadAs(head, "%.0f", f) }

func spreadAs(head, format string, f figure) column {
	return column{head + " median (min-max)", func(rs []Result) string {
		v := f.measured(rs)
		return fmt.Sprintf(format+" ("+format+"-"+format+")", quantile(v, .5), quantile(v, 0), quantile(v, 1))
	}}
}

// pooled is a column with a quantile of the samples of all rounds.
func pooled(head string, q float64) column {
	return column{head, func(rs []Result) string {
		var samples []float64
		for _, r := range rs {
			samples = append(samples, r.SamplesMs...)
		}
		slices.Sort(samples)
		return fmt.Sprintf("%.0f", quantile(samples, q))
	}}
}

// total is a column with the sum over all rounds.
func total(head string, f func(Result) int64) column {
	return column{head, func(rs []Result) string {
		var sum int64
		for _, r := range rs {
			sum += f(r)
		}
		return fmt.Sprint(sum)
	}}
}

func perSec(r Result) float64 { return r.PerSec }
func mib(kib int64) float64   { return float64(kib) / 1024 }

var tables = [...][]column{
	kindRate: {
		spread("ops/s", perSec),
		median("p50 us", "%.0f", func(r Result) float64 { return r.P50us }),
		median("p99 us", "%.0f", func(r Result) float64 { return r.P99us }),
		median("server CPU us/op", "%.0f", func(r Result) float64 { return r.SrvCPUus }),
		optional("leader CPU us/op", "%.0f", func(r Result) float64 { return r.LeaderCPUus }),
		optional("follower CPU us/op", "%.0f", func(r Result) float64 { return r.FollowerCPUus }),
		median("client CPU us/op", "%.0f", func(r Result) float64 { return r.DrvCPUus }),
		optional("leader allocs/op", "%.0f", func(r Result) float64 { return r.LeaderAllocs }),
		median("busy %", "%.0f", func(r Result) float64 { return r.BusyPct }),
		median("other %", "%.0f", func(r Result) float64 { return r.OtherPct }),
		median("flushes/op", "%.2f", func(r Result) float64 { return r.FlushOp }),
		optional("delayed writes/op", "%.2f", func(r Result) float64 { return r.DelayedOp }),
		median("max RSS MiB", "%.0f", func(r Result) float64 { return mib(r.RSSMaxKiB) }),
		optional("client RSS MiB", "%.0f", func(r Result) float64 { return mib(r.ScriptKiB) }),
		total("errors", func(r Result) int64 { return r.Errs }),
	},
	kindLoss: {
		pooled("longest wait ms, median", .5), pooled("p90", .9), pooled("max", 1),
		total("losses", func(r Result) int64 { return int64(r.Losses) }),
		total("unanswered", func(r Result) int64 { return r.Unanswered }),
		total("failed", func(r Result) int64 { return r.Errs }),
	},
	kindMemory: {
		spread("leader peak MiB", func(r Result) float64 { return mib(r.LeaderPeakKiB) }),
		spread("leader after rest MiB", func(r Result) float64 { return mib(r.LeaderKiB) }),
		median("follower after rest MiB", "%.0f", func(r Result) float64 { return mib(r.FollowerKiB) }),
		median("ops", "%.0f", func(r Result) float64 { return float64(r.Ops) }),
		total("errors", func(r Result) int64 { return r.Errs }),
	},
	kindIdle: {
		median("connect s", "%.1f", func(r Result) float64 { return r.ConnectSecs }),
		spread("leader MiB", func(r Result) float64 { return mib(r.LeaderKiB) }),
		median("follower MiB", "%.0f", func(r Result) float64 { return mib(r.FollowerKiB) }),
		median("leader peak MiB", "%.0f", func(r Result) float64 { return mib(r.LeaderPeakKiB) }),
		spreadAs("CPU % of all nodes", "%.1f", func(r Result) float64 { return r.AllCPUPct }),
		optional("leader CPU %", "%.1f", func(r Result) float64 { return r.LeaderCPUPct }),
		optional("follower CPU %", "%.1f", func(r Result) float64 { return r.FollowerCPUPct }),
		optional("follower wakeups/s", "%.0f", func(r Result) float64 { return r.FollowerWakeups }),
		median("disk GB/day/node", "%.2f", func(r Result) float64 { return r.DiskGBPerDay }),
		median("ops/s", "%.0f", perSec),
		median("p50 us", "%.0f", func(r Result) float64 { return r.P50us }),
		median("p99 us", "%.0f", func(r Result) float64 { return r.P99us }),
		total("errors", func(r Result) int64 { return r.Errs }),
		total("lost locks", func(r Result) int64 { return r.Lost }),
	},
	kindCommand: {
		pooled("ms, median", .5), pooled("p90", .9), pooled("max", 1),
		total("commands", func(r Result) int64 { return r.Ops }),
	},
	kindDrain: {
		spread("drain ms", func(r Result) float64 { return 1e3 * r.Secs }),
		median("server CPU us/waiter", "%.0f", func(r Result) float64 { return r.SrvCPUus }),
		median("client CPU us/waiter", "%.0f", func(r Result) float64 { return r.DrvCPUus }),
		median("max RSS MiB", "%.0f", func(r Result) float64 { return mib(r.RSSMaxKiB) }),
	},
	kindFrozen: frozenColumns(),
}

func frozenColumns() (columns []column) {
	for _, f := range frozenCases {
		columns = append(columns, spread(f.String()+" ms", func(r Result) float64 { return r.WaitsMs[f.String()] }))
	}
	return columns
}

func (rep *report) rounds(c cell, system string) []Result {
	return slices.DeleteFunc(slices.Clone(rep.Results), func(r Result) bool {
		return r.cell() != c || r.System != system
	})
}

// ratio compares a rate with that of the first system that ran the cell. Other systems await their
// releases, so an unawaited release is compared only with the same system's awaited release.
func (rep *report) ratio(c cell, system string, systems []string) string {
	rate := func(c cell, system string) float64 {
		return quantile(figure(perSec).measured(rep.rounds(c, system)), .5)
	}
	base := c
	if c.Workload == "unawaited" {
		base.Workload = "lock"
		systems = []string{system}
	}
	for _, first := range systems {
		if baseRate := rate(base, first); baseRate > 0 {
			if c.isJava() {
				v := rep.roundRatios(c, system, first)
				return fmt.Sprintf("%.2f (%.2f-%.2f) x %s", quantile(v, .5), quantile(v, 0), quantile(v, 1), first)
			}
			if base != c {
				first = "its own " + base.String()
			}
			return fmt.Sprintf("%.2f x %s", rate(c, system)/baseRate, first)
		}
	}
	return "-"
}

// roundRatios returns the ratios of two systems' rates in each round, in ascending order.
func (rep *report) roundRatios(c cell, system, base string) []float64 {
	baseRates := map[int]float64{}
	for _, r := range rep.rounds(c, base) {
		baseRates[r.Run] = r.PerSec
	}
	return figure(func(r Result) float64 {
		if baseRates[r.Run] == 0 {
			return 0
		}
		return r.PerSec / baseRates[r.Run]
	}).measured(rep.rounds(c, system))
}

// summary prints one Markdown table for each kind of workload.
func (rep *report) summary(out io.Writer, systems []string) {
	row := func(fields []string) { fmt.Fprintf(out, "| %s |\n", strings.Join(fields, " | ")) }
	for k, columns := range tables {
		var cells []cell
		for _, r := range rep.Results {
			if c := r.cell(); c.kind() == kind(k) && !slices.Contains(cells, c) {
				cells = append(cells, c)
			}
		}
		if len(cells) == 0 {
			continue
		}
		heads := []string{"workload", "system"}
		for _, c := range columns {
			heads = append(heads, c.head)
		}
		if kind(k) == kindRate {
			heads = append(heads, "ratio")
		}
		fmt.Fprintln(out)
		row(heads)
		fmt.Fprintln(out, "|"+strings.Repeat("---|", len(heads)))
		for _, c := range cells {
			for _, system := range systems {
				rs := rep.rounds(c, system)
				if len(rs) == 0 {
					continue
				}
				fields := []string{c.String(), system}
				for _, column := range columns {
					fields = append(fields, column.of(rs))
				}
				if kind(k) == kindRate {
					fields = append(fields, rep.ratio(c, system, systems))
				}
				row(fields)
			}
		}
	}
	fmt.Fprintln(out)
	for _, s := range systems {
		if v := slices.Sorted(slices.Values(rep.Start[s])); len(v) > 0 {
			fmt.Fprintf(out, "start %s: %.2f s (%.2f-%.2f) to the first write, %d MiB idle\n",
				s, quantile(v, .5), v[0], v[len(v)-1], rep.Idle[s]>>10)
		}
		for i, r := range rep.Soak[s] {
			fmt.Fprintf(out, "soak %s minute %d: %s\n", s, i+1, r.line())
		}
	}
	for _, s := range slices.Compact(slices.Sorted(slices.Values(rep.Notes))) {
		fmt.Fprintln(out, "note:", s)
	}
	for _, s := range rep.Skipped {
		fmt.Fprintln(out, "skipped:", s)
	}
	for _, s := range rep.Failures {
		fmt.Fprintln(out, "FAILED:", s)
	}
}
