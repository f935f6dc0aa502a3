package service

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestTheGuideListsEverySubject compares the table of docs/protocol.md with the one that permissions are made from.
func TestTheGuideListsEverySubject(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/protocol.md")
	check(t, err)
	_, table, _ := strings.Cut(string(guide), "| subject | who answers |")
	table, _, _ = strings.Cut(table, "\n\n")
	documented := map[string]bool{}
	choice := regexp.MustCompile(`^(.*)\{(.*)\}(.*)$`)
	for row := range strings.Lines(table) {
		first, _, _ := strings.Cut(strings.TrimPrefix(row, "| "), " |")
		for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(first, -1) {
			form := regexp.MustCompile(`<(session|pool|node)>`).ReplaceAllString(m[1], "<name>")
			if c := choice.FindStringSubmatch(form); c != nil {
				for v := range strings.SplitSeq(c[2], ",") {
					documented[c[1]+v+c[3]] = true
				}
				continue
			}
			documented[form] = true
		}
	}
	delete(documented, "coord.v1.<ns>.watch.>") // another way to write one
	actual := map[string]bool{}
	for _, s := range Subjects() {
		actual[s.Form] = true
	}
	if d, a := slices.Sorted(maps.Keys(documented)), slices.Sorted(maps.Keys(actual)); !slices.Equal(d, a) {
		t.Errorf("documented:\n%s\nthere are:\n%s", strings.Join(d, "\n"), strings.Join(a, "\n"))
	}
}
