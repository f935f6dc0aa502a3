package admit

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestManualListsTheLimitsInOrder(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/resources.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "### The limits in order")
	section, _, _ = strings.Cut(section, "\n#")
	rows := regexp.MustCompile("(?m)^\\| `([^`]+)` \\|.*\\|([^|]*)\\|$").FindAllStringSubmatch(section, -1)
	if len(rows) != len(Limits) {
		t.Fatalf("the manual lists %d limits, want %d", len(rows), len(Limits))
	}
	for i, l := range Limits {
		phrase, delayed := rows[i][1], strings.TrimSpace(rows[i][2]) != ""
		if !strings.Contains(l.Message, phrase) || delayed != l.Delayed {
			t.Errorf("row %d has %q and a delay: %t, want a part of %q and %t", i+1, phrase, delayed, l.Message, l.Delayed)
		}
	}
}
