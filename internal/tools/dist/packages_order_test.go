//go:build e2e

package main

import (
	"fmt"
	"os/exec"
	"testing"
)

// dpkg and rpm must accept every version, and sort each pair in the order of the history.
func TestPackageVersionOrder(t *testing.T) {
	t.Parallel()
	var versions []string
	for _, build := range history {
		newer := packageVersion(build.describe, "0.3.0", build.commits) + "-1"
		if out, err := exec.Command("dpkg", "--validate-version", newer).CombinedOutput(); err != nil {
			t.Errorf("dpkg rejects %s: %v\n%s", newer, err, out)
		}
		for _, older := range versions {
			if err := exec.Command("dpkg", "--compare-versions", older, "lt", newer).Run(); err != nil {
				t.Errorf("dpkg does not sort %s before %s: %v", older, newer, err)
			}
			out, err := output("rpm", "--eval", fmt.Sprintf("%%{lua:print(rpm.vercmp(%q, %q))}", older, newer))
			if out != "-1\n" || err != nil {
				t.Errorf("rpm does not sort %s before %s: %q, %v", older, newer, out, err)
			}
		}
		versions = append(versions, newer)
	}
}
