package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// statusGatherTimeout is how long to wait for the other members after the first response. A
	// stopped node never responds, but a busy one should not be reported as unreachable.
	statusGatherTimeout = time.Second
	// statusNonMemberWait is how long to wait for non-members after all members have responded.
	// Non-members are removed nodes that are still running, or nodes that are trying to join, so
	// their number is unknown.
	statusNonMemberWait = 50 * time.Millisecond
	// otherServersTimeout bounds the queries sent through other servers for members that did not
	// respond.
	otherServersTimeout = 500 * time.Millisecond
)

// Node returns the status of the named node.
func (o *Operator) Node(ctx context.Context, name string) (*coorddv1.NodeStatus, error) {
	r := &coorddv1.NodeStatus{}
	q := requestOptions{subject: o.cfg.prefix + subjects.Node(name, "status"), anyNode: true}
	return r, o.roundTrip(ctx, q, &coorddv1.StatusRequest{TestWrite: callopt.Of(ctx).TestWrite}, r)
}

// Activity is like [Operator.Node], and includes the node's activity over the last few minutes.
func (o *Operator) Activity(ctx context.Context, name string) (*coorddv1.NodeStatus, error) {
	r := &coorddv1.NodeStatus{}
	q := requestOptions{subject: o.cfg.prefix + subjects.Node(name, "status"), anyNode: true}
	return r, o.roundTrip(ctx, q, &coorddv1.StatusRequest{Activity: true}, r)
}

// Nodes returns the status of every reachable node. It returns shortly after all members have
// responded, or a short timeout after the first response. The first element is the most up-to-date
// node; prefer it if the nodes disagree. If no node is connected to NATS, the error also matches
// [nats.ErrNoResponders].
func (o *Operator) Nodes(ctx context.Context) ([]*coorddv1.NodeStatus, error) {
	cn := o.c.conn
	caller := ctx
	ctx, cancel := clock.WithTimeout(ctx, o.c.clock, o.cfg.timeout, errCallTimeout)
	defer cancel()
	var nodes []*coorddv1.NodeStatus
	// A node that has not been admitted has no member list, and its NATS server has no routes. In
	// that case, try the other servers.
	for range max(1, len(interruptible(ctx, cn.nc().Servers))) {
		more, err := cn.gatherWithRetry(ctx)
		for _, n := range more {
			if !containsNode(nodes, n) {
				nodes = append(nodes, n)
			}
		}
		if len(nodes) == 0 && err != nil {
			if caller.Err() != nil {
				err = matchAlso(err, caller.Err())
			}
			return nil, fmt.Errorf("failed to get node status: %w", err)
		}
		if err != nil || !cn.owned || len(mostCurrent(nodes).GetActive()) > 0 {
			break
		}
		// Fails only on a closed connection, which the next request reports.
		_ = cn.nc().ForceReconnect()
	}
	nodes = cn.gatherFromOtherServers(ctx, nodes)
	best := slices.Index(nodes, mostCurrent(nodes))
	nodes[0], nodes[best] = nodes[best], nodes[0]
	return nodes, nil
}

// gatherWithRetry retries gather until ctx is done, because a NATS server may start before its node
// or may be restarting.
func (cn *conn) gatherWithRetry(ctx context.Context) ([]*coorddv1.NodeStatus, error) {
	var lastErr error
	for backoff := firstBackoff; ; backoff = min(2*backoff, longestBackoff) {
		nodes, err := cn.gather(ctx)
		switch {
		case errors.Is(err, nats.ErrNoResponders), errors.Is(err, nats.ErrDisconnected):
			lastErr = err
		case errors.Is(err, ErrTimeout) && lastErr != nil: // the deadline interrupted a retry
			return nil, lastErr
		default:
			return nodes, err
		}
		clock.Sleep(cn.clock, jitter(backoff), ctx.Done())
		if ctx.Err() != nil {
			return nodes, err
		}
	}
}

// gather collects the status of all nodes reachable through this connection.
func (cn *conn) gather(ctx context.Context) ([]*coorddv1.NodeStatus, error) {
	x := &exchange{subject: cn.statusSubject, responses: make(chan response, 256)}
	cn.register(x)
	defer cn.unregister(x)
	switch err := cn.publish(ctx, x, nil); {
	case errors.Is(err, nats.ErrDisconnected):
		return nil, chain(nats.ErrDisconnected, ErrNoLeader)
	case err != nil:
		return nil, err
	}
	timer := cn.clock.NewTimer(clock.Never)
	defer timer.Stop()
	var nodes []*coorddv1.NodeStatus
	for complete := false; ; {
		select {
		case <-timer.C():
			if len(x.responses) == 0 {
				return nodes, nil
			}
			timer.Reset(statusNonMemberWait) // the responses arrived in time, but this goroutine ran late
		case <-ctx.Done():
			late, cancel := context.WithTimeout(context.Background(), diagnosisTimeout)
			e := cn.denied(late, x.subject, x.priorErr)
			cancel()
			if e != nil {
				return nil, e
			}
			if len(nodes) == 0 {
				return nil, chain(ErrTimeout, contextError(ctx))
			}
			return nodes, nil
		case got := <-x.responses:
			clock.Notify(cn.clock, clock.Handled)
			st := &coorddv1.NodeStatus{}
			switch {
			case got.denied != nil:
				return nil, got.denied
			case noResponders(got.msg):
				return nil, chain(nats.ErrNoResponders, ErrNoLeader)
			case replyError(got.msg) != nil || unmarshal(got.msg.Data, st) != nil || st.GetName() == "" ||
				containsNode(nodes, st):
				continue
			}
			nodes = append(nodes, st)
			if len(nodes) == 1 {
				timer.Reset(statusGatherTimeout)
			}
			if !complete && allResponded(nodes) {
				complete = true
				timer.Reset(statusNonMemberWait)
			}
		}
	}
}

// gatherFromOtherServers queries the other configured servers for members that have not responded.
// Before the first election, or during a partition, a NATS server may reach only its own node.
func (cn *conn) gatherFromOtherServers(ctx context.Context, nodes []*coorddv1.NodeStatus) []*coorddv1.NodeStatus {
	best := mostCurrent(nodes)
	missing := slices.DeleteFunc(knownMembers(best), func(name string) bool { return containsName(nodes, name) })
	// A virtual clock cannot track multiple connections, so skip the other servers if one is in
	// use.
	if len(missing) == 0 || !clock.IsRealTime(cn.clock) {
		return nodes
	}
	bounded, cancel := context.WithTimeout(ctx, otherServersTimeout)
	defer cancel()
	servers := cn.nc().Opts.Servers
	responses := make(chan []*coorddv1.NodeStatus, len(servers))
	for _, server := range servers {
		cn.wg.Go(func() { responses <- cn.gatherAt(bounded, server) })
	}
	for range servers {
		for _, n := range interruptible(ctx, func() []*coorddv1.NodeStatus { return <-responses }) {
			// Accept an empty cluster ID, because a new cluster does not have one yet.
			theirs, ours := n.GetCluster().GetId(), best.GetCluster().GetId()
			sameCluster := theirs == ours || theirs == "" || ours == ""
			if sameCluster && slices.Contains(missing, n.GetName()) && !containsName(nodes, n.GetName()) {
				nodes = append(nodes, n)
			}
		}
	}
	return nodes
}

// gatherAt collects node status through the given server, unless the client is already connected to
// that server.
func (cn *conn) gatherAt(ctx context.Context, server string) []*coorddv1.NodeStatus {
	o := cn.nc().Opts // reuse the credentials
	o.Url = server
	o.Servers = nil
	o.Timeout = otherServersTimeout
	o.AllowReconnect = false
	o.RetryOnFailedConnect = false
	o.ConnectedCB = nil
	o.DisconnectedErrCB = nil
	o.ReconnectedCB = nil
	o.ClosedCB = nil
	o.DiscoveredServersCB = nil
	o.ReconnectToServerCB = nil
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {}
	nc, err := o.Connect()
	if err != nil {
		return nil // best effort: the server may be down along with its node
	}
	defer nc.Close()
	other := newConn(nc, nil, cn.log, cn.clock, cn.statusSubject)
	if nc.ConnectedServerId() == cn.nc().ConnectedServerId() || other.start() != nil {
		return nil
	}
	defer other.stop()
	nodes, _ := other.gather(ctx) // empty if the server's node is down
	return nodes
}

// knownMembers returns the active and proposed members known to a node.
func knownMembers(n *coorddv1.NodeStatus) []string {
	names := slices.Concat(n.GetActive(), n.GetProposed())
	slices.Sort(names)
	return slices.Compact(names)
}

// allResponded reports whether all members known to the most current node have responded. Responses
// from non-members, such as removed nodes that are still running, do not count.
func allResponded(nodes []*coorddv1.NodeStatus) bool {
	return !slices.ContainsFunc(knownMembers(mostCurrent(nodes)), func(name string) bool {
		return !containsName(nodes, name)
	})
}

// mostCurrent returns the node to trust when responses disagree. It prefers the highest term, then
// the leader, then the highest applied index.
func mostCurrent(nodes []*coorddv1.NodeStatus) *coorddv1.NodeStatus {
	leads := func(n *coorddv1.NodeStatus) int {
		if n.GetRole() == "leader" {
			return 1
		}
		return 0
	}
	return slices.MaxFunc(nodes, func(a, b *coorddv1.NodeStatus) int {
		return cmp.Or(cmp.Compare(a.GetTerm(), b.GetTerm()),
			cmp.Compare(leads(a), leads(b)), cmp.Compare(a.GetAppliedIndex(), b.GetAppliedIndex()))
	})
}

// containsNode reports whether nodes already includes st. A duplicate member, which has another
// member's name or a copy of its data directory, is rejected by its peers and counts as a separate
// node.
func containsNode(nodes []*coorddv1.NodeStatus, st *coorddv1.NodeStatus) bool {
	return slices.ContainsFunc(nodes, func(n *coorddv1.NodeStatus) bool {
		return n.GetName() == st.GetName() && (len(n.GetRefusedBy()) > 0) == (len(st.GetRefusedBy()) > 0)
	})
}

func containsName(nodes []*coorddv1.NodeStatus, name string) bool {
	return slices.ContainsFunc(nodes, func(n *coorddv1.NodeStatus) bool { return n.GetName() == name })
}
