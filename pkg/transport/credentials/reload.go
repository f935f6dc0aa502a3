package credentials

import (
	"context"
	"time"
)

const (
	// pollInterval is how often Watch checks the files.
	pollInterval = 10 * time.Second
	// expiryWarning is how long before certificate expiry the daily warnings start. For a
	// short-lived certificate, warnings start when a fifth of its lifetime remains.
	expiryWarning = 14 * 24 * time.Hour
)

// Reload rereads the files and switches to them if they are valid. Otherwise Reload returns the
// error, and the current credentials stay in use.
func (c *Credentials) Reload() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.reloadLocked()
	if err != nil {
		c.reloadErr.Store(&err)
	}
	return err
}

// reloadLocked switches to the files if they have changed, and updates lastFault.
func (c *Credentials) reloadLocked() error {
	found, err := readFiles(&c.cfg)
	if err != nil {
		c.lastFault = err.Error()
		return err
	}
	old := c.current.Load()
	changed := old == nil || old.digest != found.digest()
	if changed {
		next, err := check(&c.cfg, found, time.Now())
		if err != nil {
			// The error cannot identify the fault, because its text may include the current time.
			c.lastFault = found.digest()
			return err
		}
		c.current.Store(next)
		c.cfg.Changed(c.NotAfter())
	}
	recovered := c.reloadErr.Swap(nil) != nil
	c.lastFault = ""
	c.lastLogged = ""
	if old != nil && (changed || recovered) {
		c.cfg.Logger.Info("reloaded certificates", "certificate", c.cfg.Cert, "valid_until", c.NotAfter())
	}
	return nil
}

// Watch polls the files and reloads them when they change, until ctx is canceled.
func (c *Credentials) Watch(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		c.poll(time.Now())
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// poll checks the files once. Files are replaced one at a time and can be briefly inconsistent, so
// poll reports an error only if the previous reload failed too. Each fault is logged once.
func (c *Credentials) poll(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	failedBefore := c.lastFault != ""
	err := c.reloadLocked()
	if err != nil && failedBefore {
		c.reloadErr.Store(&err)
		if c.lastFault != c.lastLogged {
			c.lastLogged = c.lastFault
			c.cfg.Logger.Error("failed to reload certificates; keeping the previous ones", "error", err)
		}
	}
	c.warnAboutExpiryLocked(now)
}

// warnAboutExpiryLocked logs once a day while the chain is about to expire, and when it expires.
func (c *Credentials) warnAboutExpiryLocked(now time.Time) {
	cert := c.current.Load().expiring
	end := cert.NotAfter
	if end.Sub(now) >= min(expiryWarning, end.Sub(cert.NotBefore)/5) {
		return
	}
	expiredAt := ""
	if now.After(end) {
		expiredAt = end.String()
	}
	if !c.expiryLog.Allow(now, expiredAt) {
		return
	}
	log := c.cfg.Logger.With("certificate", c.cfg.Cert, "subject", cert.Subject.String(), "valid_until", end)
	switch {
	case now.After(end):
		log.Error("certificate chain has expired; new connections fail until the files are replaced")
	case cert.IsCA:
		log.Warn("CA of the member certificate expires soon; renew or rotate the CA (no restart needed)")
	default:
		log.Warn("member certificate expires soon; issue a new one and replace the files (no restart needed)")
	}
}
