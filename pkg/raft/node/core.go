package node

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"

	"github.com/coordd/coordd/pkg/raft"
)

// newCore creates the Raft core from the stored log and the position of the state machine.
func newCore(n *Node, from *restored) (*raft.Core, error) {
	cfg, lim := &n.cfg, &n.cfg.Limits
	tail, err := loadTail(cfg.Log, n.startupState.First, n.startupState.Last, lim.TailBytes)
	if err != nil {
		return nil, err
	}
	var cluster raft.ClusterID
	if _, err := rand.Read(cluster[:]); err != nil {
		return nil, fmt.Errorf("failed to generate a cluster ID: %w", err)
	}
	found := raft.Restored{
		HardState: n.startupState.HardState, Base: n.startupState.Base, First: n.startupState.First,
		Last: n.startupState.Last, LastTerm: n.startupState.LastTerm,
		Runs: n.startupState.Runs, Tail: tail, Config: n.startupState.Config,
		ConfigPrev: n.startupState.ConfigPrev, Recovering: n.startupState.Recovering,
		Applied: from.at.Index, Snapshot: from.checkpoint,
	}
	if from.snapshot != nil {
		found.Snapshot = &from.snapshot.Meta
	}
	core, err := raft.New(raft.Config{
		ID: cfg.ID, Members: cfg.Members, Standby: cfg.Standby,
		HoldBootstrap:      n.mayBootstrapOrJoin() || n.hasOnlySnapshots,
		ElectionTimeoutMin: cfg.ElectionTimeoutMin, ElectionTimeoutMax: cfg.ElectionTimeoutMax,
		HeartbeatThreshold: cfg.HeartbeatThreshold, CheckQuorum: cfg.CheckQuorum, DriftBound: cfg.DriftBound,
		WarmupRounds:     cfg.WarmupRounds,
		MaxInflightBytes: lim.MaxInflightBytes, MaxMessageBytes: lim.MaxMessageBytes,
		MaxUncommittedBytes: lim.MaxUncommittedBytes, MaxApplyBytes: lim.MaxApplyBytes, MaxTailBytes: lim.MaxTailBytes,
		Rand: mathrand.Uint64N, NewClusterID: cluster, Incarnation: n.startupState.Incarnation,
	}, found, n.clock.now())
	if err != nil {
		return nil, fmt.Errorf("failed to restore the Raft core: %w", err)
	}
	return core, nil
}
