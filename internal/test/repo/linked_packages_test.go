package repo

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestCronParserAndZoneDataAreLinkedOnlyByServer(t *testing.T) {
	t.Parallel()
	for pkg, want := range map[string]bool{"cmd/coordd": true, "pkg/client": false} {
		out, err := exec.Command("go", "list", "-deps", module+"/"+pkg).Output()
		if err != nil {
			t.Fatal(err)
		}
		for _, dep := range []string{"time/tzdata", "github.com/netresearch/go-cron"} {
			if got := slices.Contains(strings.Fields(string(out)), dep); got != want {
				t.Errorf("%s links %s: %t, want %t", pkg, dep, got, want)
			}
		}
	}
}
