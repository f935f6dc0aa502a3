package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// startCoordd uses the defaults of the log, the transport and the node, including log compaction.
func startCoordd(self int, addresses []string, dir string, s *state) (replica, error) {
	var members []raft.Member
	for i, address := range addresses {
		members = append(members, raft.Member{ID: raft.MemberID(i + 1), Name: fmt.Sprint("n", i+1), Address: address})
	}
	m := members[self]
	log, err := badgerlog.Open(badgerlog.Options{
		Dir:         filepath.Join(dir, "log"),
		ClusterName: "bench",
		Member:      m.ID,
		MemberName:  m.Name,
	})
	if err != nil {
		return replica{}, err
	}
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, "snapshots")})
	if err != nil {
		return replica{}, err
	}
	transport, err := tcp.New(tcp.Config{Listen: m.Address})
	if err != nil {
		return replica{}, err
	}
	n, err := node.Start(node.Config{
		ID: m.ID, Name: m.Name, Members: members, ClusterHash: [16]byte{1},
		Log: log, Snapshots: snapshots, Transport: transport, StateMachine: coorddMachine{s},
		CheckQuorum: true, ElectionTimeoutMin: electionTimeout,
	})
	if err != nil {
		return replica{}, err
	}
	return replica{
		leads: func() bool { return n.LeadershipContext().Err() == nil },
		propose: func(ctx context.Context, data []byte) error {
			_, err := n.Propose(ctx, data)
			return err
		},
	}, nil
}

type coorddMachine struct{ state *state }

func (m coorddMachine) Apply(e raft.Entry) (any, error) {
	if e.Kind == raft.EntryCommand {
		m.state.apply(e.Data)
	}
	return nil, nil
}

func (m coorddMachine) Snapshot() (node.SnapshotView, error) {
	return coorddView{m.state.digest()}, nil
}

func (m coorddMachine) Restore(r io.Reader) error { return m.state.restore(r) }

type coorddView struct{ digest digest }

func (v coorddView) Save(w io.Writer) error { return v.digest.save(w) }

func (coorddView) Release() {}
