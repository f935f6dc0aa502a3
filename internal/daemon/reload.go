package daemon

import (
	"math"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/natsserver"
)

// Tune applies the settings atomically. If a setting is invalid, Tune changes nothing and returns
// an error that names it. It announces new metadata to the leader. It also reloads the users of the
// embedded NATS server; clients that are still authorized stay connected.
func (d *Daemon) Tune(t config.Tunables) error {
	err := d.tune(t)
	if err != nil {
		d.checkAccessFiles()
	}
	return err
}

func (d *Daemon) tune(t config.Tunables) error {
	if err := t.Validate(); err != nil {
		return err
	}
	d.access.mu.Lock()
	defer d.access.mu.Unlock()
	// Validate everything before changing anything.
	if err := d.checkCertificateFiles(); err != nil {
		return err
	}
	clientCAs, err := d.cfg.LoadClientCAs(d.creds.Load())
	if err == nil {
		err = d.cfg.CheckClientCAFile() // the member CAs may change too
	}
	if err != nil {
		d.trust.reloadErr.Store(new(err))
		return err
	}
	tokens, tokenWarnings, err := d.cfg.LoadTokens()
	if err != nil {
		return err
	}
	access, err := d.readAccess()
	if err != nil {
		return err
	}
	if access != nil {
		sum := usersFingerprint(access)
		if err := d.setAccess(access); err != nil {
			return config.Errorf("nats-users", "%w", err)
		}
		d.access.users.setApplied(sum)
		d.recheckHTTPCertificates()
		d.log.Info("reloaded NATS users", "file", d.cfg.NATSUsers, "users", countFileUsers(access))
	}
	d.setClientCAs(clientCAs)
	if creds := d.creds.Load(); creds != nil {
		if err := creds.Reload(); err != nil {
			return config.TLSError(err)
		}
	}
	if api := d.api.Load(); api != nil { // otherwise startup loads the tokens
		api.SetTokens(tokens)
		d.logWarnings(tokenWarnings)
		d.access.tokens.setApplied(tokensFingerprint(tokens))
	}
	if t.Metadata != nil && d.service.Load() != nil { // the Raft node has started
		d.node.SetMetadata(t.Metadata)
	}
	d.setLogLevel(hclog.LevelFromString(t.LogLevel))
	d.phi.Store(math.Float64bits(t.PhiThreshold))
	d.log.Info("reloaded settings", "log_level", t.LogLevel, "phi_threshold", t.PhiThreshold)
	return nil
}

// checkCertificateFiles reports unusable files, also in the metrics and the status.
func (d *Daemon) checkCertificateFiles() error {
	err := d.cfg.CheckTLS()
	if creds := d.creds.Load(); err != nil && creds != nil {
		_ = creds.Reload() // records the same error
	}
	return err
}

// readAccess reloads the users file. It returns nil if there is no running server to update.
func (d *Daemon) readAccess() (*natsserver.Access, error) {
	if d.cfg.NATSUsers == "" || d.service.Load() == nil { // startup loads the users
		return nil, nil
	}
	return d.cfg.LoadAccess()
}

// countFileUsers omits the internal users of console tokens.
func countFileUsers(a *natsserver.Access) (n int) {
	for _, u := range a.Users {
		if !u.InProcessOnly {
			n++
		}
	}
	return n
}
