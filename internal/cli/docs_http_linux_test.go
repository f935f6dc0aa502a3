//go:build integration

package cli

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestHTTPGuideCommandsMatchOutput runs the commands of the HTTP guide and reference in one shell,
// and compares their output with the documented output. Standalone requests run last; some of them
// are endless streams.
func TestHTTPGuideCommandsMatchOutput(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/http.md")
	check(t, err)
	reference, err := os.ReadFile("../../docs/reference/http.md")
	check(t, err)
	text := slices.Concat(guide, reference)
	const mark = "--- end of block"
	script, reported := new(strings.Builder), []string(nil)
	for _, b := range fenced.FindAllStringSubmatch(string(text), -1) {
		switch b[1] {
		case "sh":
			fmt.Fprintf(script, "%s\necho '%s'\n", b[2], mark)
			reported = append(reported, "")
		case "text":
			reported[len(reported)-1] = b[2]
		}
	}
	// A stream runs until its timeout, so start with a short one. Other requests are sent once,
	// because a lock acquired by one attempt would make the next fail.
	script.WriteString(`request() { limits=60; test "$1" != -N || limits='1 5 30'
	for limit in $limits; do test "$(curl -sS -m $limit -o /dev/null -w '%{http_code}' "$@")" = 200 && return; done; return 1; }` + "\n")
	alone := regexp.MustCompile(`(?m)^    curl (.*)$`).FindAllStringSubmatch(string(text), -1)
	for _, r := range alone {
		fmt.Fprintln(script, "request", r[1])
	}
	if len(reported) < 6 || len(alone) < 3 {
		t.Fatalf("found only %d blocks and %d standalone requests", len(reported), len(alone))
	}
	_, here := startTolerantNodes(t)
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", here.Replace(script.String())).CombinedOutput()
	if err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	for i, real := range strings.Split(string(out), mark+"\n") {
		if i < len(reported) {
			if missing := missingOutput(real, reported[i]); len(missing) > 0 {
				t.Errorf("output lacks %q:\n%s", missing, real)
			}
		}
	}
}
