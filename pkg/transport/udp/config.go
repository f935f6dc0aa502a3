package udp

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp/flow"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
)

// Name is the transport's name in handshakes and the metric label for datagram traffic.
const Name = "udp"

// Datagram sizes, in bytes of UDP payload.
const (
	// MinDatagramSize is supported by every IPv6 path. QUIC requires the same minimum (RFC 9000,
	// section 14).
	MinDatagramSize = 1200
	// MaxDatagramSize fits in a 9,000-byte jumbo frame.
	MaxDatagramSize = 8952
	// DefaultDatagramSize is the default for Config.DatagramSize.
	DefaultDatagramSize = MinDatagramSize
)

// probeSizes are the larger sizes that path MTU discovery tries: tunneled Ethernet, plain Ethernet,
// and two jumbo frame sizes.
var probeSizes = []int{1372, 1452, 4052, MaxDatagramSize}

// Config configures a Transport. Zero values select the defaults.
type Config struct {
	// TCP configures the connections that carry handshakes, requests, announcements and large
	// appends. The UDP transport uses the same observer and logger.
	TCP tcp.Config
	// Local is the host:port of the UDP socket. If Local is empty or its port is 0, the socket uses
	// the TCP listener's port, and also the listener's host unless Local specifies one. Peers send
	// datagrams to the address that they dial.
	Local string
	// DatagramSize is the base UDP payload size, in bytes, which every network path must support.
	// The transport probes for larger sizes. The default is 1,200.
	DatagramSize int
	// Fragment allows IP fragmentation and disables probing for sizes above DatagramSize.
	Fragment bool
	// BacklogBytes limits the total size of received appends queued for the handler, per peer. The
	// default is 2 MiB.
	BacklogBytes int
	// Socket, if set, is called to create the socket in place of a regular UDP socket.
	Socket func(local netip.AddrPort) (Socket, error)
}

// ErrDatagramSize means that Config.DatagramSize is out of range.
var ErrDatagramSize = fmt.Errorf("udp: datagram size must be between %d and %d", MinDatagramSize, MaxDatagramSize)

// withDefaults validates the configuration and returns it with the defaults applied.
func (c Config) withDefaults() (Config, error) {
	if c.DatagramSize == 0 {
		c.DatagramSize = DefaultDatagramSize
	}
	if c.DatagramSize < MinDatagramSize || c.DatagramSize > MaxDatagramSize {
		return c, fmt.Errorf("%w, got %d in Config.DatagramSize", ErrDatagramSize, c.DatagramSize)
	}
	if c.BacklogBytes < 0 {
		return c, fmt.Errorf("udp: invalid BacklogBytes %d: the backlog must not be negative", c.BacklogBytes)
	}
	if c.BacklogBytes == 0 {
		c.BacklogBytes = 2 << 20
	}
	if c.Local != "" {
		if _, err := netip.ParseAddrPort(c.Local); err != nil {
			return c, fmt.Errorf("udp: invalid local address %q in Config.Local: %w", c.Local, err)
		}
	}
	if c.TCP.IdleTimeout == 0 {
		c.TCP.IdleTimeout = 1500 * time.Millisecond
	}
	if c.TCP.RequestTimeout == 0 {
		c.TCP.RequestTimeout = max(75*time.Millisecond, c.TCP.ConnectTimeout)
	}
	return c, nil
}

// packetSizes returns the candidate packet sizes, starting with the base size.
func (c *Config) packetSizes() []int {
	sizes := []int{c.DatagramSize - seal.Overhead}
	for _, size := range probeSizes {
		if size > c.DatagramSize && !c.Fragment {
			sizes = append(sizes, size-seal.Overhead)
		}
	}
	return sizes
}

// Assert at compile time that the smallest datagram can hold flow.MinPacket bytes.
var _ = [1]struct{}{}[min(0, MinDatagramSize-seal.Overhead-flow.MinPacket)]

// MaxAppendBytes returns the limit of [tcp.Transport.MaxAppendBytes], because TCP carries the large
// appends.
func (t *Transport) MaxAppendBytes() int { return t.tcp.MaxAppendBytes() }
