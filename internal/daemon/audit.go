package daemon

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/service"
)

// auditFlushTimeout is how long a stopping node waits for a blocked log reader.
const auditFlushTimeout = time.Second

// QueuedWriter is a log output that drops lines when its reader is slow. The audit log has its own
// queue, and writes to the result of Unqueued.
type QueuedWriter interface {
	Unqueued() io.Writer
}

// setAuditOutput gives the audit log a separate logger, which shares neither the level nor the mutex
// of the node's logger.
func (d *Daemon) setAuditOutput(out io.Writer) {
	if queued, ok := out.(QueuedWriter); ok {
		out = queued.Unqueued()
	}
	logger := audit.NewLogger(out, d.cfg.LogFormat == "json", d.metrics.AuditDropped)
	d.audit = audit.New(logger.With("node", d.cfg.Name), d.metrics.AuditDropped)
	d.audit.SetDisabled(d.log.GetLevel() == hclog.Off)
}

// setLogLevel applies a reloaded level. The level "off" also disables the audit log.
func (d *Daemon) setLogLevel(level hclog.Level) {
	if level == hclog.Off {
		d.audit.Record(audit.Admin, "audit log disabled", nil)
	}
	d.audit.SetDisabled(level == hclog.Off)
	d.log.SetLevel(level)
}

// userSubjects returns how far the leader can trust the user name in a subject.
func (d *Daemon) userSubjects() service.UserSubjects {
	if d.nats != nil {
		switch access := d.nats.Access(); {
		case access == nil:
			return service.UserSubjectsUnverified
		case access.Operator == nil: // the node generates the permissions
			return service.UserSubjectsVerified
		}
	}
	if d.cfg.NATSVerifiedUsers {
		return service.UserSubjectsVerified
	}
	return service.UserSubjectsRejected
}

// setAccess replaces the users of the embedded server, and records the difference.
func (d *Daemon) setAccess(after *natsserver.Access) error {
	before := d.nats.Access()
	if err := d.nats.SetAccess(after); err != nil {
		return err
	}
	d.logWarnings(after.Warnings)
	audit.RecordChanges(d.audit, "users reloaded", usersByName(before), usersByName(after))
	audit.RecordChanges(d.audit, "accounts reloaded", before.Accounts, after.Accounts)
	if svc := d.service.Load(); svc != nil {
		svc.UsersReloaded()
	}
	return nil
}

func usersByName(a *natsserver.Access) map[string]natsserver.User {
	users := make(map[string]natsserver.User)
	for _, u := range a.Users {
		users[cmp.Or(u.Name, u.NKey)] = u
	}
	return users
}

// auditClientCAs records a change of --client-tls-ca. before is nil at startup.
func (d *Daemon) auditClientCAs(before, after []*x509.Certificate) {
	if before != nil {
		audit.RecordChanges(d.audit, "client CAs reloaded", certificateHashes(before), certificateHashes(after))
	}
}

func certificateHashes(certificates []*x509.Certificate) map[string]bool {
	hashes := make(map[string]bool)
	for _, c := range certificates {
		hashes[fmt.Sprintf("%x", sha256.Sum256(c.Raw))] = true
	}
	return hashes
}
