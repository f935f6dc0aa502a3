package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// A node with an empty log, static members and join addresses bootstraps only if the cluster does
// not exist yet. This file collects the results, and package bootstrap decides.

// errBootstrapping indicates that a probe found no existing cluster.
var errBootstrapping = errors.New("no existing cluster found")

// mayBootstrapOrJoin reports whether the node started with an empty log and with both static
// members and join addresses. A node that has voted completed the check before its restart.
func (n *Node) mayBootstrapOrJoin() bool {
	return len(n.cfg.Members) > 0 && n.cfg.joins() && n.cfg.Transport != nil &&
		n.startupState.Last == 0 && n.startupState.HardState.Vote == 0
}

// recordCaller cancels the bootstrap if a peer belongs to an existing cluster with this node's
// cluster name.
func (n *Node) recordCaller(peer *transport.Identity) {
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
	round := bootstrap.Round{PeersResponded: len(n.status.Load().Awaited) == 0}
	addresses, discoveryErr := a.discoverForBootstrap()
	round.DiscoveryFailed = hidesAddresses(discoveryErr)
	var errs []error
	round.Results, errs = a.probeAll(addresses)
	decision := round.Decide()
	if decision == bootstrap.Join || n.clusterExists.Load() {
		return a.requestJoin()
	}
	if n.ctx.Err() != nil {
		return errBootstrapping
	}
	n.in.call(func(now time.Duration) {
		n.loop.core.HoldBootstrap(decision != bootstrap.Proceed || n.clusterExists.Load(), now)
	})
	var unknown []string
	for i, result := range round.Results {
		if result == bootstrap.Unknown {
			unknown = append(unknown, addresses[i])
		}
	}
	switch {
	case len(n.status.Load().Awaited) > 0, len(unknown) == 0 && !round.DiscoveryFailed:
		n.joining.Store(nil) // Status.Awaited names any missing members
	case round.DiscoveryFailed:
		a.reportWait("", describeDiscovery(discoveryErr.Error()))
	default:
		what := a.describeUnknown(unknown[0], errs[slices.Index(addresses, unknown[0])])
		if len(unknown) > 1 {
			what += "; also waiting for " + strings.Join(unknown[1:], ", ")
		}
		a.reportWait(unknown[0], what)
	}
	return errBootstrapping
}

// discoverForBootstrap is like addresses, but reports a slow lookup.
func (a *announcer) discoverForBootstrap() (addresses []string, err error) {
	a.reportWhilePending(
		func() { addresses, err = a.addresses() },
		func() string { return describeDiscovery("the lookup of the join addresses is pending") })
	return addresses, err
}

// describeDiscovery explains why the bootstrap waits for Config.Discover.
func describeDiscovery(reason string) string {
	return "join request not sent: " + reason + "; this node does not bootstrap until the lookup has a result, " +
		"because the missing addresses may belong to a running cluster"
}

// probeAll sends the join requests in parallel, and returns the result and the error of each.
func (a *announcer) probeAll(addresses []string) ([]bootstrap.Result, []error) {
	n := a.n
	ctx, cancel := context.WithTimeout(n.ctx, forwardTimeout)
	defer cancel()
	results := make([]bootstrap.Result, len(addresses))
	errs := make([]error, len(addresses))
	finished := make([]atomic.Bool, len(addresses))
	var probes sync.WaitGroup
	for i, address := range addresses {
		probes.Go(func() {
			defer finished[i].Store(true)
			defer n.haltOnPanic()
			conf, err := n.sendJoin(ctx, address)
			errs[i] = err
			results[i] = classifyProbe(&conf, err)
			switch {
			case results[i] == bootstrap.Exists:
				n.cancelBootstrap(address)
				cancel()
			case address == n.cfg.Address && failedToConnect(err):
				results[i] = bootstrap.Absent // behind NAT, a node may be unable to reach itself
			}
		})
	}
	a.reportWhilePending(probes.Wait, func() string { return describePending(addresses, finished) })
	return results, errs
}

// describePending names the addresses whose join requests have not finished, or returns "".
func describePending(addresses []string, finished []atomic.Bool) string {
	var pending []string
	for i, address := range addresses {
		if !finished[i].Load() {
			pending = append(pending, address)
		}
	}
	if len(pending) == 0 {
		return ""
	}
	return describeNoResponse(strings.Join(pending, ", ")) + "; this node does not bootstrap until each request " +
		"has a result, because a member may be running there: check the name servers and the network"
}

// hidesAddresses reports whether an error of Config.Discover leaves the address list unknown.
func hidesAddresses(err error) bool {
	return err != nil && !errors.Is(err, errNoJoinAddress) && !dns.NotFound(err)
}

// classifyProbe returns what the result of a join request shows. Absent requires evidence: a
// timeout, a missing route, a reset or a TLS failure can all hide a running member.
func classifyProbe(conf *raft.Configuration, err error) bootstrap.Result {
	var rejection *transport.Refusal
	var remote *remoteError
	switch {
	case provesClusterExists(conf, err):
		return bootstrap.Exists
	case errors.As(err, &remote): // this node, or another one without a cluster
		return bootstrap.Absent
	case errors.As(err, &rejection) && rejection.Kind == transport.RejectCluster:
		return bootstrap.Absent // the node has another cluster name, or no cluster yet
	case isAbsent(err):
		return bootstrap.Absent
	}
	return bootstrap.Unknown
}

// isAbsent reports whether the error of an announcement shows that no node runs at the address. A
// name server that refuses the connection does not show that.
func isAbsent(err error) bool {
	return !dns.Failed(err) && (dns.NotFound(err) || errors.Is(err, syscall.ECONNREFUSED))
}

// failedToConnect reports whether a request failed before a connection was established.
func failedToConnect(err error) bool {
	var op *net.OpError
	return dns.Failed(err) || errors.As(err, &op) && op.Op == "dial"
}

// describeUnknown explains why the bootstrap waits for an address.
func (a *announcer) describeUnknown(address string, err error) string {
	reason := joinFailure(address, err)
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	if timedOut && !failedToConnect(err) {
		reason = "the address accepts connections but does not respond"
	}
	remedy := "restore access to the address"
	switch {
	case address == a.n.cfg.Address, slices.Contains(a.n.discovery.static, address): // the cluster needs this member
	case slices.Contains(a.n.cfg.Join, address):
		remedy += " or, if no member has ever run there, restart this node without the address in node.Config.Join"
	default:
		remedy += " or, if no member has ever run there, delete its SRV record"
	}
	return fmt.Sprintf("join request sent to %s: %s; this node does not bootstrap until the request has a result, "+
		"because a member may be running there: %s", address, reason, remedy)
}

// provesClusterExists reports whether the result of a join request proves that the cluster exists.
func provesClusterExists(conf *raft.Configuration, err error) bool {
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
	found, err := a.n.discovery.joinAddresses(a.n.ctx)
	all := slices.Clone(found)
	for _, address := range a.n.discovery.static {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all, err
}
