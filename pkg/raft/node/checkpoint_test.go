package node

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

var sampleCheckpoint = raft.SnapshotMeta{
	Index: 70_000, Term: 3, Time: 5_000_000_000, Hash: [16]byte{1, 2, 3}, ConfigIndex: 12,
	Config: raft.Configuration{ClusterID: raft.ClusterID{4, 5, 6}, Members: []raft.Member{
		{ID: 1, Name: "n1", Address: "host1", Metadata: map[string]string{"zone": "a"}},
		{ID: 2, Name: "n2", Address: "host2", Learner: true},
	}},
}

func TestCheckpointSampleDecodes(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("testdata/checkpoint-v1.bin")
	must(t, err)
	got, err := decodeCheckpoint(data)
	must(t, err)
	if diff := cmp.Diff(sampleCheckpoint, got); diff != "" {
		t.Errorf("decodeCheckpoint (-want +got):\n%s", diff)
	}
}

func TestCheckpointCorruptionIsDetected(t *testing.T) {
	t.Parallel()
	data := encodeCheckpoint(&sampleCheckpoint)
	for i := range data {
		if _, err := decodeCheckpoint(data[:i]); err == nil {
			t.Errorf("decodeCheckpoint accepted the first %d bytes, want an error", i)
		}
		flipped := slices.Clone(data)
		flipped[i] ^= 1
		if _, err := decodeCheckpoint(flipped); err == nil {
			t.Errorf("decodeCheckpoint accepted a flipped bit in byte %d, want an error", i)
		}
	}
}

func FuzzDecodeCheckpoint(f *testing.F) {
	f.Add(append([]byte{checkpointVersion}, sampleCheckpoint.Encode()...))
	f.Add(append([]byte{checkpointVersion + 1}, sampleCheckpoint.Encode()...))
	f.Fuzz(func(t *testing.T, body []byte) {
		data := binary.BigEndian.AppendUint32(slices.Clone(body), checkpointChecksum(body))
		meta, err := decodeCheckpoint(data)
		if err != nil {
			return
		}
		if got := encodeCheckpoint(&meta); !bytes.Equal(got, data) {
			t.Errorf("round trip returned %x, want %x", got, data)
		}
	})
}

func TestStartFromCheckpointRequiresSnapshotStore(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		leader := c.start().leader()
		c.write(leader, 15)
		leader.kill()
		log := &faultyLog{Log: leader.log.(*storage.Memory).Reopen()} // gets no default store
		_, err := Start(Config{ID: 1, Members: c.members, Log: log, StateMachine: c.openMachine(&fakeMachine{}, &c.synced[1])})
		if !errors.Is(err, ErrNoSnapshots) {
			t.Errorf("Start returned %v, want ErrNoSnapshots", err)
		}
	})
}

func TestStartRejectsStateThatLogDoesNotContinue(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		leader := c.start().leader()
		c.write(leader, 15)
		old := c.synced[1]
		c.write(leader, 20)
		leader.kill()
		current := c.synced[1]
		other := newIncrementalCluster(t, 1)
		other.write(other.start().leader(), 35)

		for _, tc := range []struct {
			name  string
			state syncedState
			want  string
		}{
			{"an empty state", syncedState{}, "whose state ends at index 0"},
			{"an old copy", old, "whose state ends at index 10"},
			{"a state behind its checkpoint", syncedState{old.contents, current.checkpoint}, "its state ends at index 10"},
			{"a corrupt checkpoint", syncedState{current.contents, current.checkpoint[1:]}, "checksum mismatch"},
			{"another cluster's state", other.synced[1], errOtherLog.Error()},
		} {
			n, err := Start(Config{
				ID: 1, Members: c.members, Log: leader.log.(*storage.Memory).Reopen(),
				StateMachine: c.openMachine(&fakeMachine{}, &tc.state), Compaction: CompactionIncremental,
			})
			if err == nil {
				t.Errorf("Start accepted %s, want an error; Stop returned %v", tc.name, n.Stop(t.Context()))
			} else if !strings.Contains(err.Error(), tc.want) {
				t.Errorf("Start with %s returned %q, want an error with %q", tc.name, err, tc.want)
			}
		}
	})
}

// selectiveMachine records neither no-ops, configurations nor the command "ignored".
type selectiveMachine struct{ *checkpointMachine }

func (m selectiveMachine) Apply(e raft.Entry) (any, error) {
	if e.Kind == raft.EntryCommand && string(e.Data) != "ignored" {
		m.at = e.Index
		m.kept = append(m.kept, e.Data)
	}
	return nil, nil
}

func TestCheckpointBeyondLastAppliedAllowsRestart(t *testing.T) {
	for name, tc := range map[string]struct {
		trailing int
		advance  func(*incrementalCluster, *member)
	}{
		"no-ops": {-1, func(c *incrementalCluster, m *member) {
			for range 3 {
				m.kill()
				m = c.restart(m)
				c.leader()
			}
		}},
		"configuration": {-1, func(c *incrementalCluster, m *member) {
			learner := raft.Member{ID: 2, Name: "n2", Address: "n2"}
			must(c.t, m.AddMember(c.ctx(), learner, AddOptions{Learner: true}))
		}},
		"ignored command": {2, func(c *incrementalCluster, m *member) {
			_, err := m.Propose(c.ctx(), []byte("ignored"))
			must(c.t, err)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newIncrementalCluster(t, 1)
				c.adjust = func(cfg *Config) {
					cfg.StateMachine = selectiveMachine{cfg.StateMachine.(*checkpointMachine)}
					cfg.Limits.TrailingEntries = tc.trailing
				}
				leader := c.start().leader()
				c.write(leader, 5)
				must(t, leader.Compact(c.ctx()))
				tc.advance(c, leader)
				synctest.Wait()
				leader = c.leader()
				must(t, leader.Compact(c.ctx()))
				last := leader.Status().Last
				leader.kill()
				synced := c.synced[1]
				if synced.At >= last {
					t.Fatalf("the state ends at index %d, want an index below the checkpoint at %d", synced.At, last)
				}

				log := leader.reopenedLog()
				machine := selectiveMachine{c.openMachine(&fakeMachine{}, &synced)}
				if index, err := Replay(t.Context(), log, nil, machine); index != last {
					t.Errorf("Replay returned %d, %v, want %d", index, err, last)
				}
				if r, err := LoadSurvivor(t.Context(), log, nil, machine); err != nil || r.Meta.Index != last {
					t.Errorf("LoadSurvivor returned %+v, %v, want index %d", r, err, last)
				}
				c.startOn(1, log)
				leader = c.leader()
				c.write(leader, 1)
				must(t, leader.Compact(c.ctx()))
				if got := c.synced[1].Kept; len(got) != 6 {
					t.Errorf("the state after the restart has the commands %v, want 6 commands", got)
				}
			})
		})
	}
}
