package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestJava needs a JDK and Maven.
func TestJava(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts the servers")
	}
	const diskDelay = 10 * time.Millisecond
	out := t.TempDir()
	t.Setenv("OUT", out)
	if os.Getenv("PEERBENCH_BIN") == "" {
		t.Setenv("PEERBENCH_BIN", t.TempDir())
	}
	args := strings.Fields("quick -runs 2 -jit 0 -warm 0 -dur 300ms -settle 0")
	args = append(args, "-cells", fmt.Sprintf("java/2+disk=%[1]v+secure,java-handoff/3+disk=%[1]v+secure", diskDelay),
		"-port-offset", fmt.Sprint(freePortOffsets(t, 2)), "-dir", t.TempDir())
	if output, err := exec.Command("./java.sh", args...).CombinedOutput(); err != nil {
		t.Fatalf("java.sh %s: %v\n%s", args, err, output)
	}
	var got, want []string
	for _, r := range readReport(t, filepath.Join(out, "java-quick.json")).Results {
		got = append(got, fmt.Sprint(r.Run, " ", r.Workload, " ", r.System))
		if !hasFigures(r) || r.ScriptKiB == 0 || r.Errs > 0 {
			t.Errorf("%s on %s has the result %+v, want all figures and no errors", r.cell(), r.System, r)
		}
		// Each system must sync the acquire and the release before it responds.
		if p50 := time.Duration(r.P50us) * time.Microsecond; p50 < 2*diskDelay || r.DelayedOp == 0 {
			t.Errorf("%s on %s took %v with %.1f delayed writes, want at least %v and delayed writes",
				r.cell(), r.System, p50, r.DelayedOp, 2*diskDelay)
		}
	}
	for _, turn := range []string{"1 java", "1 java-handoff", "2 java", "2 java-handoff"} {
		want = append(want, turn+" zookeeper", turn+" coordd")
	}
	if !slices.Equal(got, want) {
		t.Errorf("the report has the results %q, want %q", got, want)
	}
}

func TestJavaRatioIsTheMedianOfTheRoundsRatios(t *testing.T) {
	rep := &report{}
	for system, rates := range map[string][]float64{"zookeeper": {100, 200, 400}, "coordd": {300, 200, 800, 900}} {
		for i, rate := range rates {
			rep.Results = append(rep.Results, Result{System: system, Workload: "java", Run: i + 1, PerSec: rate})
		}
	}
	const want = "2.00 (1.00-3.00) x zookeeper"
	if got := rep.ratio(cell{Workload: "java"}, "coordd", []string{"zookeeper", "coordd"}); got != want {
		t.Errorf("ratio returned %q, want %q", got, want)
	}
}
