package repo

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// guaranteeItem matches a promise: a list item that starts in bold.
	guaranteeItem = regexp.MustCompile(`(?m)^- \*\*([^*]+?)\.?\*\*`)
	// guaranteeRow matches a row of the table and captures its promise and its tests.
	guaranteeRow = regexp.MustCompile(`(?m)^\| ([^|]+) \| [^|]+ \| ([^|]+) \|$`)
)

// TestGuaranteesNameExistingTests checks that testdata/guarantees.md has one row for each promise
// of the two pages, and that each row names existing tests or make targets.
func TestGuaranteesNameExistingTests(t *testing.T) {
	t.Parallel()
	load := func(path string) string {
		text, err := fromRoot(path)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var promises, covered []string
	pages := load("docs/guarantees.md") + load("docs/reference/failures.md")
	for _, m := range guaranteeItem.FindAllStringSubmatch(pages, -1) {
		promises = append(promises, m[1])
	}
	makefile, known := load("Makefile"), sources{}
	table := load("internal/test/repo/testdata/guarantees.md")
	for _, row := range guaranteeRow.FindAllStringSubmatch(table, -1) {
		promise, tests := row[1], row[2]
		if promise == "Guarantee" {
			continue
		}
		covered = append(covered, promise)
		if !named.MatchString(tests) && !quotedTarget.MatchString(tests) {
			t.Errorf("%s: the row names no test", promise)
		}
		for _, fault := range known.missing(t, tests) {
			t.Errorf("%s: %s", promise, fault)
		}
		for _, m := range quotedTarget.FindAllStringSubmatch(tests, -1) {
			if !strings.Contains(makefile, "\n"+m[1]+":") {
				t.Errorf("%s: make target %s does not exist", promise, m[1])
			}
		}
	}
	slices.Sort(promises)
	slices.Sort(covered)
	if len(promises) == 0 || !slices.Equal(promises, covered) {
		t.Errorf("the page and the table differ:\npage:  %q\ntable: %q", promises, covered)
	}
}
