package natsserver

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Observer receives the events of a node's NATS connection, for metrics. Its methods must not
// block.
type Observer interface {
	NATSConnected(connected bool)
	NATSReconnected()
	NATSSlowConsumer()
}

// ConnOptions configures a node's NATS connection.
type ConnOptions struct {
	Name     string       // connection name in NATS monitoring
	Logger   hclog.Logger // optional
	Observer Observer     // optional
	// ShouldDrop reports whether to drop an incoming message, given its reply subject. It is
	// optional, must be fast, and applies only to Connect.
	ShouldDrop func(reply []byte) bool
	// HandshakeFailed is called when an attempt to connect fails because of TLS. It is optional, and
	// applies only to Dial.
	HandshakeFailed func()
	// Options are applied after the package's defaults, for example credentials or TLS settings for
	// an external server.
	Options []nats.Option
}

// Connect opens the node's in-process connection to the embedded server.
func (s *Server) Connect(o ConnOptions) (*nats.Conn, error) {
	if o.ShouldDrop != nil {
		return s.connect(filteredServer{s.srv, o.ShouldDrop}, o)
	}
	return s.connect(s.srv, o)
}

func (s *Server) connect(provider nats.InProcessConnProvider, o ConnOptions) (*nats.Conn, error) {
	opts := append(o.natsOptions(), nats.InProcessServer(lazyDeadlines{provider}), nats.Timeout(embeddedTimeout))
	opts = append(opts, s.nodeOptions()...)
	opts = append(opts, o.Options...)
	nc, err := s.logIn(opts)
	if err != nil {
		return nil, fmt.Errorf("nats: failed to connect in process: %w", err)
	}
	o.connected(nc)
	return nc, nil
}

// Dial connects to an external NATS server, given as a comma-separated list of URLs. It waits for
// the first connection until ctx is done, and then keeps retrying in the background. In both cases
// it returns a usable connection and a nil error. An invalid URL fails immediately.
func Dial(ctx context.Context, urls string, o ConnOptions) (*nats.Conn, error) {
	up := make(chan struct{}, 1)
	opts := append(o.natsOptions(), nats.RetryOnFailedConnect(true), nats.ConnectHandler(func(nc *nats.Conn) {
		o.connected(nc)
		select {
		case up <- struct{}{}:
		default:
		}
	}))
	opts = append(opts, o.Options...)
	opts = append(opts, natsconn.RememberAddresses())
	nc, err := nats.Connect(urls, opts...)
	if err != nil {
		return nil, fmt.Errorf("nats: failed to connect to %s: %w", natsconn.Redact(urls), err)
	}
	if nc.IsConnected() {
		o.connected(nc)
		return nc, nil
	}
	select {
	case <-up:
	case <-ctx.Done():
		o.logger().Warn("NATS is not reachable yet; retrying", "url", natsconn.Redact(urls))
	}
	return nc, nil
}

// optionalSubjects holds the effect of each permission that a node can do without.
var optionalSubjects = map[string]string{
	subjects.Members: "membership events will be delayed by a few seconds",
	verb.UserPrefix:  "the audit log cannot verify users",
	"$SRV.":          "NATS service discovery cannot find this node",
}

// optionalEffect returns the effect of denying the optional subject that text contains, or "".
func optionalEffect(text string) string {
	for subject, effect := range optionalSubjects {
		if strings.Contains(text, subject) {
			return effect
		}
	}
	return ""
}

// IsOptional reports whether all requests succeed although the node may not use a subject.
func IsOptional(subject string) bool { return optionalEffect(subject) != "" }

func isHandshakeFailure(err error) bool {
	var op *net.OpError
	alert := errors.As(err, &op) && op.Op == "remote error"
	return alert || errors.Is(err, nats.ErrTLS) || errors.Is(err, nats.ErrSecureConnWanted)
}

func reconnectDelay(attempts int) time.Duration {
	base := min(50*time.Millisecond<<min(attempts, 6), 2*time.Second)
	return base/2 + rand.N(base/2+1)
}

func (o ConnOptions) logger() hclog.Logger {
	if o.Logger == nil {
		return hclog.NewNullLogger()
	}
	return o.Logger
}

func (o ConnOptions) connected(nc *nats.Conn) {
	if o.Observer != nil {
		o.Observer.NATSConnected(nc.IsConnected())
	}
}

func (o ConnOptions) natsOptions() []nats.Option {
	log := o.logger()
	logLimit := newLimitedLog()
	var explained sync.Map  // effects of denied optional subjects
	var failed atomic.Value // error text of the last failed attempt
	return []nats.Option{
		nats.Name(o.Name),
		nats.CustomInboxPrefix(InboxPrefix(NodeUser)),
		nats.MaxReconnects(-1),
		// A server may reject the credentials temporarily while they are rotated, so keep
		// reconnecting.
		nats.IgnoreAuthErrorAbort(),
		nats.CustomReconnectDelay(reconnectDelay),
		nats.ReconnectBufSize(-1),
		nats.PingInterval(pingInterval),
		nats.MaxPingsOutstanding(maxPingsOut),
		nats.Timeout(dialTimeout),
		// A blocked write blocks every user of the connection. With the default of one minute, a
		// leader that is partitioned from an external NATS server could not transfer leadership.
		nats.FlusherTimeout(writeTimeout),
		// Unwritten data is dropped; reconnecting restores the subscriptions.
		nats.ReconnectOnFlusherError(),
		nats.NoCallbacksAfterClientClose(),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if o.Observer != nil {
				o.Observer.NATSConnected(false)
			}
			log.Warn("lost connection to NATS", "error", err)
		}),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) {
			if isHandshakeFailure(err) {
				if o.HandshakeFailed != nil {
					o.HandshakeFailed()
				}
				const msg = "TLS handshake with NATS failed; retrying"
				if logLimit.allowHandshake(msg) {
					log.Error(msg, "error", err)
				}
			} else if previous := failed.Swap(err.Error()); previous != err.Error() {
				log.Warn("failed to connect to NATS; retrying", "error", err)
			}
		}),
		nats.ReconnectHandler(func(nc *nats.Conn) {
			failed.Store("")
			if o.Observer != nil {
				o.Observer.NATSConnected(true)
				o.Observer.NATSReconnected()
			}
			log.Info("reconnected to NATS", "server", nc.ConnectedServerName())
		}),
		nats.ErrorHandler(func(_ *nats.Conn, sub *nats.Subscription, err error) {
			subject := ""
			if sub != nil {
				subject = sub.Subject
			}
			if errors.Is(err, nats.ErrSlowConsumer) && o.Observer != nil {
				o.Observer.NATSSlowConsumer()
			}
			if effect := optionalEffect(err.Error()); effect != "" {
				if _, logged := explained.LoadOrStore(effect, true); !logged {
					log.Info(effect+": the node's NATS user lacks a permission; see docs/reference/access.md", "error", err)
				}
				return
			}
			if errors.Is(err, nats.ErrPermissionViolation) {
				logLimit.log("permission", log.Error,
					"NATS permission denied: grant the node's user the permissions listed in docs/reference/access.md",
					"error", err)
				return
			}
			logLimit.log("error", log.Warn, "NATS error", "subject", subject, "error", err)
		}),
	}
}
