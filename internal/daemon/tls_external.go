package daemon

import (
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/base/certchain"
	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

const (
	// externalPollInterval is how often the node validates --nats-ca.
	externalPollInterval = 10 * time.Second
	// externalProbeInterval is how often the node reads the certificates of external NATS servers.
	externalProbeInterval = 10 * time.Minute
	// externalExpiryWarning is the longest time before expiry at which the daily warnings start.
	externalExpiryWarning = 14 * 24 * time.Hour
)

// externalTLS is the state of the certificates that the connection to external NATS depends on.
type externalTLS struct {
	caErr    atomic.Pointer[error]            // nil while --nats-ca is usable
	expiring atomic.Pointer[x509.Certificate] // first to expire; nil while unknown
	verifies atomic.Bool                      // a server has required a certificate of an HTTP caller
	accepted sync.Map                         // see vouchingDialer
	stop     func()                           // stops watchExternalTLS and watchLogins; may be nil
}

// watchExternalTLS updates d.external until ctx is canceled.
func (d *Daemon) watchExternalTLS(ctx context.Context) {
	var probed time.Time
	warnings := loglimit.Limiter{Window: 24 * time.Hour}
	servers := make(map[string]*x509.Certificate)
	every(ctx, externalPollInterval, func() bool {
		d.checkExternalCA()
		if time.Since(probed) < externalProbeInterval || !connectedWithTLS(d.svc.Conn(), &d.cfg) {
			return true
		}
		probed = time.Now()
		first := d.probeExternalServers(ctx, servers)
		if first == nil {
			return true
		}
		d.external.expiring.Store(first)
		d.metrics.CertificateEnds("external", first.NotAfter)
		notice := min(externalExpiryWarning, first.NotAfter.Sub(first.NotBefore)/5)
		if time.Until(first.NotAfter) < notice && warnings.Allow(time.Now()) {
			d.log.Warn("certificate chain of external NATS expires soon",
				"subject", first.Subject.String(), "valid_until", first.NotAfter)
		}
		return true
	})
}

// connectedWithTLS avoids nats.go's TLSConnectionState, which has a data race with a reconnect.
func connectedWithTLS(nc *nats.Conn, cfg *config.Config) bool {
	urls := strings.ToLower(cfg.NATSExternal)
	return nc.IsConnected() && (nc.TLSRequired() || cfg.HasTLS() || cfg.NATSLogin.CAFile != "" ||
		strings.Contains(urls, "tls://") || strings.Contains(urls, "wss://"))
}

// checkExternalCA validates --nats-ca, which the next connection attempt reads.
func (d *Daemon) checkExternalCA() {
	login := config.NATSLogin{CAFile: d.cfg.NATSLogin.CAFile}
	_, err := login.Options()
	if err == nil {
		d.external.caErr.Store(nil)
		return
	}
	previous := d.external.caErr.Swap(&err)
	if previous == nil || (*previous).Error() != err.Error() {
		d.log.Error("failed to reload the CA of external NATS; new connections will fail", "error", err)
	}
}

// probeExternalServers updates servers, which maps each URL to the certificate that limits the
// server's chain, and returns the first to expire, or nil. An unreachable server keeps its entry.
func (d *Daemon) probeExternalServers(ctx context.Context, servers map[string]*x509.Certificate) *x509.Certificate {
	for url := range strings.SplitSeq(d.cfg.NATSExternal, ",") {
		cert, err := d.probeExternal(ctx, url)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			d.log.Warn("failed to read the certificate of a NATS server", "url", natsconn.Redact(url), "error", err)
		default:
			servers[url] = cert
		}
	}
	if len(servers) == 0 {
		return nil
	}
	return slices.MinFunc(slices.Collect(maps.Values(servers)), func(a, b *x509.Certificate) int {
		return a.NotAfter.Compare(b.NotAfter)
	})
}

// probeExternal opens a new connection, because the node's own connection outlasts renewals.
func (d *Daemon) probeExternal(ctx context.Context, url string) (*x509.Certificate, error) {
	opts, err := d.externalOptions()
	if err != nil {
		return nil, err
	}
	opts = append(opts, nats.Name("coordd "+d.cfg.Name+" certificate check"), nats.NoReconnect(),
		nats.Timeout(externalPollInterval))
	nc, err := natsconn.Dial(ctx, url, opts)
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	state, err := nc.TLSConnectionState()
	if err != nil {
		return nil, err
	}
	if len(state.VerifiedChains) == 0 {
		return nil, errors.New("connection has no verified certificate chain")
	}
	return certchain.FirstToExpire(state.VerifiedChains), nil
}
