package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const trialTimeout = 5 * time.Second

// loginTrial is the result of connecting to external NATS without credentials.
type loginTrial struct {
	anonymous bool // a server accepted the connection, even if it announces that it requires a login
	warnings  []string
}

// watchLogins starts the trials once a leader serves. NATS logs each denial, so a node averages one
// trial per minute.
func (d *Daemon) watchLogins(ctx context.Context) {
	every(ctx, 20*time.Millisecond, func() bool { return !d.leaderServes(ctx) && time.Since(d.started) < time.Minute })
	servers := strings.Count(d.cfg.NATSExternal, ",") + 1
	every(ctx, time.Duration(servers)*time.Minute, func() bool { d.tryLogins(ctx); return true })
}

func (d *Daemon) leaderServes(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	return d.svc.Serving() || d.checkRead(ctx) == nil && d.svc.CheckLeader(ctx) == nil
}

// tryLogins connects to each server as an anonymous HTTP caller, because the servers may differ.
func (d *Daemon) tryLogins(ctx context.Context) {
	var trial loginTrial
	for url := range strings.SplitSeq(natsconn.WithoutUsers(d.cfg.NATSExternal), ",") {
		nc, err := d.dialAs(ctx, url, gateway.Login{}, nats.Name("coordd "+d.cfg.Name+" anonymous access check"),
			nats.NoReconnect(), nats.Timeout(trialTimeout), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err == nil {
			trial.anonymous = true
			err = d.checkRestricted(ctx, nc)
			nc.Close()
		} else if errors.Is(err, nats.ErrAuthorization) {
			err = d.checkUnmapped(ctx, url)
		} else {
			err = fmt.Errorf("an HTTP caller cannot connect, so anonymous access is unknown: %w", err)
		}
		if err != nil && !errors.Is(err, nats.ErrAuthorization) {
			trial.warnings = append(trial.warnings, url+": "+err.Error())
		}
	}
	if ctx.Err() == nil && !slices.Equal(d.trial.Swap(&trial).warnings, trial.warnings) {
		d.logWarnings(trial.warnings)
	}
}

// checkUnmapped returns an error unless a server with `verify` heeds the user's name in a login.
func (d *Daemon) checkUnmapped(ctx context.Context, url string) error {
	if !d.external.verifies.Load() || d.conn.Opts.UserInfo == nil {
		return nil
	}
	_, password := d.conn.Opts.UserInfo()
	nc, err := d.dialAs(ctx, url, gateway.Login{User: "coordd-no-such-user", Password: password}, nats.Timeout(trialTimeout))
	nc.Close()
	return cmp.Or(err, errCertificateLogsIn)
}

// checkRestricted returns an error unless NATS keeps a sample of privileged requests from the leader.
func (d *Daemon) checkRestricted(ctx context.Context, nc *nats.Conn) error {
	defer context.AfterFunc(ctx, nc.Close)()
	served := d.leaderServes(ctx)
	sample := []string{verb.SnapshotSave.Subject("", ""), verb.MemberRemove.Subject("", ""),
		verb.LockForceRelease.Subject("default", "any"), verb.LockAcquire.Subject("any-namespace", "any")}
	if d.cfg.NATSVerifiedUsers {
		sample = append(sample, verb.UserSubject("anyone", sample[0]))
	}
	for _, subject := range sample {
		subject = subjects.Begin(d.cfg.SubjectPrefix) + subject
		inbox := nc.NewInbox()
		sub, err := nc.SubscribeSync(inbox)
		err = cmp.Or(err, nc.PublishRequest(subject, inbox, []byte(verb.AccessProbe)), nc.FlushTimeout(trialTimeout))
		if natsconn.DeniesPublish(nc.LastError(), subject) {
			continue
		} else if err == nil {
			_, err = sub.NextMsg(trialTimeout)
		}
		switch {
		case err == nil:
			return fmt.Errorf("anonymous callers can use %s", subject)
		case !errors.Is(err, nats.ErrNoResponders) || !served || !d.leaderServes(ctx): // otherwise, another account
			return fmt.Errorf("anonymous access to %s is unknown: %w", subject, err)
		}
	}
	return nil
}
