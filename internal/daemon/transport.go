package daemon

import (
	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// peerTransport is what the daemon needs of its way to the other members.
type peerTransport interface {
	transport.Transport
	transport.Statistics
}

// newPeers makes the transport that the settings ask for. The connections are the same for each.
func (d *Daemon) newPeers(connections tcp.Config) (peerTransport, error) {
	d.registerPeerMetrics(config.StaticMembers(&d.cfg, d.cfg.PeerAdvertise))
	if d.cfg.PeerTransport == peerhttp.Name {
		return peerhttp.New(peerhttp.Config{TCP: connections, Version: peerhttp.Version(d.cfg.HTTPVersion),
			KeepAlive: d.cfg.HTTPKeepAlive, ConnectionPerRequest: d.cfg.HTTPConnectionPerRequest})
	}
	if d.cfg.PeerTransport != udp.Name {
		return tcp.New(connections)
	}
	connections.Listen = d.cfg.PeerListen // says whether the port was asked for
	cfg := udp.Config{TCP: connections, DatagramSize: d.cfg.UDPDatagramSize, Fragment: !d.cfg.UDPDontFragment, BacklogBytes: d.cfg.UDPClientBacklog << 20}
	if d.cfg.UDPLocal != config.DefaultUDPLocal {
		cfg.Local = d.cfg.UDPLocal
	}
	return udp.New(cfg)
}

// registerPeerMetrics has the other members in each scrape, from before the first byte to them. With UDP, connections carry what is
// large.
func (d *Daemon) registerPeerMetrics(all []raft.Member) {
	var others []string
	for _, m := range all {
		if m.Name != d.cfg.Name {
			others = append(others, m.Name)
		}
	}
	d.metrics.KnowPeers(d.cfg.PeerTransport, others)
	if d.cfg.PeerTransport == udp.Name {
		d.metrics.KnowPeers("tcp", others)
	}
}
