package released

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv"
)

func readDocument(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../..", name))
	testenv.Must(t, err)
	return string(text)
}

func versions(releases []Release) (all []string) {
	for _, r := range releases {
		all = append(all, r.Version)
	}
	return all
}

func TestListMatchesManual(t *testing.T) {
	t.Parallel()
	row := regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `([0-9a-f]+)` \\|")
	var documented []Release
	for _, match := range row.FindAllStringSubmatch(readDocument(t, "docs/reference/versions.md"), -1) {
		documented = append(documented, Release{Version: match[1], Commit: match[2]})
	}
	if diff := cmp.Diff(All(), documented); diff != "" {
		t.Errorf("the table of versions differs (-releases.txt +docs/reference/versions.md):\n%s", diff)
	}
}

// The changelog's section for VERSION loses "(unreleased)" before the release has a commit.
func TestListMatchesChangelog(t *testing.T) {
	t.Parallel()
	current := strings.TrimSpace(readDocument(t, "VERSION"))
	heading := regexp.MustCompile(`(?m)^## ([0-9.]+)$`)
	var documented []string
	for _, match := range slices.Backward(heading.FindAllStringSubmatch(readDocument(t, "CHANGELOG.md"), -1)) {
		if match[1] != current {
			documented = append(documented, match[1])
		}
	}
	if diff := cmp.Diff(versions(All()), documented); diff != "" {
		t.Errorf("the releases before %s differ (-releases.txt +CHANGELOG.md):\n%s", current, diff)
	}
}

func TestCompatibilityPromiseNamesEachRelease(t *testing.T) {
	t.Parallel()
	all := versions(All())
	last := len(all) - 1
	want := "releases " + strings.Join(all[:last], ", ") + " and " + all[last]
	for _, name := range []string{"CONTRIBUTING.md", "docs/guarantees.md"} {
		if !strings.Contains(readDocument(t, name), want) {
			t.Errorf("%s does not name all releases, want %q", name, want)
		}
	}
}

func TestAtLeastFollowsReleaseOrder(t *testing.T) {
	t.Parallel()
	all := All()
	for i, r := range all {
		for j, other := range all {
			if got, want := r.AtLeast(other.Version), i >= j; got != want {
				t.Errorf("%s.AtLeast(%s) returned %t, want %t", r.Version, other.Version, got, want)
			}
		}
	}
}
