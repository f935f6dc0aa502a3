package handler

import (
	"maps"
	"testing"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
)

// The clients select a cleanup session by the verb, and the state machine enforces the same rule by
// the command.
func TestVerbsHaveStateEffectOfTheirCommands(t *testing.T) {
	t.Parallel()
	for _, v := range verb.In(verb.Client) {
		if v.Access != verb.Write || v == verb.Batch {
			continue
		}
		if v.Effect == 0 {
			t.Errorf("%s has no state effect, want Adds, Keeps or Frees in internal/protocol/verb/table.go", v)
			continue
		}
		command := machine.Command{Kind: handlerOf(v).kind}
		if got, want := command.AddsState(), v.Effect == verb.Adds; got != want {
			t.Errorf("AddsState of the command of %s returned %t, want %t", v, got, want)
		}
	}
}

func TestVerbsExistSinceTheReleaseOfTheirCommands(t *testing.T) {
	t.Parallel()
	for _, v := range verb.In(verb.Client, verb.Operator) {
		if v.Access != verb.Write || v == verb.Batch {
			continue
		}
		command := machine.Command{Kind: handlerOf(v).kind}
		if want := version.Earliest(command.Version()).Version; v.Since < want {
			t.Errorf("%s has Since %d, want at least %d, which its command requires", v, v.Since, want)
		}
	}
}

func TestCleanupSessionMatchesMachine(t *testing.T) {
	t.Parallel()
	if got, want := verb.CleanupMetadata(), map[string]string{machine.CleanupMetadata: "true"}; !maps.Equal(got, want) {
		t.Errorf("CleanupMetadata returned %v, want %v", got, want)
	}
	if int64(verb.CleanupTTL) > machine.BriefCleanupTTL {
		t.Errorf("CleanupTTL is %v, want at most the machine's BriefCleanupTTL", verb.CleanupTTL)
	}
}
