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
		phrase, delayed := strings.Replace(rows[i][1], "NAME", "%[2]s", 1), strings.TrimSpace(rows[i][2]) != ""
		if delayed != l.Delayed {
			t.Errorf("row %q has a delay: %t, want %t", phrase, delayed, l.Delayed)
		}
		for _, other := range Limits {
			if got := strings.Contains(other.Message, phrase); got != (other == l) {
				t.Errorf("row %q matches %q: %t, want only a match of %q", phrase, other.Message, got, l.Message)
			}
		}
	}
}
