package version

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

func TestReleasesMatchManual(t *testing.T) {
	row := regexp.MustCompile(`(?m)^\| ([0-9.]+) \| [^|]+ \| ([0-9]+) \| ([0-9]+) \|$`)
	var documented, listed []string
	for _, match := range row.FindAllStringSubmatch(readFile(t, "docs/reference/versions.md"), -1) {
		documented = append(documented, strings.Join(match[1:], " "))
	}
	for _, r := range releases {
		listed = append(listed, fmt.Sprint(r.Name, " ", r.Version, r.Snapshot))
	}
	if diff := cmp.Diff(listed, documented); diff != "" {
		t.Errorf("the formats differ (-version.go +docs/reference/versions.md):\n%s", diff)
	}
}

func TestCurrentIsTheLastRelease(t *testing.T) {
	name, _, _ := strings.Cut(readFile(t, "VERSION"), "-")
	if got, want := releases[len(releases)-1], (Release{name, Current, CurrentSnapshot}); got != want {
		t.Errorf("the last release is %+v, want %+v from VERSION and the current formats", got, want)
	}
}

// Without formats of its own, a release would count as finished from the start, and could not roll back.
func TestEachReleaseHasItsOwnFormats(t *testing.T) {
	for i, r := range releases {
		if got := Earliest(r.Version); got != r {
			t.Errorf("Earliest(%d) returned %+v, want %+v", r.Version, got, r)
		}
		if got := EarliestForSnapshot(r.Snapshot); got != r {
			t.Errorf("EarliestForSnapshot(%d) returned %+v, want %+v", r.Snapshot, got, r)
		}
		if r.Version < V050 {
			continue
		}
		if want := (Release{r.Name, releases[i-1].Version + 1, releases[i-1].Snapshot + 1}); r != want {
			t.Errorf("the table has %+v, want %+v: a release adds one format of each kind", r, want)
		}
	}
	if got := Earliest(Current + 1); got != (Release{}) {
		t.Errorf("Earliest of a later version returned %+v, want none", got)
	}
}
