package repo

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// The headings of testdata/capabilities.md.
const (
	capabilities = "Capabilities of a cluster"
	absent       = "What is absent"
)

var (
	quotedTarget = regexp.MustCompile("`make ([a-z0-9-]+)")
	quotedFlag   = regexp.MustCompile("`(--[a-z-]+)")
	quotedFolder = regexp.MustCompile("`((?:pkg|examples)/[a-z0-9/]+)`")
)

// TestCapabilitiesNameExistingTests checks that each capability names a test or a make target, that
// each absent capability has a reason, and that all quoted names exist.
func TestCapabilitiesNameExistingTests(t *testing.T) {
	t.Parallel()
	faults := capabilityChecker(t)
	rows := map[string]int{}
	for _, row := range conformance(t, "capabilities.md") {
		if row.name == "Capability" {
			continue
		}
		rows[row.heading]++
		for _, fault := range faults(row) {
			t.Errorf("line %d: %s: %s", row.line, row.name, fault)
		}
	}
	if rows[capabilities] < 60 || rows[absent] == 0 {
		t.Errorf("too few rows: %v", rows)
	}
	for _, wrong := range []string{"nothing", "`pkg/raft.TestNothing`", "`pkg/transport/tcp.TestContract/no such part`", "`make nothing`",
		"`make sim` `--nothing`", "`make sim` `Node.Nothing`", "`make sim` `node.Nothing`", "`make sim` `pkg/nothing`"} {
		if got := faults(conformanceRow{heading: capabilities, tests: "somewhere", guard: wrong}); len(got) != 1 {
			t.Errorf("%s: %q, want one fault", wrong, got)
		}
	}
}

// capabilityChecker returns a function that lists what is wrong with a row.
func capabilityChecker(t *testing.T) func(conformanceRow) []string {
	t.Helper()
	makefile, err := fromRoot("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	settings, err := fromRoot("docs/reference/settings.md") // internal/cli holds it to the flags
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string]map[string]bool{}
	for _, dir := range []string{"pkg/client", "pkg/raft/node", "pkg/raft/redirect", "pkg/raft/storage", "pkg/transport", "pkg/transport/tcp"} {
		packages[path.Base(dir)] = names(t, dir)
	}
	exists := map[*regexp.Regexp]func(m []string) bool{
		quotedTarget: func(m []string) bool { return strings.Contains(makefile, "\n"+m[1]+":") },
		quotedFlag:   func(m []string) bool { return strings.Contains(settings, "| `"+m[1]+"`") },
		quotedFolder: func(m []string) bool { _, err := fromRoot(m[1] + "/doc.go"); return err == nil },
		quoted: func(m []string) bool {
			return packages[m[1]][m[2]] || packages["node"][m[1]+"."+m[2]] || packages["client"][m[1]+"."+m[2]]
		},
	}
	known := sources{}
	return func(row conformanceRow) []string {
		second, third := row.tests, row.guard
		faults := known.missing(t, third)
		if second == "" || third == "" {
			faults = append(faults, "a cell is empty")
		}
		if row.heading == capabilities && !named.MatchString(third) && !quotedTarget.MatchString(third) {
			faults = append(faults, "no test or make target is named")
		}
		for kind, found := range exists {
			for _, m := range kind.FindAllStringSubmatch(second+" "+third, -1) {
				if !found(m) {
					faults = append(faults, "there is no "+strings.Trim(m[0], "`"))
				}
			}
		}
		return faults
	}
}
