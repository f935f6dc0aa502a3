package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
)

const (
	// routesInterval is how often the NATS routes are compared with the membership.
	// clusterIDInterval is how often the node polls for the cluster ID, which routes require.
	routesInterval    = time.Second
	clusterIDInterval = 20 * time.Millisecond
)

// keepRoutes passes the cluster ID to the embedded NATS server once the ID is known. Unless
// --nats-routes is set, it then keeps the routes in sync with the membership until ctx is canceled.
// NATS gossip discovers new servers, but forgets servers that were down for a while.
func (d *Daemon) keepRoutes(ctx context.Context) {
	identified := false
	every(ctx, clusterIDInterval, func() bool {
		id := d.node.Status().ClusterID
		if id.IsZero() {
			return true
		}
		if err := d.nats.SetCluster(id.String()); err != nil {
			d.log.Error("failed to enable NATS routes", "error", err)
		} else {
			identified = true
		}
		d.identifying.Store(false)
		return false
	})
	if !identified || !d.cfg.RoutesFollowMembers && !d.cfg.HasTLS() {
		return
	}
	secure := d.cfg.OnlyTLS()
	var names []string
	have := slices.Sorted(slices.Values(d.cfg.NATSRoutes))
	every(ctx, routesInterval, func() bool {
		if d.cfg.RoutesFollowMembers {
			have = d.followMembers(have)
		} else {
			names = d.followNames(names)
		}
		if d.cfg.HasTLS() && d.cfg.Insecure {
			secure = d.followTLS(secure)
		}
		return true
	})
}

// NATSReloadPending reports whether the embedded NATS server still needs to reload with the cluster
// ID. With an operator, the reload disconnects clients in mid-handshake, so the node does not report
// ready until it completes.
func (d *Daemon) NATSReloadPending() bool { return d.identifying.Load() }

// followMembers updates the routes if the membership has changed, and returns the current routes.
func (d *Daemon) followMembers(have []string) []string {
	st := d.node.Status()
	desired, err := routesOf(peers.EffectiveConfig(&st).Members, st.ID)
	if err != nil || len(desired) == 0 || slices.Equal(desired, have) {
		return have // no other members yet: keep the configured routes
	}
	if err := d.nats.SetRoutes(desired); err != nil {
		d.log.Warn("failed to update NATS routes", "routes", desired, "error", err)
		return have
	}
	d.log.Info("updated NATS routes", "routes", desired)
	return desired
}

// followNames reconnects the configured routes if a member has left since the last check; otherwise
// the existing route to that member would stay open. It returns the current member names.
func (d *Daemon) followNames(have []string) []string {
	st := d.node.Status()
	now := config.MemberNames(peers.EffectiveConfig(&st).Members)
	if !slices.ContainsFunc(have, func(name string) bool { return !slices.Contains(now, name) }) {
		return now
	}
	if err := errors.Join(d.nats.SetRoutes(nil), d.nats.SetRoutes(d.cfg.NATSRoutes)); err != nil {
		d.log.Warn("failed to reconnect NATS routes", "error", err)
	}
	return now
}

// followTLS enables TLS on the routes once all peer connections use TLS, and reports whether the
// routes use it. A NATS server accepts either TLS or plaintext routes, so all nodes must switch
// together. They observe the condition at nearly the same time.
func (d *Daemon) followTLS(secure bool) bool {
	others, with := 0, 0
	for _, s := range d.peers.Stats() {
		others++
		switch {
		case s.Secure:
			with++
		case !s.Connected:
			return secure // the peer may be restarting with new settings
		}
	}
	if desired := others > 0 && with == others; desired != secure {
		var cfg *tls.Config
		if desired {
			cfg = d.routeTLS()
		}
		if err := d.nats.SetRouteTLS(cfg); err != nil {
			d.log.Warn("failed to switch TLS mode of NATS routes", "error", err)
			return secure
		}
		d.log.Info("switched TLS mode of NATS routes", "tls", desired)
		return desired
	}
	return secure
}

// routesOf returns the sorted route addresses of the other members.
func routesOf(members []raft.Member, self raft.MemberID) ([]string, error) {
	var others []string
	for _, m := range members {
		if m.ID != self && m.Address != "" {
			others = append(others, m.Address)
		}
	}
	routes, err := config.RoutesTo(others)
	slices.Sort(routes)
	return slices.Compact(routes), err
}
