package main

import (
	"context"
	"errors"
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"
	bolt "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
)

type hashicorpStore interface {
	raft.LogStore
	raft.StableStore
}

func startHashicorpWAL(self int, addresses []string, dir string, s *state) (replica, error) {
	store, err := wal.Open(dir)
	if err != nil {
		return replica{}, err
	}
	return startHashicorp(self, addresses, dir, s, store)
}

func startHashicorpBolt(self int, addresses []string, dir string, s *state) (replica, error) {
	store, err := bolt.NewBoltStore(filepath.Join(dir, "log"))
	if err != nil {
		return replica{}, err
	}
	return startHashicorp(self, addresses, dir, s, store)
}

// startHashicorp tunes the library for throughput: the largest batches and a log cache.
func startHashicorp(self int, addresses []string, dir string, s *state, store hashicorpStore) (replica, error) {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(addresses[self])
	config.LogOutput = io.Discard
	config.HeartbeatTimeout = electionTimeout
	config.ElectionTimeout = electionTimeout
	config.LeaderLeaseTimeout = electionTimeout
	config.BatchApplyCh = true
	config.MaxAppendEntries = 1024
	cache, err := raft.NewLogCache(8192, store)
	if err != nil {
		return replica{}, err
	}
	snapshots, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err != nil {
		return replica{}, err
	}
	transport, err := raft.NewTCPTransport(addresses[self], nil, 3, timeout, io.Discard)
	if err != nil {
		return replica{}, err
	}
	var members raft.Configuration
	for _, address := range addresses {
		members.Servers = append(members.Servers,
			raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}
	if err := raft.BootstrapCluster(config, cache, store, snapshots, transport, members); err != nil {
		return replica{}, err
	}
	r, err := raft.NewRaft(config, hashicorpMachine{s}, cache, store, snapshots, transport)
	if err != nil {
		return replica{}, err
	}
	return replica{
		leads:   func() bool { return r.State() == raft.Leader },
		propose: func(_ context.Context, data []byte) error { return r.Apply(data, 0).Error() },
	}, nil
}

type hashicorpMachine struct{ state *state }

func (m hashicorpMachine) Apply(l *raft.Log) any {
	m.state.apply(l.Data)
	return nil
}

func (m hashicorpMachine) Snapshot() (raft.FSMSnapshot, error) {
	return hashicorpView{m.state.digest()}, nil
}

func (m hashicorpMachine) Restore(r io.ReadCloser) error { return m.state.restore(r) }

type hashicorpView struct{ digest digest }

func (v hashicorpView) Persist(sink raft.SnapshotSink) error {
	if err := v.digest.save(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (hashicorpView) Release() {}
