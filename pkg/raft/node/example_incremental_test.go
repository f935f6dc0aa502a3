package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// fileCounter counts commands, and stores the count in a file. A larger state belongs in a
// database, with the checkpoint under one more key.
type fileCounter struct {
	path       string
	State      counterState
	Checkpoint []byte
}

// counterState is small enough to be copied as a snapshot view.
type counterState struct{ Index, Count uint64 }

func (s counterState) Save(w io.Writer) error { return json.NewEncoder(w).Encode(s) }
func (counterState) Release()                 {}

func openFileCounter(path string) *fileCounter {
	c := &fileCounter{path: path}
	data, err := os.ReadFile(path)
	if !errors.Is(err, os.ErrNotExist) {
		must(err)
		must(json.Unmarshal(data, c))
	}
	return c
}

func (c *fileCounter) Apply(e raft.Entry) (any, error) {
	c.State.Index = e.Index
	if e.Kind == raft.EntryCommand {
		c.State.Count++
	}
	return c.State.Count, nil
}

func (c *fileCounter) LastApplied() uint64                  { return c.State.Index }
func (c *fileCounter) Snapshot() (node.SnapshotView, error) { return c.State, nil }
func (c *fileCounter) Restore(r io.Reader) error            { return json.NewDecoder(r).Decode(&c.State) }

// SaveCheckpoint makes the state and the checkpoint durable in one atomic write.
func (c *fileCounter) SaveCheckpoint(checkpoint []byte) error {
	c.Checkpoint = checkpoint
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return replaceDurably(c.path, data)
}

func (c *fileCounter) SyncedCheckpoint() ([]byte, error) { return c.Checkpoint, nil }

func replaceDurably(path string, data []byte) error {
	temporary := path + ".tmp"
	if err := os.WriteFile(temporary, data, 0o600); err != nil {
		return err
	}
	if err := syncPath(temporary); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return syncPath(filepath.Dir(path))
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// startCompacting starts a single member that retains no log tail.
func startCompacting(dir string, machine node.Checkpointer, mode node.CompactionMode) *node.Node {
	log, err := badgerlog.Open(badgerlog.Options{Dir: filepath.Join(dir, "log"), ClusterName: "example", Member: 1})
	must(err)
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, "snapshots")})
	must(err)
	n, err := node.Start(node.Config{
		ID: 1, Members: []raft.Member{{ID: 1, Name: "n1"}},
		Log: log, Snapshots: snapshots, StateMachine: machine,
		Compaction:       mode,
		Limits:           node.Limits{TrailingEntries: -1},
		AppendStallLimit: time.Minute, // tolerates a busy disk
	})
	must(err)
	<-n.Ready()
	return n
}

// With incremental compaction, a member compacts its log and restarts without a snapshot.
func ExampleCheckpointer() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "incremental")
	must(err)
	defer os.RemoveAll(dir)

	for range 2 {
		counter := openFileCounter(filepath.Join(dir, "counter.json"))
		n := startCompacting(dir, counter, node.CompactionIncremental)
		var result node.Result
		for range 5 {
			result, err = n.Propose(ctx, []byte("increment"))
			must(err)
		}
		must(n.Compact(ctx)) // the default policy would wait for 4,096 entries
		s := n.Status()
		fmt.Printf("count: %d, log entries: %d, snapshot: %t\n", result.Value, s.Last-s.First+1, s.Snapshot != nil)
		stop(n)
	}
	// Output:
	// count: 5, log entries: 1, snapshot: false
	// count: 10, log entries: 1, snapshot: false
}
