//go:build integration

package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestRateLimitRecipeRejectsAndRefills(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/recipes.md")
	check(t, err)
	blocks := map[string]string{}
	for _, b := range fenced.FindAllStringSubmatch(string(text), -1) {
		blocks[b[1]] = b[2]
	}
	_, here := startTolerantNodes(t)
	run := func(script, want string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "sh", "-ec", here.Replace(script)).CombinedOutput()
		if got := strings.TrimSpace(string(out)); err != nil || got == "" || got != strings.TrimSpace(want) {
			t.Fatalf("%s: got %q, %v; want %q", script, got, err, want)
		}
	}
	run(blocks["sh"], blocks["text"])

	// With a short window and a wait, the sixth call gets the first call's permit.
	began := time.Now()
	run(strings.NewReplacer("partner-api", "short", "max_hold=1m&ttl=2m", "max_hold=2s&ttl=4s&wait=1m").Replace(blocks["sh"]), strings.Repeat("200\n", 6))
	if took := time.Since(began); took < 2*time.Second {
		t.Errorf("six permits were granted in %v, within one window", took)
	}
}
