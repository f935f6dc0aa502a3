package node

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// A node with an empty log, static members and join addresses bootstraps only if the cluster does
// not exist yet. The core's own check covers the static members alone. That is not enough once the
// cluster has grown: all static members may have lost their data while later members still run.

// errBootstrapping indicates that a probe found no existing cluster.
var errBootstrapping = errors.New("no existing cluster found")

var errSilent = errors.New("the address accepts connections but does not respond; " +
	"this node does not bootstrap, because a paused or overloaded member may be listening there")

// mayBootstrapOrJoin reports whether the node started with an empty log and with both static
// members and join addresses. A node that has voted completed the check before its restart.
func (n *Node) mayBootstrapOrJoin() bool {
	return len(n.cfg.Members) > 0 && n.cfg.joins() && n.cfg.Transport != nil && n.found.Last == 0 && n.found.HardState.Vote == 0
}

// noteCaller cancels the bootstrap if a peer belongs to an existing cluster with this node's
// cluster name.
func (n *Node) noteCaller(peer *transport.Identity) {
	if !peer.Cluster.IsZero() && peer.NameHash == n.cfg.NameHash {
		n.cancelBootstrap(peer.Address)
	}
}

// cancelBootstrap makes the node join the cluster that it found at address. The decision lasts
// until the node stops, because a cluster that becomes unreachable still exists.
func (n *Node) cancelBootstrap(address string) {
	if !n.mayBootstrapOrJoin() || !n.clusterID().IsZero() || !n.clusterExists.CompareAndSwap(false, true) {
		return
	}
	n.cfg.Logger.Info("cluster already exists; joining instead of bootstrapping", "found_at", address)
	n.in.call(func(now time.Duration) { n.loop.core.HoldBootstrap(true, now) })
	notify(n.announcer.ready)
}

// probeCluster sends a join request to every known address, and allows the bootstrap if none of
// them belongs, or may belong, to an existing cluster.
func (a *announcer) probeCluster() error {
	n := a.n
	// The probe counts only if it starts after all static members have responded. An earlier probe
	// may have missed the cluster because the network or DNS was still unavailable.
	complete := len(n.status.Load().Awaited) == 0
	addresses, _ := a.addresses() // already logged
	ctx, cancel := context.WithTimeout(n.ctx, forwardTimeout)
	defer cancel()
	own := n.announcement()
	var probes sync.WaitGroup
	silent := make([]bool, len(addresses))
	for i, address := range addresses {
		probes.Go(func() {
			conf, err := n.announceTo(ctx, address, &own)
			silent[i] = isSilence(err)
			if showsCluster(&conf, err) {
				n.cancelBootstrap(address)
				cancel()
			}
		})
	}
	probes.Wait()
	if n.clusterExists.Load() {
		return a.requestJoin()
	}
	if i := slices.Index(silent, true); i >= 0 {
		a.reportJoin(addresses[i], addresses, errSilent)
		return errBootstrapping
	}
	if a.reported.address != "" { // the address is no longer silent
		a.reported = joinResult{}
		n.joining.Store(nil)
	}
	if complete && n.ctx.Err() == nil {
		n.in.call(func(now time.Duration) { n.loop.core.HoldBootstrap(n.clusterExists.Load(), now) })
	}
	return errBootstrapping
}

// isSilence reports whether a connection was established, but the request timed out.
func isSilence(err error) bool {
	var dns *net.DNSError
	var op *net.OpError
	if errors.As(err, &dns) || errors.As(err, &op) && op.Op == "dial" {
		return false
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// showsCluster reports whether the result of a join request proves that the cluster exists.
func showsCluster(conf *raft.Configuration, err error) bool {
	var rejection *transport.Refusal
	var remote *remoteError
	switch {
	case !conf.ClusterID.IsZero():
		return true
	case errors.As(err, &rejection):
		return rejection.HasBegun()
	}
	// Any other response comes from a leader, or from a member that knows one.
	return errors.As(err, &remote) && !errors.Is(err, raft.ErrNotLeader) && !errors.Is(err, errJoinSelf)
}

// addresses returns the join addresses, followed by those of the other static members.
func (a *announcer) addresses() ([]string, error) {
	found, err := a.n.discovery.joinAddresses()
	all := slices.Clone(found)
	for _, address := range a.n.discovery.static {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all, err
}
