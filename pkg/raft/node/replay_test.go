package node

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

func TestReplayRebuildsStateAfterStop(t *testing.T) {
	for name, compact := range map[string]bool{"whole log": false, "snapshot and log": true} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, leader := newClusterWithLeader(t, 1)
				c.load(leader, 30)
				if compact {
					must(t, leader.Compact(c.ctx()))
				}
				c.load(leader, 600) // more than one read of the log
				last := c.propose(leader, "last")
				must(t, leader.Stop(c.ctx()))

				log := leader.log.(*storage.Memory).Reopen()
				var machine fakeMachine
				index, err := Replay(t.Context(), log, c.stores[1].Reopen(), &machine)
				must(t, err)
				if index != last.Index || machine.count() != 631 {
					t.Errorf("Replay returned index %d and %d commands, want %d and 631", index, machine.count(), last.Index)
				}
				_, err = Replay(t.Context(), log, nil, &fakeMachine{})
				if failed := err != nil; failed != compact {
					t.Errorf("Replay without a snapshot store returned %v, want failure = %t", err, compact)
				}
			})
		})
	}
}

func TestReplayContinuesFromCheckpoint(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		leader := c.start().leader()
		c.write(leader, 35)
		must(t, leader.Stop(c.ctx()))
		machine := c.openMachine(&fakeMachine{}, &c.synced[1])
		_, err := Replay(t.Context(), leader.log.(*storage.Memory).Reopen(), nil, machine)
		must(t, err)
		if got := machine.count(); got != 35 {
			t.Errorf("Replay rebuilt %d commands, want 35", got)
		}
	})
}

// partlyCommittedLog returns a log with three commands, of which two are committed.
func partlyCommittedLog(t *testing.T) *storage.Memory {
	batch := storage.Batch{HardState: raft.HardState{Term: 1, Commit: 2}}
	for i := range uint64(3) {
		batch.Entries = append(batch.Entries, raft.Entry{Index: i + 1, Term: 1, Kind: raft.EntryCommand})
	}
	log := storage.NewMemory()
	must(t, log.Append(batch))
	return log
}

func TestReplaySkipsUncommittedEntries(t *testing.T) {
	t.Parallel()
	for want, log := range map[int]storage.Log{0: storage.NewMemory(), 2: partlyCommittedLog(t).Reopen()} {
		var machine fakeMachine
		index, err := Replay(t.Context(), log, nil, &machine)
		must(t, err)
		if index != uint64(want) || machine.count() != want {
			t.Errorf("Replay returned index %d and %d commands, want %d for both", index, machine.count(), want)
		}
	}
}

func TestReplayReportsFailures(t *testing.T) {
	t.Parallel()
	closed := partlyCommittedLog(t)
	log := closed.Reopen()
	for _, tc := range []struct {
		log     storage.Log
		machine StateMachine
		want    string
	}{
		{nil, &fakeMachine{}, "requires a log"},
		{log, nil, "requires a state machine"},
		{log, &fakeMachine{failAt: 2}, "failed to apply entry 2"},
		{closed, &fakeMachine{}, "log closed"},
		{partlyCommittedLog(t), &fakeMachine{}, "reopen the log"},
	} {
		if _, err := Replay(t.Context(), tc.log, nil, tc.machine); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Replay returned %v, want an error with %q", err, tc.want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Replay(ctx, log, nil, &fakeMachine{}); !errors.Is(err, context.Canceled) {
		t.Errorf("Replay with a canceled context returned %v, want context.Canceled", err)
	}
}
