package daemon

import (
	"context"
	"net/http"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/transport"
)

// customTransport is the name that a node reports for the transport of an embedding program.
const customTransport = "custom"

// Embed creates a daemon that runs inside another program. cfg must have passed
// [config.Config.Complete]. If peers is not nil, it replaces the configured transport, and the
// daemon closes it.
func Embed(cfg config.Config, log hclog.Logger, peers transport.Transport) *Daemon {
	d := newDaemon(cfg, log)
	if peers != nil {
		d.cfg.PeerTransport = customTransport
		d.usePeers(peers)
	}
	return d
}

// Collector returns the node's metrics, without those of the process.
func (d *Daemon) Collector() prometheus.Collector { return d.metrics.Collector() }

// Handler returns the node's HTTP handler, without the host name and TLS checks, which depend on
// the listener. The node must have started.
func (d *Daemon) Handler() http.Handler { return *d.plainPages.Load() }

// CheckReady returns the first failed check of /readyz. The node must have started.
func (d *Daemon) CheckReady(ctx context.Context) error { return d.firstFailedCheck(ctx) }

// ClientOptions returns the URL and the options that connect a client to NATS with the node's own
// permissions. The node must have started.
func (d *Daemon) ClientOptions() (url string, opts []nats.Option, err error) {
	if d.nats != nil {
		// The connection stays in the process. A tls:// URL would make the client verify the listener's
		// certificate against the system's CAs.
		_, address, _ := strings.Cut(d.nats.ClientURL(), "://")
		return "nats://" + address, d.nats.ClientOptions(), nil
	}
	opts, err = d.externalOptions()
	return d.cfg.NATSExternal, opts, err
}

// WaitReleased waits for the components that Stop has abandoned, such as a log on a stalled disk.
func (d *Daemon) WaitReleased() {
	if d.nats != nil {
		d.nats.Wait()
	}
	if d.node != nil {
		<-d.node.Done()
	}
}
