package service

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// applyAt applies one empty entry at each of the given minutes.
func applyAt(t *testing.T, sm *StateMachine, minutes ...time.Duration) {
	t.Helper()
	for _, minute := range minutes {
		_, err := sm.Apply(raft.Entry{Index: sm.index.Load() + 1, Term: 1, Kind: raft.EntryNoOp, Time: int64(minute * time.Minute)})
		testenv.Must(t, err)
	}
}

func hashedIndexes(t *testing.T, sm *StateMachine) (indexes []uint64) {
	sm.hasher.hashPending(t.Context(), hclog.NewNullLogger())
	for _, hash := range sm.hasher.hashes() {
		indexes = append(indexes, hash.Index)
	}
	return indexes
}

func TestHasherKeepsOnlyTheNewestPendingView(t *testing.T) {
	t.Parallel()
	sm := NewStateMachine(machine.NewReplica())
	applyAt(t, sm, 1, 59, 60, 61)
	if diff := cmp.Diff([]uint64{3}, hashedIndexes(t, sm)); diff != "" {
		t.Errorf("the hashed indexes differ (-want +got):\n%s", diff)
	}
	applyAt(t, sm, 120, 180, 240, 241) // as during the replay of a log
	if diff := cmp.Diff([]uint64{7, 3}, hashedIndexes(t, sm)); diff != "" {
		t.Errorf("the hashed indexes differ after a replay (-want +got):\n%s", diff)
	}
}
