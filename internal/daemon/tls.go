package daemon

import (
	"crypto/tls"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// startTLS loads the node's certificate, if configured, and starts watching its files.
func (d *Daemon) startTLS() error {
	if !d.cfg.HasTLS() {
		return nil
	}
	cfg := d.cfg.Credentials()
	cfg.Logger = d.log.Named("tls")
	cfg.ClientAuthorities = d.trust.clientAuthorities
	cfg.Changed = func(end time.Time) {
		d.metrics.CertificateEnds("node", end)
		d.updateTrust()
	}
	creds, err := credentials.Load(cfg)
	if err != nil {
		return config.TLSError(err)
	}
	d.creds.Store(creds)
	d.access.mu.Lock()
	defer d.access.mu.Unlock()
	clientCAs, err := d.cfg.LoadClientCAs(creds)
	if err != nil {
		return err
	}
	d.setClientCAs(clientCAs)
	if d.cfg.Insecure {
		d.log.Warn("accepting plaintext connections; remove --insecure once all members and clients use TLS")
	}
	d.stopCertWatch = inBackground(creds.Watch)
	return nil
}

// serverTLS returns a TLS configuration for clients that requests no client certificate.
func serverTLS(creds *credentials.Credentials) *tls.Config {
	cfg := creds.Clients(false)
	cfg.ClientAuth = tls.NoClientCert
	cfg.VerifyConnection = nil
	return cfg
}

// tlsReloadFailed reports whether the last reload of a certificate, key or CA file has failed.
func (d *Daemon) tlsReloadFailed() bool {
	creds := d.creds.Load()
	return d.access.clientCAs.failed() || d.external.caErr.Load() != nil ||
		creds != nil && creds.State().ReloadError != nil
}

// tlsStatus describes the certificates in use, or returns nil if the node uses none.
func (d *Daemon) tlsStatus() *coorddv1.TLSStatus {
	creds := d.creds.Load()
	external := d.external.expiring.Load()
	if creds == nil && external == nil && d.cfg.NATSLogin.CAFile == "" {
		return nil
	}
	st := &coorddv1.TLSStatus{}
	if external != nil {
		st.ExternalEnd = timestamppb.New(external.NotAfter)
	}
	if creds != nil {
		state := creds.State()
		st.Fingerprint = certchain.Fingerprint(state.Certificate.Leaf)
		st.IssuingCas = certchain.AuthorityIDs(state.Chains...)
		st.TrustedCas = certchain.AuthorityIDs(state.Authorities)
		if first := certchain.FirstToExpire(state.Chains); first.IsCA {
			st.ExpiringCa = first.Subject.String()
		}
	}
	return st
}

// routeTLS returns the TLS configuration of NATS routes. As on peer connections, only members of
// the Raft configuration are accepted.
func (d *Daemon) routeTLS() *tls.Config {
	cfg := d.creds.Load().Peers()
	verify := cfg.VerifyConnection
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if err := verify(s); err != nil {
			return err
		}
		if name := credentials.PeerOf(s); !d.isListed(name) {
			return fmt.Errorf("member %q is not in the cluster configuration", name)
		}
		return nil
	}
	return cfg
}

// isListed reports whether name is a member of the configuration. While no configuration is known,
// as on a joining node, it accepts every name, so that any certificate of the cluster suffices.
func (d *Daemon) isListed(name string) bool {
	n := d.membershipNode.Load()
	if n == nil {
		return true
	}
	st := n.Status()
	members := peers.EffectiveConfig(&st).Members
	return len(members) == 0 || slices.ContainsFunc(members, func(m raft.Member) bool { return m.Name == name })
}
