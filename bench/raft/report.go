package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// result is one system's measurement in one round.
type result struct {
	System string
	measurement
}

func (r result) String() string {
	return fmt.Sprintf("%v %s: %.0f/s, CPU %v", r.Cell, r.System, r.PerSecond, r.CPU)
}

// report prints the median of each figure, and the range of the rate.
func report(out io.Writer, s *settings, results []result) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "cell\tsystem\tproposals/s\tmin\tmax\tp50 ms\tp99 ms\tCPU µs\twritten KiB\tpeak MiB\t")
	for _, c := range s.cells {
		for _, system := range s.systems {
			column := func(figure func(*result) float64) []float64 {
				var values []float64
				for _, r := range results {
					if r.Cell == c && r.System == system {
						values = append(values, figure(&r))
					}
				}
				return values
			}
			rates := column(func(r *result) float64 { return r.PerSecond })
			fmt.Fprintf(table, "%v\t%s\t%.0f\t%.0f\t%.0f\t%.2f\t%.2f\t%.1f\t%.1f\t%.0f\t\n",
				c, system, median(rates), slices.Min(rates), slices.Max(rates),
				median(column(func(r *result) float64 { return float64(r.P50) / float64(time.Millisecond) })),
				median(column(func(r *result) float64 { return float64(r.P99) / float64(time.Millisecond) })),
				median(column(func(r *result) float64 { return float64(r.CPU) / float64(time.Microsecond) })),
				median(column(func(r *result) float64 { return float64(r.WrittenBytes) / (1 << 10) })),
				median(column(func(r *result) float64 { return float64(r.PeakBytes) / (1 << 20) })))
		}
	}
	return table.Flush()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}
