package main

import (
	"context"
	"io"

	"github.com/lni/dragonboat/v3"
	"github.com/lni/dragonboat/v3/config"
	"github.com/lni/dragonboat/v3/logger"
	"github.com/lni/dragonboat/v3/statemachine"
)

// startDragonboat runs one Raft group on the default log store, Pebble.
func startDragonboat(self int, addresses []string, dir string, s *state) (replica, error) {
	const group, electionTicks = 1, 10
	for _, name := range []string{"raft", "rsm", "transport", "dragonboat", "logdb", "config", "raftpb"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir:    dir,
		RaftAddress:    addresses[self],
		RTTMillisecond: uint64(electionTimeout.Milliseconds() / electionTicks),
	})
	if err != nil {
		return replica{}, err
	}
	members := map[uint64]string{}
	for i, address := range addresses {
		members[uint64(i+1)] = address
	}
	id := uint64(self + 1)
	machine := func(_, _ uint64) statemachine.IStateMachine { return dragonboatMachine{s} }
	err = host.StartCluster(members, false, machine, config.Config{
		NodeID: id, ClusterID: group, ElectionRTT: electionTicks, HeartbeatRTT: 1, CheckQuorum: true,
	})
	if err != nil {
		return replica{}, err
	}
	session := host.GetNoOPSession(group)
	return replica{
		leads: func() bool {
			leader, known, err := host.GetLeaderID(group)
			return err == nil && known && leader == id
		},
		propose: func(ctx context.Context, data []byte) error {
			_, err := host.SyncPropose(ctx, session, data)
			return err
		},
	}, nil
}

type dragonboatMachine struct{ state *state }

func (m dragonboatMachine) Update(command []byte) (statemachine.Result, error) {
	m.state.apply(command)
	return statemachine.Result{}, nil
}

func (m dragonboatMachine) Lookup(any) (any, error) { return m.state.digest(), nil }

func (m dragonboatMachine) SaveSnapshot(w io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return m.state.digest().save(w)
}

func (m dragonboatMachine) RecoverFromSnapshot(r io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	return m.state.restore(r)
}

func (dragonboatMachine) Close() error { return nil }
