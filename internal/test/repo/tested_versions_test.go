package repo

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestManualNamesPinnedVersions(t *testing.T) {
	t.Parallel()
	manual, err := fromRoot("docs/reference/clients.md")
	testenv.Must(t, err)
	_, section, _ := strings.Cut(manual, "\n## Tested versions\n")
	section, _, _ = strings.Cut(section, "\n#")
	rows := regexp.MustCompile(`(?m)^\| (.+) \| (.+) \| (.+) \|$`).FindAllStringSubmatch(section, -1)
	if len(rows) < 2 {
		t.Fatal(`docs/reference/clients.md has no table under "Tested versions", want one`)
	}
	for column, libraries := range []string{"oldest", "newest"} {
		pins := pinnedVersions(t, libraries)
		for _, row := range rows[1:] {
			name := strings.ToLower(strings.Trim(row[1], "`"))
			listed := strings.Split(row[2+column], ", ")
			matches := func(pin, version string) bool { return strings.HasPrefix(pin+".", version+".") }
			if !slices.EqualFunc(pins[name], listed, matches) {
				t.Errorf("the manual lists %q as the %s %s, want the pinned %q", listed, libraries, name, pins[name])
			}
		}
	}
}

// pinnedVersions returns the versions of each runtime and package in clients/versions.
func pinnedVersions(t *testing.T, libraries string) map[string][]string {
	pins := map[string][]string{}
	for _, source := range []struct{ file, pattern string }{
		{"run.sh", `(python)=(\S+) .*libraries=` + libraries},
		{"run.sh", `(node)=(\S+) .*libraries=` + libraries},
		{libraries + "/requirements.txt", `(\S+)==(\S+)`},
		{libraries + "/package-lock.json", `"node_modules/(\S+)": \{\s+"version": "(\S+)"`},
	} {
		text, err := fromRoot("clients/versions/" + source.file)
		testenv.Must(t, err)
		for _, match := range regexp.MustCompile(source.pattern).FindAllStringSubmatch(text, -1) {
			pins[match[1]] = slices.Compact(append(pins[match[1]], match[2]))
		}
	}
	return pins
}
