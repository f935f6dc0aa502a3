package daemon

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/failure"
	"github.com/coordd/coordd/pkg/transport"
)

func (d *Daemon) startNode() error {
	if err := d.openPeers(); err != nil {
		return err
	}
	d.sm = newStateMachine()
	d.state.startupIndex = d.store.State().Last
	d.sm.SetObserver(d.metrics.Apply(), d.state.startupIndex)
	d.sm.SetNamespaceObserver(d.usage)
	static := config.StaticMembers(&d.cfg, d.cfg.PeerAdvertise)
	logged, initialized := d.storedConfig()
	compaction, err := config.CompactionMode(d.cfg.Compaction)
	if err != nil {
		return err
	}
	started, err := node.Start(node.Config{
		ID:                 config.MemberID(d.cfg.Cluster, d.cfg.Name),
		Name:               d.cfg.Name,
		Members:            static,
		Standby:            d.cfg.Standby,
		Join:               d.cfg.JoinAddresses(),
		Discover:           d.cfg.JoinDiscovery(),
		Address:            d.cfg.PeerAdvertise,
		Version:            machine.CommandVersion,
		Metadata:           d.cfg.Metadata,
		WallClock:          wallClock,
		Log:                d.store,
		Snapshots:          d.snaps,
		Transport:          d.peers,
		StateMachine:       d.sm,
		Compaction:         compaction,
		CompactionPolicy:   node.LogSize{Bytes: d.cfg.CompactionBytes, Entries: uint64(d.cfg.CompactionEntries)},
		WarmupRounds:       d.cfg.WarmupRounds,
		FailureDetector:    d.failureDetector(),
		OnRequest:          d.handlePeerRequest,
		ElectionTimeoutMin: d.cfg.ElectionTimeoutMin,
		ElectionTimeoutMax: d.cfg.ElectionTimeoutMax,
		HeartbeatThreshold: d.cfg.HeartbeatThreshold,
		CheckQuorum:        d.cfg.CheckQuorum,
		DriftBound:         d.cfg.ClockDriftBound,
		ClusterHash:        config.ClusterHash(&d.cfg),
		NameHash:           transport.NameHash(d.cfg.Cluster),
		Logger:             d.log.Named("raft"),
		Observer:           nodeObserver{d.metrics.Node(), &d.state.broadcasts},
	})
	if err != nil {
		return fmt.Errorf("failed to start Raft node from data directory %s: %w", d.cfg.DataDir, err)
	}
	if initialized {
		d.warnOfStoredState(&logged, static, d.sm.Restored())
	}
	d.node = started
	d.membershipNode.Store(started)
	return nil
}

// leaseRead returns the service's function for lease reads, or nil if they are off.
func (d *Daemon) leaseRead() func(done func(uint64, error)) bool {
	if !d.cfg.LeaseReads {
		return nil
	}
	return d.node.SubmitLeaseRead
}

// failureDetector returns the configured detector factory, or nil if automatic removal is off.
func (d *Daemon) failureDetector() node.FailureDetectorFactory {
	if d.cfg.FailureDetector != "phi" {
		return nil
	}
	return func(_ raft.MemberID, heartbeat time.Duration) failure.Detector {
		return &tunedPhi{failure.NewPhi(failure.PhiConfig{Expected: heartbeat}), &d.phi}
	}
}

// tunedPhi is a φ failure detector whose threshold can be reloaded.
type tunedPhi struct {
	*failure.Phi
	threshold *atomic.Uint64 // bits of a float64
}

// Failed implements failure.Detector. A member that has never responded has level 0.
func (p *tunedPhi) Failed(now time.Duration) bool {
	return p.Level(now) >= math.Float64frombits(p.threshold.Load())
}

// handlePeerRequest handles a request from another member.
func (d *Daemon) handlePeerRequest(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error) {
	svc := d.service.Load()
	if svc == nil {
		return nil, errors.New("node is still starting")
	}
	return svc.HandlePeerRequest(ctx, from, body)
}

// transferLeadership is the first step of a graceful shutdown. The leader responds to its pending
// requests and hands over leadership, so that clients do not have to wait for a timeout.
func (d *Daemon) transferLeadership(ctx context.Context) {
	st := d.node.Status()
	if len(st.Active.Members) < 2 || !st.Leading {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout+2*d.cfg.ElectionTimeoutMax)
	defer cancel()
	if err := d.svc.TransferLeadership(ctx); err != nil {
		d.log.Warn("leadership transfer failed; remaining members will elect a leader if they have a quorum",
			"error", err)
	}
}

// leave removes this member from the cluster, unless the other voters would have no quorum.
func (d *Daemon) leave(ctx context.Context) {
	if len(d.node.Status().Active.Members) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	switch err := d.requestLeave(ctx); {
	case err == nil:
		d.log.Info("left the cluster")
	case errors.Is(err, errLeaveUnconfirmed):
		d.log.Warn("the removal of this member is unconfirmed and may still commit; "+
			"complete it with `coordd member remove`", "error", err)
	default:
		d.log.Warn("failed to leave the cluster; remove this member with `coordd member remove`", "error", err)
	}
}

var errLeaveUnconfirmed = errors.New("outcome unknown")

// requestLeave retries while another change is pending, because members often stop together. Each
// attempt checks the quorum of the configuration that it would change.
func (d *Daemon) requestLeave(ctx context.Context) error {
	for {
		if err := d.svc.CheckLeave(ctx); err != nil {
			return err
		}
		err := d.node.Leave(ctx)
		if err != nil && (ctx.Err() != nil || errors.Is(err, raft.ErrLeadershipLost)) {
			return fmt.Errorf("%w: %w", errLeaveUnconfirmed, err)
		}
		if !errors.Is(err, raft.ErrChangePending) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(d.cfg.ElectionTimeoutMin / 4):
		}
	}
}
