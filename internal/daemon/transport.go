package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp"
)

// maxPeerFrameBytes is four times the size limit of a Raft message.
const maxPeerFrameBytes = 4 * raft.DefaultMaxMessageBytes

// peerTransport is the transport interface that the daemon uses.
type peerTransport interface {
	transport.Transport
	transport.Statistics
}

// timedPeers applies --graceful-stop-timeout to a transport.
type timedPeers struct {
	transport.Transport
	stopTimeout time.Duration
}

// Close lets the transport send its queued messages for stopTimeout. The setting replaces the Raft
// node's own timeout, which may be shorter.
func (t timedPeers) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.stopTimeout)
	defer cancel()
	return t.Transport.Close(ctx)
}

// Stats implements transport.Statistics, which is optional for the transport of an embedded node.
func (t timedPeers) Stats() map[raft.MemberID]transport.PeerStats {
	if s, ok := t.Transport.(transport.Statistics); ok {
		return s.Stats()
	}
	return nil
}

func (d *Daemon) usePeers(t transport.Transport) { d.peers = timedPeers{t, d.cfg.GracefulStopTimeout} }

// openPeers opens the configured transport, unless an embedding program has supplied its own.
func (d *Daemon) openPeers() error {
	if d.peers != nil {
		return nil
	}
	listener, err := listenOn("peer-listen", d.cfg.PeerListen)
	if err != nil {
		return err
	}
	if len(d.cfg.Peers) == 0 && d.cfg.PeerAdvertise == d.cfg.PeerListen {
		// Contains the actual port if port 0 was configured.
		d.cfg.PeerAdvertise = listener.Addr().String()
	}
	peers, err := d.newPeers(tcp.Config{
		Listener:       listener,
		Advertise:      d.cfg.PeerAdvertise,
		ConnectTimeout: d.cfg.ConnectTimeout,
		RequestTimeout: d.cfg.RequestTimeout,
		IdleTimeout:    10 * d.cfg.ElectionTimeoutMin,
		Linger:         d.cfg.TCPLinger,
		BlockSize:      d.cfg.TCPBlockSize,
		Backlog:        d.cfg.PeerBacklog,
		IPTTL:          d.cfg.PeerIPTTL,
		JournalBytes:   int(d.cfg.JournalMemory),
		JournalExpiry:  d.cfg.JournalExpiry,
		MaxFrameBytes:  maxPeerFrameBytes,
		Credentials:    d.creds.Load(),
		Plaintext:      d.cfg.Insecure,
		Observer:       d.metrics.Transport(),
		Logger:         d.log.Named("peers"),
	})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	d.usePeers(peers)
	return nil
}

// newPeers creates the configured transport. All transports share the TCP connection settings.
func (d *Daemon) newPeers(connections tcp.Config) (peerTransport, error) {
	d.registerPeerMetrics(config.StaticMembers(&d.cfg, d.cfg.PeerAdvertise))
	if d.cfg.PeerTransport == peerhttp.Name {
		return peerhttp.New(peerhttp.Config{TCP: connections, Version: peerhttp.Version(d.cfg.HTTPVersion),
			KeepAlive: d.cfg.HTTPKeepAlive, ConnectionPerRequest: d.cfg.HTTPConnectionPerRequest})
	}
	if d.cfg.PeerTransport != udp.Name {
		return tcp.New(connections)
	}
	connections.Listen = d.cfg.PeerListen // lets the transport detect an explicitly set port
	cfg := udp.Config{
		TCP:          connections,
		DatagramSize: d.cfg.UDPDatagramSize,
		Fragment:     !d.cfg.UDPDontFragment,
		BacklogBytes: d.cfg.UDPClientBacklog << 20,
	}
	if d.cfg.UDPLocal != config.DefaultUDPLocal {
		cfg.Local = d.cfg.UDPLocal
	}
	return udp.New(cfg)
}

// registerPeerMetrics exports the series for all other members, even before any traffic. The UDP
// transport sends large messages over TCP, so it exports both UDP and TCP series.
func (d *Daemon) registerPeerMetrics(all []raft.Member) {
	if d.cfg.PeerTransport == customTransport {
		return // the transport does not report to these metrics
	}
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
