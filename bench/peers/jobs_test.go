package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func readReport(t *testing.T, path string) *report {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("reading the report: %v", err)
	}
	rep := newReport()
	if err := json.Unmarshal(b, rep); err != nil {
		t.Fatalf("decoding the report: %v", err)
	}
	return rep
}

// fakeWorker measures only the first cell of its job. The cell's count selects a failure.
const fakeWorker = `#!/bin/sh
count=$(grep -o '"Count":[0-9]*' | head -n 1 | cut -d: -f2)
echo '{"StartSecs":1}'
case $count in
1) echo '{"Failure":"lock/1 failed"}' ;;
2) exit 2 ;;
3) exec sleep 3600 ;;
*) echo '{"Result":{"System":"coordd@fake","Workload":"lock","Clients":'$count'}}' ;;
esac
`

func TestCellsRunAfterAFailureACrashAndATimeout(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PEERBENCH_BIN", bin)
	if err := os.Mkdir(filepath.Join(bin, "fake"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(bin, "fake", "peerbench"), []byte(fakeWorker), 0o700); err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(t.TempDir(), "report.json")
	args := strings.Fields("-runs 1 -systems coordd@fake -cells lock/1,lock/2,lock/3,lock/4 -cell-timeout 5s")
	p, err := parseFlags(append(args, "-dir", t.TempDir(), "-out", out), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.run(); err == nil {
		t.Error("run returned no error, want one for the failed cells")
	}
	rep := readReport(t, out)
	want := []string{
		"lock/1 failed",
		"lock/2 on coordd@fake, round 1: exit status 2",
		"lock/3 on coordd@fake, round 1: no result within -cell-timeout 5s",
	}
	if !slices.Equal(rep.Failures, want) {
		t.Errorf("the report has the failures %q, want %q", rep.Failures, want)
	}
	if len(rep.Results) != 1 || rep.Results[0].Clients != 4 {
		t.Errorf("the report has the results %+v, want one for lock/4", rep.Results)
	}
}
