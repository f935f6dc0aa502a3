package service

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestSequenceBaseOfNewClusterIsUniform(t *testing.T) {
	t.Parallel()
	testenv.CheckUniform(t, 1<<20, func() uint32 { return newSequenceBaseCommand().Body.(*machine.SetSequenceBase).Base })
}

func withoutVersionLimit(f *fakeNode, _ *Config) { f.version.Store(0) }

// firstSequenceID uses commands of the first format, which need no version limit.
func (b *bench) firstSequenceID() string {
	b.T.Helper()
	opened := b.request("session.open", `{}`)
	body := `{"session":"` + opened.Str("session") + `","secret":"` + opened.Str("secret") + `","seq":1}`
	return b.request("id.create.s", body).Object("sequence").Str("sequence_id")
}

// The members report their release only after the first election.
func TestNewClusterDrawsSequenceBaseBeforeFirstRequest(t *testing.T) {
	t.Parallel()
	ids := map[string]bool{}
	for range 3 {
		b := startBench(t, Limits{}, Timing{}, withoutVersionLimit)
		testenv.Eventually(t, "the leadership", func() bool { return b.s.leadership.Load() != nil })
		b.node.version.Store(machine.CommandVersion)
		testenv.Eventually(t, "the service", b.s.Serving)
		ids[b.firstSequenceID()] = true
	}
	if len(ids) == 1 {
		t.Errorf("the first sequences of three clusters all have the ID %v, want random IDs", ids)
	}
}

func TestNewClusterServesWithoutSilentMember(t *testing.T) {
	t.Parallel()
	began := time.Now()
	b := newBench(t, Limits{}, Timing{}, withoutVersionLimit)
	if waited := time.Since(began); waited < versionLimitWait {
		t.Errorf("the leader served after %v without a version limit, want a wait of %v", waited, versionLimitWait)
	}
	if id := b.firstSequenceID(); id != "1" {
		t.Errorf("id.create returned the ID %q, want 1, as a member of any release does", id)
	}
}
