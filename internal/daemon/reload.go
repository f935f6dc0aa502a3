package daemon

import (
	"cmp"
	"errors"
	"math"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/natsserver"
)

// Tune is like Reload for settings that the caller has already read.
func (d *Daemon) Tune(t config.Tunables) error {
	return d.Reload(func() (config.Tunables, error) { return t, nil })
}

// reload applies the files first, so that no setting can delay or prevent a revocation.
func (d *Daemon) reload(read func() (config.Tunables, error)) error {
	filesErr := d.reloadAccess(true)
	if creds := d.creds.Load(); creds != nil {
		filesErr = errors.Join(filesErr, config.TLSError(creds.Reload()))
	}
	t, err := read()
	if err == nil {
		err = t.Validate()
	}
	if err == nil && d.service.Load() != nil { // a starting node has yet to open its directory and ports
		err = d.checkRestart()
	}
	// Both often have the same cause, and the watchers of the files log their own errors.
	if err := cmp.Or(err, filesErr); err != nil {
		return err
	}
	if t.Metadata != nil && d.service.Load() != nil { // the Raft node has started
		d.node.SetMetadata(t.Metadata)
	}
	d.setLogLevel(hclog.LevelFromString(t.LogLevel))
	d.phi.Store(math.Float64bits(t.PhiThreshold))
	d.log.Info("reloaded settings", "log_level", t.LogLevel, "phi_threshold", t.PhiThreshold)
	return nil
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
