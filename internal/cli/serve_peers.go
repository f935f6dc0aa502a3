package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/daemon"
)

// addPeerTransportFlags declares what the members' messages travel by.
func addPeerTransportFlags(cmd *cobra.Command, cfg *daemon.Config) {
	f := cmd.Flags()
	f.StringVar(&cfg.PeerTransport, "peer-transport", "tcp", "tcp, udp (datagrams within a rack) or http; equal on all members")
	f.IntVar(&cfg.UDPDatagramSize, "udp-datagram-size", 1200, "bytes of a datagram that get through for sure; larger ones are tried")
	f.BoolVar(&cfg.UDPDontFragment, "udp-dont-fragment", true, "forbid routers to cut datagrams")
	f.IntVar(&cfg.UDPClientBacklog, "udp-client-backlog", 0, "MiB of one peer's appends that may wait for this node (default the number of processors)")
	f.StringVar(&cfg.UDPLocal, "udp-local", "0.0.0.0:0", "where datagrams are sent from and received at; port 0: that of --peer-listen, on its host if none is given")
	f.StringVar(&cfg.HTTPVersion, "http-version", "auto", "in which this member calls others over http: 1, 2, or auto, which is 2 with TLS and 1 without")
	f.DurationVar(&cfg.HTTPKeepAlive, "http-keepalive", 2*time.Minute, "how long an idle connection for requests to a member stays open, over http")
	f.BoolVar(&cfg.HTTPConnectionPerRequest, "http-connection-per-request", false, "close the connection for requests to a member at each answer, over http")
	completeValues(cmd, "http-version", "auto", "1", "2")
	completeValues(cmd, "peer-transport", daemon.PeerTransports...)
}
