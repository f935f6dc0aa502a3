package machine

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
)

// Each sample uses the newest feature of its command version. The version 4 sample has a semaphore
// over its limit.
func TestSnapshotNeedsTheVersionOfItsSample(t *testing.T) {
	t.Parallel()
	for want := uint32(1); want <= CommandVersion; want++ {
		data, err := os.ReadFile(fmt.Sprintf("testdata/snapshot-v%d", want))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := SnapshotNeeds(bytes.NewReader(data)); got != want || err != nil {
			t.Errorf("the sample of version %d needs version %d: %v", want, got, err)
		}
	}
}

// The list of releases decides to which one `coordd status` says that a cluster can return.
func TestEarliestReleaseKnowsEveryRelease(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/reference/versions.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `[0-9a-f]+` \\| ([0-9]+) \\|").FindAllSubmatch(guide, -1)
	if len(rows) != len(releases) {
		t.Fatalf("the manual lists %d releases, want %d", len(rows), len(releases))
	}
	for _, row := range rows {
		version, err := strconv.ParseUint(string(row[2]), 10, 32)
		if got := EarliestRelease(uint32(version)); err != nil || got != string(row[1]) {
			t.Errorf("EarliestRelease(%s) returned %q, want %s: %v", row[2], got, row[1], err)
		}
	}
}
