package node_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// notebook is a list of words that supports snapshots.
type notebook struct{ list }

func (b *notebook) Snapshot() (node.SnapshotView, error) { return notebookView(b.String()), nil }

func (b *notebook) Restore(r io.Reader) error {
	text, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items = strings.Fields(string(text))
	return nil
}

type notebookView string

func (v notebookView) Save(w io.Writer) error {
	_, err := io.WriteString(w, string(v))
	return err
}

func (notebookView) Release() {}

func openStorage(dir string) (storage.Log, storage.Snapshots) {
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "notes", Member: 1, MemberName: "n1"})
	must(err)
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, "snapshots")})
	must(err)
	return log, snapshots
}

// startNotebook starts member 1, and waits until the member is the leader.
func startNotebook(log storage.Log, snapshots storage.Snapshots) (*node.Node, *notebook) {
	machine := &notebook{}
	n, err := node.Start(node.Config{
		ID: 1, Name: "n1", Members: []raft.Member{{ID: 1, Name: "n1"}},
		Log: log, Snapshots: snapshots, StateMachine: machine,
	})
	must(err)
	return leads(n), machine
}

// A backup becomes the first member of a new cluster.
func ExampleLoadBackup() {
	ctx := context.Background()
	old, _ := startNotebook(storage.NewMemory(), snapstore.NewMemory())
	_, err := old.Propose(ctx, []byte("hello"))
	must(err)
	var backup bytes.Buffer
	_, err = old.SaveSnapshot(ctx, &backup)
	must(err)
	stop(old)

	recovery, err := node.LoadBackup(ctx, &backup, &notebook{})
	must(err)
	newDir, err := os.MkdirTemp("", "restored")
	must(err)
	defer os.RemoveAll(newDir)
	log, snapshots := openStorage(newDir)
	_, err = recovery.CreateCluster(ctx, raft.Member{ID: 1, Name: "n1", Address: "host1:7000"}, log, snapshots)
	must(err)

	n, machine := startNotebook(openStorage(newDir))
	defer stop(n)
	fmt.Println(machine)
	// Output: hello
}

// A stopped member's log becomes the first member of a new cluster.
func ExampleLoadSurvivor() {
	ctx := context.Background()
	oldLog := storage.NewMemory()
	oldSnapshots := snapstore.NewMemory()
	survivor, _ := startNotebook(oldLog, oldSnapshots)
	_, err := survivor.Propose(ctx, []byte("hello"))
	must(err)
	stop(survivor)

	oldLog = oldLog.Reopen()
	defer oldLog.Close()
	oldSnapshots = oldSnapshots.Reopen()
	defer oldSnapshots.Close()
	recovery, err := node.LoadSurvivor(ctx, oldLog, oldSnapshots, &notebook{})
	must(err)
	log := storage.NewMemory()
	snapshots := snapstore.NewMemory()
	_, err = recovery.CreateCluster(ctx, raft.Member{ID: 1, Name: "n1"}, log, snapshots)
	must(err)

	n, machine := startNotebook(log.Reopen(), snapshots.Reopen())
	defer stop(n)
	fmt.Println(machine)
	// Output: hello
}
