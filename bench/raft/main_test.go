package main

import (
	"encoding/json"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	if isWorker() {
		main()
		return
	}
	m.Run()
}

func TestRunMeasuresEveryLibrary(t *testing.T) {
	names := slices.Sorted(maps.Keys(libraries))
	dir := t.TempDir()
	out := filepath.Join(t.TempDir(), "results.json")
	var table strings.Builder
	args := []string{"-systems", strings.Join(names, ","), "-cells", "4x128", "-rounds", "1", "-warm", "0s", "-dur", "50ms", "-dir", dir, "-out", out}
	if err := run(args, &table, os.Stderr); err != nil {
		t.Fatalf("run(%q) = %v, want nil", args, err)
	}
	data, err := os.ReadFile(out)
	if err != nil {
		t.Fatalf("reading the results: %v", err)
	}
	var results []result
	if err := json.Unmarshal(data, &results); err != nil {
		t.Fatalf("decoding the results: %v", err)
	}
	if len(results) != len(names) {
		t.Fatalf("run wrote %d results, want %d", len(results), len(names))
	}
	for i, r := range results {
		if r.System != names[i] || r.Proposals < 4 || r.CPU <= 0 || r.PeakBytes <= 0 {
			t.Errorf("result %d = %s with %+v, want %s with at least 4 proposals, CPU time and memory", i, r.System, r.measurement, names[i])
		}
		if !strings.Contains(table.String(), names[i]) {
			t.Errorf("run printed\n%s\nwant a row for %s", &table, names[i])
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("ReadDir after the run = %v, %v, want no files", left, err)
	}
}

func TestAgreeDetectsDivergence(t *testing.T) {
	for _, c := range []struct{ second, want string }{
		{"a b", ""},
		{"b a", "checksum"},
		{"a c", "checksum"},
		{"a", "applied 1 commands"},
		{"a b b", "applied 3 commands"},
	} {
		states := []*state{{}, {}}
		for i, commands := range []string{"a b", c.second} {
			for command := range strings.FieldsSeq(commands) {
				states[i].apply([]byte(command))
			}
		}
		err := agree(states, 2)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("agree(%q, %q) = %v, want error text %q", "a b", c.second, err, c.want)
		}
	}
}

func TestParseFlagsRejectsInvalidInput(t *testing.T) {
	for _, args := range []string{"-systems etcd", "-systems coordd@unbuilt", "-cells 64", "-cells 0x128", "-rounds 0", "-dur 0s", "extra"} {
		if _, err := parseFlags(strings.Fields(args), io.Discard); err == nil {
			t.Errorf("parseFlags(%q) = nil, want an error", args)
		}
	}
}

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{2: {9, 1, 2}, 3: {4, 9, 1, 2}, 7: {7}} {
		if got := median(values); got != want {
			t.Errorf("median(%v) = %v, want %v", values, got, want)
		}
	}
}
