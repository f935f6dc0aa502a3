package main

import (
	"os/exec"
	"strings"
	"testing"
)

// counted lists the packages whose blocks count as work. The main package must be among them, or the
// program has no counters. The B-trees are logarithmic, and their scans call counted code.
const counted = ".,..,../../base/fair,../../protocol/fenceset,../ring,../../protocol/shard,../../../pkg/idgen,../../../pkg/locks"

func TestScaling(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "go", "run", "-covermode=atomic", "-coverpkg="+counted, ".")
	cmd.Env = append(cmd.Environ(), "GOCOVERDIR="+t.TempDir())
	output, err := cmd.CombinedOutput()
	if testing.Verbose() {
		t.Logf("\n%s", output)
	}
	if err == nil {
		return
	}
	var report strings.Builder
	for line := range strings.Lines(string(output)) {
		isRow := strings.Count(line, "  ") > 8
		if !isRow || strings.Contains(line, "GROWS") || report.Len() == 0 {
			report.WriteString(line)
		}
	}
	t.Errorf("the scaling check returned %v, want success:\n%s", err, &report)
}

func TestSeriesGrowsOnlyIfFasterThanLogarithm(t *testing.T) {
	for s, want := range map[series]bool{
		{500, 500, 500}:  false,
		{5, 8, 12}:       false, // log n
		{25, 69, 135}:    false, // log² n
		{532, 820, 3700}: true,  // 500 + n
	} {
		if got := s.grows(maxGrowth); got != want {
			t.Errorf("grows returned %t for %v, want %t", got, [3]float64(s), want)
		}
	}
}
