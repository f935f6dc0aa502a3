package main

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestLargeValueSurvivesFailoverAndLostQuorum(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	var out strings.Builder
	if err := run(ctx, t.TempDir(), &out); err != nil {
		t.Fatalf("run returned %v, want no error; output:\n%s", err, &out)
	}
	const want = `all members run after the rejection: raft: entry too large: value exceeds Options.MaxValueBytes (53477376)
the leader failed halfway, and no member applied the value
the retry replicated 50 MiB
a second member failed after the backup
three members recovered the value from the survivor
three members restored the value from the backup
`
	if out.String() != want {
		t.Errorf("run printed:\n%s\nwant:\n%s", &out, want)
	}
}
