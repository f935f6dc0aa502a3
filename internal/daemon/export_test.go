package daemon

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/sdnotify"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/pkg/metrics"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// Tests that run a node are external, because nodetest imports this package.

func (d *Daemon) NATS() *natsserver.Server              { return d.nats }
func (d *Daemon) Conn() *nats.Conn                      { return d.conn }
func (d *Daemon) Transport() peerTransport              { return d.peers }
func (d *Daemon) Metrics() *metrics.Metrics             { return d.metrics }
func (d *Daemon) Credentials() *credentials.Credentials { return d.creds.Load() }
func (d *Daemon) PhiThreshold() float64                 { return math.Float64frombits(d.phi.Load()) }
func (d *Daemon) HTTPURL() string                       { return d.httpURL() }
func (d *Daemon) HTTPConns() int                        { return d.httpConns.len() }
func (d *Daemon) StopHTTP(ctx context.Context) error    { return d.stopHTTP(ctx) }
func (d *Daemon) SetNotifier(m sdnotify.Manager)        { d.manager.notifier = m }
func (d *Daemon) Notify(line string)                    { d.notify(line) }

func (d *Daemon) FeedWatchdog(ctx context.Context, alive func(context.Context) error) {
	d.feedWatchdog(ctx, alive)
}

// StartHTTP starts only the HTTP server, as it runs while a node loads its state.
func (d *Daemon) StartHTTP() (err error) {
	if d.httpListener, err = listenOn("http-listen", d.cfg.HTTPListen); err == nil {
		d.startHTTP()
	}
	return err
}

// CheckStarted runs the readiness checks that keep passing once they have passed.
func (d *Daemon) CheckStarted(ctx context.Context) error {
	return errors.Join(d.checkMember(ctx), d.checkApplied(ctx), d.checkRead(ctx))
}

// ServeOn serves the node's HTTP handler on a second listener. The node must be ready and use TLS.
func (d *Daemon) ServeOn(l net.Listener) error {
	return d.httpServer.Serve(d.withOptionalTLS(l))
}

// CheckExternalCA validates --nats-ca once.
func (d *Daemon) CheckExternalCA() { d.checkExternalCA() }

// TryLogins tests the anonymous access to external NATS once.
func (d *Daemon) TryLogins(ctx context.Context) { d.tryLogins(ctx) }

// PollAccess checks the users file and the token files once.
func (d *Daemon) PollAccess() { _ = d.reloadAccess(false) }

// SetAuditOutput redirects the audit log. The daemon must not have started.
func (d *Daemon) SetAuditOutput(out io.Writer) { d.setAuditOutput(out) }

// RecordedDefault returns a user's default namespace in this node's state, or "".
func (d *Daemon) RecordedDefault(user string) string {
	found := make(chan string, 1)
	if d.service.Load() == nil || !d.node.Inspect(func(uint64) { found <- d.sm.Machine().Live().UserDefaults().Of(user).HTTP }) {
		return ""
	}
	return <-found
}

// LoginWarnings returns the login warnings of the status.
func (d *Daemon) LoginWarnings() string {
	return strings.Join(d.service.Load().Status().GetLoginWarnings(), "; ")
}

// DialAs connects to one external server for a caller.
func (d *Daemon) DialAs(ctx context.Context, url string, caller gateway.Login) (*nats.Conn, error) {
	return d.dialAs(ctx, url, caller, nats.Timeout(time.Minute))
}
