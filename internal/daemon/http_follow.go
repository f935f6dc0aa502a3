package daemon

import (
	"context"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// followNode is an option that keeps an HTTP caller's connection on the node's external server,
// because the node's probes test only that server. The other servers remain as fallbacks.
func (d *Daemon) followNode(o *nats.Options) error {
	nodeURL := func() string { return natsconn.WithoutUsers(d.svc.Conn().ConnectedUrl()) }
	o.Url = nodeURL()
	o.Servers = slices.DeleteFunc(o.Servers, func(url string) bool { return url == o.Url })
	var target atomic.Value // URL for the next attempt only
	o.ReconnectToServerCB = func(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
		url := target.Swap("")
		if i := slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.String() == url }); i >= 0 {
			return &servers[i], 0
		}
		return nil, 0
	}
	o.ConnectedCB = func(nc *nats.Conn) {
		tried := d.svc.Conn().ConnectedServerId() // one move per change, because a server may reject the caller
		go every(context.Background(), 250*time.Millisecond, func() bool {
			if id := d.svc.Conn().ConnectedServerId(); id == nc.ConnectedServerId() && nc.MaxPayload() >= d.svc.Conn().MaxPayload() {
				tried = ""
			} else if id != tried && id != "" && nc.IsConnected() && d.svc.NATSHealthy() {
				tried = id
				target.Store(nodeURL())
				_ = nc.ForceReconnect() // fails only on a closed connection
			} else if nc.IsReconnecting() {
				d.callerLost.Store(time.Now().UnixNano())
			}
			return !nc.IsClosed()
		})
	}
	return nil
}

// delayClientProbe makes a node without its external NATS appear frozen to the Python and JavaScript
// clients of any release, whose silent requests then move to a faster node. They tolerate at most 1 s.
// Unlike the checks of balancers and orchestrators, they send no User-Agent and keep the connection.
func (d *Daemon) delayClientProbe(r *http.Request) {
	// A lame-duck or full server can reject callers while the node is still connected.
	callerLost := time.Since(time.Unix(0, d.callerLost.Load())).Abs() < time.Second
	isClient := r.Method == http.MethodHead && r.URL.Path == "/livez" && r.UserAgent() == "" && !r.Close
	if isClient && d.nats == nil && (callerLost || d.svc.CutOff()) {
		time.Sleep(1500 * time.Millisecond)
	}
}
