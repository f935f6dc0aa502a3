package http

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

const (
	// Name is the transport's name in handshakes and metrics.
	Name = "http"
	// DefaultPath is the default URL path of the peer endpoint.
	DefaultPath = "/coordd/peer"
	// DefaultKeepAlive is the default for Config.KeepAlive.
	DefaultKeepAlive = 2 * time.Minute

	// contentType is the media type of both bodies. Browsers cannot send it cross-origin without a
	// CORS preflight.
	contentType = "application/vnd.coordd.peer"
	// stoppedHeader distinguishes the 503 of a mounted transport that is not running from the 503 of
	// a proxy, which may hide a running member.
	stoppedHeader = "Coordd-Stopped"
)

// Version is the HTTP version for outgoing connections. Incoming connections may use either
// version.
type Version string

// Supported HTTP versions.
const (
	// Auto selects HTTP/2 if TLS negotiates it, and HTTP/1.1 otherwise.
	Auto Version = "auto"
	// Version1 selects HTTP/1.1.
	Version1 Version = "1"
	// Version2 selects HTTP/2, with prior knowledge if TLS is off (RFC 9113, section 3.3).
	Version2 Version = "2"
)

// Check returns an error if the version is not supported.
func (v Version) Check() error {
	switch v {
	case Auto, Version1, Version2:
		return nil
	case "3":
		return errors.New("HTTP/3 is not supported, because Go's standard library has no QUIC; " +
			"use auto, 1 or 2, or the udp transport on lossy networks (a Go program can add HTTP/3: " +
			"see examples/http3)")
	}
	return fmt.Errorf("invalid value %q: must be one of auto, 1, 2", string(v))
}

// Config configures a Transport.
type Config struct {
	// TCP holds the addresses, timeouts, limits and credentials. If Listen or Listener is set, the
	// transport listens on a dedicated port. If only Advertise is set, the application must mount
	// the transport as a handler in its server at that address.
	TCP tcp.Config
	// Path is the URL path of the peer endpoint, which must be the same on all members. The default
	// is DefaultPath.
	Path string
	// Version is the HTTP version for outgoing connections. The default is Auto.
	Version Version
	// VersionPolicy permits versions below or above Version. The default is VersionExact. Auto
	// permits every version under any policy.
	VersionPolicy VersionPolicy
	// KeepAlive is the idle timeout of the connection for Messenger requests, including snapshots.
	// The default is TCP.MessagesIdle if set, and otherwise DefaultKeepAlive. The heartbeat and
	// append connections are never idle.
	KeepAlive time.Duration
	// ConnectionPerRequest closes the request connection after each response. Overlapping requests
	// share a connection.
	ConnectionPerRequest bool
	// RoundTripper, if set, sends the outgoing requests, using https if TCP.Credentials is set and
	// http otherwise. The RoundTripper must support full-duplex streaming and is responsible for
	// dialing and TLS; configure it with TCP.Credentials.Peers(). RoundTripper cannot be combined
	// with TCP.Plaintext. The transport validates the responses against VersionPolicy.
	RoundTripper http.RoundTripper
}

// Transport implements transport.Transport and transport.Statistics over HTTP.
type Transport struct {
	*tcp.Transport
	mount *mount // nil if the transport has a dedicated port
}

var (
	_ transport.Transport  = (*Transport)(nil)
	_ transport.Statistics = (*Transport)(nil)
	_ http.Handler         = (*Transport)(nil)
)

// New validates the configuration and returns a transport, which is idle until Start.
func New(cfg Config) (*Transport, error) {
	if err := cfg.VersionPolicy.check(); err != nil {
		return nil, err
	}
	streams := cfg.TCP
	c := &carrier{
		path:         cmp.Or(cfg.Path, DefaultPath),
		version:      cmp.Or(cfg.Version, Auto),
		policy:       cfg.VersionPolicy,
		roundTripper: cfg.RoundTripper,
		secure:       streams.Credentials != nil,
	}
	mounted := streams.Listen == "" && streams.Listener == nil
	switch err := c.version.Check(); {
	case err != nil:
		return nil, fmt.Errorf("http: Config.Version: %w", err)
	case !strings.HasPrefix(c.path, "/"):
		return nil, fmt.Errorf("http: invalid path %q: Config.Path must start with a slash", c.path)
	case cfg.KeepAlive < 0:
		return nil, fmt.Errorf("http: invalid KeepAlive %s: must not be negative", cfg.KeepAlive)
	case mounted && streams.Advertise == "":
		return nil, errors.New("http: no address: set TCP.Listen, or TCP.Advertise to use an application's server")
	case c.roundTripper != nil && c.secure && streams.Plaintext:
		return nil, errors.New("http: RoundTripper cannot be combined with TCP.Plaintext, " +
			"which requires a fallback to plaintext")
	}
	t := &Transport{}
	if mounted {
		t.mount = newMount(streams.Advertise)
		streams.Listener = t.mount
	}
	streams.Carrier = c
	streams.MessagesIdle = cmp.Or(cfg.KeepAlive, streams.MessagesIdle, DefaultKeepAlive)
	streams.ConnectionPerRequest = streams.ConnectionPerRequest || cfg.ConnectionPerRequest
	var err error
	if t.Transport, err = tcp.New(streams); err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	return t, nil
}

// carrier implements tcp.Carrier.
type carrier struct {
	path         string
	version      Version
	policy       VersionPolicy
	roundTripper http.RoundTripper // optional
	secure       bool
}

func (*carrier) Name() string { return Name }

func (c *carrier) Protocols(caller bool) []string {
	if caller && !c.permits(2) {
		return []string{"http/1.1"}
	}
	return []string{"h2", "http/1.1"}
}
