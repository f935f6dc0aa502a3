package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/console"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/raft/remedy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
)

// reserveBytes is the free space below which the log rejects writes: four memtables of 4 MiB.
const reserveBytes = 16 << 20

// checks returns the readiness checks of /readyz.
func (d *Daemon) checks() []console.Check {
	return []console.Check{
		{Name: "member", Run: d.checkMember},
		{Name: "applied", Run: d.checkApplied},
		{Name: "read", Run: d.checkRead},
		{Name: "nats", Run: d.checkNATS},
		{Name: "disk", Run: d.checkDisk},
		{Name: "commit", Run: d.checkCommit},
		{Name: "peers", Run: d.checkPeers},
		{Name: "shutdown", Run: d.checkShutdown},
	}
}

// checkPeers makes a rolling restart wait until the other voters can use this node. After its first
// success the check always passes, so that another member's restart cannot make this node unready.
func (d *Daemon) checkPeers(ctx context.Context) error {
	if d.peersChecked.Load() {
		return nil
	}
	st := d.node.Status()
	if st.Leader == 0 || isMember(&st) != nil {
		return nil // other checks report these states
	}
	if err := d.svc.CheckLinks(ctx, &st); err != nil {
		return err
	}
	d.peersChecked.Store(true)
	return nil
}

// awaitPeers completes checkPeers on a node that gets no probes.
func (d *Daemon) awaitPeers(ctx context.Context) {
	every(ctx, servingInterval, func() bool {
		ctx, cancel := context.WithTimeout(ctx, d.clusterTimeout())
		defer cancel()
		if err := d.checkPeers(ctx); err != nil {
			d.log.Debug("waiting for peer connections", "error", err)
		}
		return !d.peersChecked.Load()
	})
}

func (d *Daemon) checkShutdown(context.Context) error {
	if d.stopping.Load() {
		return errors.New("node is stopping")
	}
	return nil
}

func (d *Daemon) checkMember(context.Context) error {
	st := d.node.Status()
	return isMember(&st)
}

// isMember returns an error unless the node is an accepted member of the cluster.
func isMember(st *node.Status) error {
	m, listed := st.Active.Member(st.ID)
	switch {
	case st.Removed:
		return fmt.Errorf(
			"%s was removed from the cluster; to rejoin, start it with an empty data directory and --join", st.Name)
	case len(st.Awaited) > 0: // includes the handshake results of the awaited peers
		return errors.New(remedy.ForDaemon(st.FirstStart()))
	case listed && st.ClusterID.IsZero() && st.JoinPending: // the static members are irrelevant
		return fmt.Errorf("not a member yet: %s", remedy.ForDaemon(st.Joining))
	case len(st.RefusedBy) > 0 && st.Leader == 0:
		return fmt.Errorf("rejected by %s", remedy.ForDaemon(strings.Join(st.RefusedBy, "; ")))
	case listed && st.Leader == 0 && isDropped(st):
		return fmt.Errorf("%s was removed according to its log, but no leader has confirmed the removal; "+
			"if `coordd member ls` omits it, start it with an empty data directory and --join", st.Name)
	case listed:
		return admitted(st, &m)
	case st.Joining != "":
		return fmt.Errorf("not a member yet: %s", remedy.ForDaemon(st.Joining))
	case len(st.Active.Members) == 0:
		return errors.New("cluster configuration is not known yet")
	}
	return fmt.Errorf("%s is not in the cluster configuration (%s)",
		st.Name, strings.Join(config.MemberNames(st.Active.Members), ", "))
}

// isDropped reports whether an uncommitted configuration omits the node. A node that stops right
// after its removal does not learn that the removal is committed.
func isDropped(st *node.Status) bool {
	if st.Proposed == nil {
		return false
	}
	_, listed := st.Proposed.Member(st.ID)
	return !listed
}

// admitted returns an error if the node is in the configuration, but its peers reject it or it has
// not caught up yet.
func admitted(st *node.Status, m *raft.Member) error {
	switch {
	case m.Former != (raft.Incarnation{}) && m.Former == st.Incarnation:
		return fmt.Errorf(
			"%s was replaced, and this is its old data directory: start it with an empty data directory and --join",
			st.Name)
	case m.Learner && m.Promote:
		return errors.New("learner is still catching up with the leader")
	case m.Incarnation != (raft.Incarnation{}) && m.Incarnation != st.Incarnation:
		return fmt.Errorf("the cluster configuration lists an earlier data directory of %s, so peers reject this one",
			st.Name)
	case st.Blank:
		return errors.New("log is empty, and no leader has admitted this node yet")
	}
	return nil
}

func (d *Daemon) checkApplied(context.Context) error {
	st := d.node.Status()
	return hasApplied(&st)
}

// hasApplied returns an error if the node's state machine is too far behind.
func hasApplied(st *node.Status) error {
	switch lag := st.Commit - min(st.Applied, st.Commit); {
	case st.Recovering && len(st.Active.Members) == 1 && st.Active.Members[0].ID == st.ID:
		return errors.New("local log is missing entries that it once acknowledged, " +
			"and no other member can resend them; " +
			"stop the node and run `coordd member recover` to continue without them")
	case st.Recovering:
		return errors.New("local log is missing entries that it once acknowledged; waiting for the leader to resend them")
	case !st.Ready:
		return errors.New("entries committed before startup are not applied yet")
	case lag > health.MaxLag:
		return fmt.Errorf("%d committed entries are not applied yet", lag)
	}
	return nil
}

// checkRead verifies that a linearizable read succeeds: a leader is known and a quorum confirms it.
// A leader must also accept commands, because clients send requests as soon as the node reports
// ready.
func (d *Daemon) checkRead(ctx context.Context) error {
	if d.node.Status().Leader == 0 {
		return errors.New("no known leader")
	}
	_, err := d.node.ReadBarrier(ctx)
	var notLeader *node.NotLeaderError
	switch {
	case errors.As(err, &notLeader):
		return errors.New("failed to confirm a read with the leader")
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New("timed out waiting for a quorum to confirm a read")
	case err == nil && d.node.Status().Role == raft.Leader && !d.svc.Serving():
		return errors.New("this node is the leader but does not accept commands yet")
	}
	return err
}

// checkCommit fails while writes do not commit. Reads need only heartbeats, and can still succeed.
func (d *Daemon) checkCommit(context.Context) error {
	st := d.node.Status()
	return isCommitting(&st)
}

func isCommitting(st *node.Status) error {
	if st.CommitStall > 0 {
		return fmt.Errorf("no entry has been committed for %v, although %d are waiting",
			st.CommitStall.Round(time.Second), st.Last-st.Commit)
	}
	return nil
}

func (d *Daemon) checkNATS(ctx context.Context) error {
	switch err := d.svc.NATSError(); {
	case d.nats != nil && d.node.Status().ClusterID.IsZero():
		return errors.New("NATS routes are not established until the cluster has elected its first leader")
	case d.NATSReloadPending():
		return errors.New("the embedded NATS server is being configured with the cluster ID")
	case err != nil:
		return err
	case d.nats != nil && len(d.nats.Remotes()) < len(d.node.Status().Active.Voters())/2:
		// Voters only: a learner may never have started.
		return fmt.Errorf("NATS routes to only %d other members are up", len(d.nats.Remotes()))
	}
	return d.svc.CheckLeader(ctx)
}

func (d *Daemon) checkDisk(context.Context) error {
	free, err := freeBytes(d.cfg.DataDir)
	if err != nil {
		return err
	}
	st := d.node.Status()
	return canWrite(&st, free)
}

// canWrite returns an error if the node cannot write. free is the free disk space in bytes.
func canWrite(st *node.Status, free uint64) error {
	if free < reserveBytes {
		return fmt.Errorf("%d MiB free, below the reserve of %d MiB: writes are rejected", free>>20, reserveBytes>>20)
	}
	switch {
	case st.Full:
		return fmt.Errorf("%d MiB free: a write is waiting for disk space", free>>20)
	case st.Stalled:
		return errors.New("disk write is stalled")
	}
	return nil
}

func peerLink(s *transport.PeerStats, awaited []node.Awaited) *coorddv1.PeerLink {
	link := &coorddv1.PeerLink{Name: s.Name, Address: s.Address, Connected: s.Connected,
		Error: remedy.ForDaemon(s.LastError)}
	if s.HandshakeFailed {
		link.HandshakeFailed = new(true)
	}
	if slices.ContainsFunc(awaited, func(a node.Awaited) bool { return a.Name == s.Name && a.Refusal != "" }) {
		link.BootstrapRejected = new(true)
	}
	return link
}

// describe adds the daemon's own fields to a node status.
func (d *Daemon) describe(st *coorddv1.NodeStatus) {
	st.HttpUrl = d.httpURL()
	st.NatsUrl = d.natsURL()
	if st.Peer == "" {
		st.Peer = d.cfg.PeerAdvertise
	}
	trips := make(map[string]time.Duration)
	awaited := d.node.Status().Awaited
	for _, s := range d.peers.Stats() {
		trips[s.Name] = s.RoundTrip
		st.Links = append(st.Links, peerLink(&s, awaited))
	}
	slices.SortFunc(st.Links, func(a, b *coorddv1.PeerLink) int { return strings.Compare(a.Name, b.Name) })
	for _, p := range st.GetPeers() {
		if trip := trips[p.GetName()]; trip > 0 {
			p.RoundTrip = durationpb.New(trip)
		}
	}
	if p99, ok := d.state.broadcasts.p99(time.Now()); ok && st.GetRole() == raft.Leader.String() {
		st.BroadcastP99 = durationpb.New(p99)
	}
	st.DbBytes = d.metrics.DBBytes()
	st.SnapshotBytes = d.metrics.SnapshotBytes()
	if free, err := freeBytes(d.cfg.DataDir); err == nil {
		st.DiskFreeBytes = free
	} else { // /readyz reports the error
		st.DiskFreeUnknown = new(true)
	}
	if creds := d.creds.Load(); creds != nil {
		st.CertificateEnd = timestamppb.New(creds.NotAfter())
	}
	if d.nats != nil {
		st.NatsEmbedded = true
		st.NatsRoutes = d.nats.Remotes()
	} else {
		st.LoginWarnings = slices.Clone(d.trial.Load().warnings)
	}
	// NATS does not reveal its kinds of users, so the node's own login is the only evidence.
	if d.conn.Opts.SignatureCB != nil && !d.httpUsed.Load() {
		st.LoginWarnings = append(st.LoginWarnings, "no HTTP caller has logged in at "+d.cfg.Name+": "+gateway.LoginLimits)
	}
	st.Tls = d.tlsStatus()
	st.Stopping = d.stopping.Load()
	st.Settings = d.cfg.Shared()
	st.Uptime = durationpb.New(time.Since(d.started).Round(time.Millisecond))
}
