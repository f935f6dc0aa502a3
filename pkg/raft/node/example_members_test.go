package node_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// fileStore mirrors one member's configuration in the named file.
type fileStore string

func (f fileStore) Save(_ context.Context, _ uint64, c raft.Configuration) error {
	temporary := string(f) + ".tmp"
	file, err := os.Create(temporary)
	if err != nil {
		return err
	}
	_, err = file.Write(c.Encode())
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(temporary, string(f))
}

func (f fileStore) Load(context.Context) (raft.Configuration, error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return raft.Configuration{}, nil
	}
	if err != nil {
		return raft.Configuration{}, err
	}
	return raft.DecodeConfiguration(data)
}

// Other programs can read the members from the mirror, even while the node is stopped.
func ExampleConfigurationStore() {
	dir, err := os.MkdirTemp("", "mirror")
	must(err)
	defer os.RemoveAll(dir)
	store := fileStore(filepath.Join(dir, "members"))
	n, err := node.Start(node.Config{ID: 1, Name: "n1", Members: []raft.Member{{ID: 1, Name: "n1", Address: "host1"}},
		Log: storage.NewMemory(), StateMachine: &list{}, ConfigurationStore: store})
	must(err)
	<-n.Ready()
	stop(n)

	saved, err := store.Load(context.Background())
	must(err)
	for _, m := range saved.Members {
		fmt.Println(m.Name, m.Address)
	}
	// Output: n1 host1
}

// followList applies the shared list whenever n is the leader, until n stops.
func followList(n *node.Node, read func(context.Context) ([]raft.Member, error)) {
	for {
		select {
		case <-n.Done():
			return
		case <-time.After(time.Second):
		}
		if !n.Status().Leading {
			continue
		}
		// The timeout lets a corrected list replace one that cannot be completed.
		ctx, cancel := context.WithTimeout(n.LeadershipContext(), 30*time.Second)
		members, err := read(ctx)
		if err == nil {
			err = n.ApplyMembers(ctx, members)
		}
		cancel()
		if err != nil {
			log.Printf("member list is not applied yet: %v", err)
		}
	}
}

// Every member follows one shared list. If n3 is the leader, n3 transfers leadership, and the new
// leader completes the change.
func ExampleNode_ApplyMembers() {
	nodes := startThree(new([3]list))
	// A real program reads a service registry or a shared file here.
	read := func(context.Context) ([]raft.Member, error) {
		return []raft.Member{{ID: 1, Name: "n1", Address: "host1"}, {ID: 2, Name: "n2", Address: "host2"}}, nil
	}
	events, unsubscribe := nodes[0].Events()
	defer unsubscribe()
	var followers sync.WaitGroup
	for _, n := range nodes {
		followers.Go(func() { followList(n, read) })
	}
	for e := range events {
		if e.Kind == node.EventMemberRemoved {
			fmt.Println("removed", e.Member.Name)
			break
		}
	}
	stop(nodes[:]...)
	followers.Wait()
}
