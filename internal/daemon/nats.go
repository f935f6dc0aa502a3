package daemon

import (
	"context"
	"crypto/tls"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/usage"
	"github.com/coordd/coordd/internal/natsserver"
)

func (d *Daemon) startNATS(ctx context.Context) error {
	opts := natsserver.ConnOptions{
		Name:     "coordd " + d.cfg.Name,
		Logger:   d.log.Named("nats"),
		Observer: d.metrics.Service(),
	}
	var err error
	if d.cfg.NATSExternal != "" {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		if opts.Options, err = d.externalOptions(); err != nil {
			return err
		}
		opts.HandshakeFailed = func() { d.metrics.HandshakeFailed("external") }
		d.conn, err = natsserver.Dial(ctx, d.cfg.NATSExternal, opts)
		return err
	}
	if stored, ok := d.storedConfig(); ok && d.cfg.RoutesFollowMembers {
		// Use the stored members, because the settings might list another cluster's members.
		if d.cfg.NATSRoutes, err = routesOf(stored.Members, config.MemberID(d.cfg.Cluster, d.cfg.Name)); err != nil {
			return err
		}
	}
	if d.cfg.RoutesOptional {
		if err := checkListen("nats-cluster-listen", d.cfg.NATSClusterListen); err != nil {
			d.log.Warn("NATS route listener disabled, so members that join later cannot connect to it; "+
				"set --nats-cluster-listen", "error", err)
			d.cfg.NATSClusterListen = ""
		}
	}
	access, err := d.cfg.LoadAccess()
	if err != nil {
		return err
	}
	if access != nil {
		d.logWarnings(access.Warnings)
	}
	d.access.mu.Lock()
	d.access.users.setApplied(usersFingerprint(access))
	d.access.mu.Unlock()
	memory := memoryLimit()
	cfg := natsserver.Config{
		Name:              d.cfg.Name,
		ClusterName:       d.cfg.Cluster,
		Listen:            d.cfg.NATSListen,
		Advertise:         d.cfg.NATSAdvertise,
		Access:            access,
		DefaultNamespace:  d.natsNamespace,
		MaxClients:        clientConnections(descriptorLimit() - uint64(d.httpConns.limit)),
		AffordableClients: (&usage.Connections{Memory: memory, Each: clientConnBytes}).Limit,
		MemoryLimit:       memory,
		Overloaded:        d.usage.Overloaded,
		LoggedIn:          d.users.Connected,
		StopTimeout:       d.cfg.NATSStopTimeout(),
		RouteListen:       d.cfg.NATSClusterListen,
		Routes:            d.cfg.NATSRoutes,
		Identified:        true,
		MayBootstrap:      len(d.cfg.Peers) == 0 && len(d.cfg.Join) == 0,
		Logger:            d.log.Named("nats"),
	}
	if creds := d.creds.Load(); creds != nil {
		cfg.ClientTLS = serverTLS(creds) // only the user grants access
		cfg.Trust = d.trust.current.Load
		cfg.BeforeHandshake = paceHandshake
		cfg.ClientPlaintext = d.cfg.Insecure
		cfg.HandshakeFailed = d.metrics.HandshakeFailed
	}
	if d.cfg.OnlyTLS() {
		cfg.RouteTLS = d.routeTLS()
	}
	d.nats, err = natsserver.Start(cfg)
	if err != nil {
		return err
	}
	if cfg.Trust != nil {
		d.trust.nats.Store(d.nats)
	}
	d.conn, err = d.nats.Connect(opts)
	return err
}

func (d *Daemon) natsNamespace(user string) (ns string, known bool) {
	if svc := d.service.Load(); svc != nil {
		return svc.DefaultNamespace(user, false)
	}
	return "", false
}

// externalOptions returns the node's credentials for an external NATS server.
func (d *Daemon) externalOptions() ([]nats.Option, error) {
	opts, err := d.cfg.NATSLogin.Options()
	if err == nil && d.cfg.HasTLS() { // in case the server requires a client certificate
		opts = append(opts, func(o *nats.Options) error {
			o.Secure = true
			o.TLSCertCB = d.certificate
			return nil
		})
	}
	return opts, err
}

// certificate returns the node's last valid certificate. The files may be unusable at the moment.
func (d *Daemon) certificate() (tls.Certificate, error) {
	return *d.creds.Load().State().Certificate, nil
}
