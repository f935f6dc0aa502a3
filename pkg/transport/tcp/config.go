package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// transportLabel is the name of this transport in metrics.
const transportLabel = "tcp"

// Config configures a Transport. Only Listen or Listener is required; zero values select the
// defaults.
type Config struct {
	// Listen is the host:port to listen on. Port 0 selects a free port.
	Listen string
	// Listener, if set, is used instead of Listen. The transport closes the listener.
	Listener net.Listener
	// Advertise is the host:port that peers use to reach this node. The default is the listener's
	// address.
	Advertise string

	// ConnectTimeout limits a connection attempt to one address, excluding name resolution. The
	// default is 75 ms.
	ConnectTimeout time.Duration
	// RequestTimeout is how long a write can stall before the connection is closed. The value must
	// be at least ConnectTimeout. The default is the greater of 75 ms and ConnectTimeout.
	RequestTimeout time.Duration
	// HandshakeTimeout is how long a connecting peer may take to complete the handshake. The
	// default is 5 s.
	HandshakeTimeout time.Duration
	// IdleTimeout is how long a connection stays open without receiving data. The default is 1.5 s,
	// ten times the default minimum election timeout.
	IdleTimeout time.Duration
	// PingInterval is the interval between pings. The default is one sixth of IdleTimeout.
	PingInterval time.Duration
	// BackoffMin and BackoffMax are the limits of the redial backoff. The defaults are 10 ms and
	// 500 ms.
	BackoffMin, BackoffMax time.Duration

	// Linger controls how closing a socket treats unsent data (SO_LINGER). Zero uses the system
	// default, a positive value waits that long (rounded up to whole seconds), and a negative value
	// discards the data.
	Linger time.Duration
	// BlockSize is the maximum number of bytes per write call. The default is 65,535.
	BlockSize int
	// Backlog is the number of peers that can handshake concurrently. Each peer is budgeted four
	// connections. One remote address may use half of the total, and at least four. The default is 16.
	Backlog int
	// IPTTL is the IP time to live (IPv6 hop limit). Zero uses the system default.
	IPTTL int

	// MaxFrameBytes is the maximum size of a sent or received message. Receiving a message can take
	// twice this much memory. The default is 16 MiB.
	MaxFrameBytes int
	// ControlQueue is the maximum number of queued control messages per peer. The default is 4,096.
	ControlQueue int
	// BulkQueueBytes is the maximum total size of queued appends per peer. The default is 8 MiB.
	BulkQueueBytes int

	// JournalBytes and JournalExpiry limit the deduplication cache (transport.Journal). The
	// defaults are 10 MiB and 10 s.
	JournalBytes  int
	JournalExpiry time.Duration
	// ResendInterval is how long a request on a healthy connection waits for a response before it
	// is resent. The interval doubles with each retry. If the connection breaks, requests are
	// resent immediately. The default is 40 times RequestTimeout.
	ResendInterval time.Duration
	// MessagesIdle is the idle timeout of the connection for requests and notifications. The
	// default is 30 s.
	MessagesIdle time.Duration
	// ConnectionPerRequest closes the request connection as soon as it has no pending requests.
	ConnectionPerRequest bool

	// Dial, if set, replaces dialing and name resolution. Its context expires after ConnectTimeout.
	// A panic in Dial counts as a failed connection.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Beside, if set, negotiates a side channel with each peer in addition to the TCP connections.
	Beside Beside
	// Carrier, if set, tunnels the frames through another protocol. Writes then depend on other
	// goroutines as well as the kernel, so RequestTimeout is raised to at least one third of
	// IdleTimeout.
	Carrier Carrier

	// Credentials, if set, enables mutual TLS 1.3 on all connections, including those from Dial and
	// Listener. Each side must prove the member identity that it claims.
	Credentials *credentials.Credentials
	// Plaintext, together with Credentials, also accepts plaintext connections and falls back to
	// plaintext for peers without TLS. Use Plaintext only during a rolling migration to TLS: while
	// it is set, connecting peers need not authenticate. Once a peer has been reached over TLS, the
	// transport does not dial it in plaintext again, as long as the transport runs and the peer
	// stays in the list.
	Plaintext bool

	Observer transport.Observer // optional
	Logger   hclog.Logger       // optional
}

// controlFrameBytes is the frame size limit for messages without entries. Such messages encode to
// less than 200 bytes.
const controlFrameBytes = 4 << 10

// frameLimit returns the maximum frame payload for a connection of the given class.
func (c *Config) frameLimit(class transport.Class) int {
	switch class {
	case transport.Control:
		return min(c.MaxFrameBytes, controlFrameBytes)
	case transport.Messages:
		return wire.BodyLimit
	}
	return c.MaxFrameBytes
}

// withDefaults validates the configuration and returns it with the defaults applied.
func (c Config) withDefaults() (Config, error) {
	if c.Listener == nil {
		if _, _, err := net.SplitHostPort(c.Listen); err != nil {
			return c, fmt.Errorf("tcp: invalid listen address %q in Config.Listen: %w", c.Listen, err)
		}
	}
	if c.Advertise != "" {
		if _, _, err := net.SplitHostPort(c.Advertise); err != nil {
			return c, fmt.Errorf("tcp: invalid advertised address %q in Config.Advertise: %w", c.Advertise, err)
		}
	}
	if err := errors.Join(c.boundDurations(), c.boundSizes()); err != nil {
		return c, err
	}
	orDefault(&c.ConnectTimeout, 75*time.Millisecond)
	orDefault(&c.RequestTimeout, max(75*time.Millisecond, c.ConnectTimeout))
	orDefault(&c.HandshakeTimeout, 5*time.Second)
	orDefault(&c.IdleTimeout, 1500*time.Millisecond)
	orDefault(&c.PingInterval, max(c.IdleTimeout/6, time.Millisecond))
	orDefault(&c.BackoffMin, 10*time.Millisecond)
	orDefault(&c.BackoffMax, max(500*time.Millisecond, c.BackoffMin))
	orDefault(&c.BlockSize, 65535)
	orDefault(&c.Backlog, 16)
	orDefault(&c.MaxFrameBytes, 16<<20)
	orDefault(&c.ControlQueue, 4096)
	orDefault(&c.BulkQueueBytes, 8<<20)
	orDefault(&c.ResendInterval, min(40*c.RequestTimeout, maxDuration))
	orDefault(&c.MessagesIdle, 30*time.Second)
	switch {
	case c.ConnectTimeout > c.RequestTimeout:
		return c, fmt.Errorf("tcp: invalid connect timeout: ConnectTimeout %s must not exceed RequestTimeout %s",
			c.ConnectTimeout, c.RequestTimeout)
	case c.PingInterval >= c.IdleTimeout:
		return c, fmt.Errorf("tcp: invalid ping interval: PingInterval %s must be shorter than IdleTimeout %s",
			c.PingInterval, c.IdleTimeout)
	case c.BackoffMin > c.BackoffMax:
		return c, fmt.Errorf("tcp: invalid backoff: BackoffMin %s must not exceed BackoffMax %s",
			c.BackoffMin, c.BackoffMax)
	case c.IPTTL > 255:
		return c, fmt.Errorf("tcp: IPTTL %d must not exceed 255", c.IPTTL)
	case c.MaxFrameBytes < appendHeaderBytes:
		return c, fmt.Errorf("tcp: MaxFrameBytes %d must be at least %d", c.MaxFrameBytes, appendHeaderBytes)
	}
	if c.Carrier != nil {
		c.RequestTimeout = max(c.RequestTimeout, c.IdleTimeout/3)
	}
	if c.ConnectionPerRequest { // notifications and canceled requests rely on the idle timeout
		c.MessagesIdle = c.PingInterval
	}
	if c.Observer == nil {
		c.Observer = transport.NopObserver{}
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.Observer = exchange.ProtectObserver(c.Observer, c.Logger)
	return c, nil
}

// orDefault sets *v to fallback if *v is zero.
func orDefault[T comparable](v *T, fallback T) {
	var zero T
	if *v == zero {
		*v = fallback
	}
}

// appendHeaderBytes bounds the encoded size of an append without its entries.
const appendHeaderBytes = 128

// MaxAppendBytes returns the largest total raft.Entry.Size that fits in one message. A node keeps
// its entries and appends within this limit.
func (t *Transport) MaxAppendBytes() int { return max(t.cfg.MaxFrameBytes-appendHeaderBytes, 0) }
