package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestBenchmarkParsingAndResults(t *testing.T) {
	t.Parallel()
	text := func(atomic, next, block, uuid float64, allocs int) string {
		return fmt.Sprintf("goos: linux\nBenchmarkIDs/AtomicAdd-2 \t 1000\t %.3f ns/op\t 0 B/op\t 0 allocs/op\n"+
			"BenchmarkIDs/Sequence.Next-2 \t 1000\t 99 ns/op\t 9 B/op\t 9 allocs/op\nBenchmarkIDs/Sequence.Next#01-2 \t 1000\t %.3f ns/op\t 0 B/op\t %d allocs/op\nBenchmarkIDs/Block-256.Next \t 1000\t %.3f ns/op\t 0 B/op\t 0 allocs/op\n"+
			"BenchmarkIDs/NewUUID-2 \t 1000\t %.3f ns/op\t 0 B/op\t 0 allocs/op\nBenchmarkIDs/google-uuid-v7-2 \t 1000\t 200 ns/op\t 16 B/op\t 1 allocs/op\nPASS\n", atomic, next, allocs, block, uuid)
	}
	verdict := func(row string, outputs ...string) string {
		var all []run
		for _, o := range outputs {
			all = append(all, parse(strings.NewReader(o)))
		}
		var out strings.Builder
		if _, err := table(&out, all, false); err != nil {
			t.Fatal(err)
		}
		for l := range strings.Lines(out.String()) {
			if strings.HasPrefix(l, row+" ") {
				return l
			}
		}
		return ""
	}
	good := text(2, 5, 1, 15, 0)
	for _, c := range []struct {
		row, says string
		outputs   []string
	}{
		{"Sequence.Next", "ok: at most 3 × AtomicAdd", []string{good}},
		{"Sequence.Next", "MISSED: at most 3 × AtomicAdd", []string{text(2, 7, 1, 15, 0)}},
		{"Sequence.Next", "MISSED: at most 3 × AtomicAdd", []string{text(2, 5, 1, 15, 1)}},
		{"Sequence.Next", "ok: ", []string{good, good, text(2, 70, 1, 15, 0)}}, // the median
		{"Block-256.Next", "ok: at most 1 × AtomicAdd", []string{good}},
		{"Block-256.Next", "MISSED: at most 1 × AtomicAdd", []string{text(2, 5, 3, 15, 0)}},
		{"NewUUID", "ok: 10 × faster than google-uuid-v7", []string{good}},
		{"NewUUID", "MISSED: 10 × faster than google-uuid-v7", []string{text(2, 5, 1, 21, 0)}},
		{"NewUUIDv7", "NOT MEASURED", []string{good}},
	} {
		if got := verdict(c.row, c.outputs...); !strings.Contains(got, c.says) {
			t.Errorf("%s: %q, want %q", c.row, got, c.says)
		}
	}
}
