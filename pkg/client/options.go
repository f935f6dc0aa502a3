package client

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/compat"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
	terms "github.com/coordd/coordd/pkg/client/lease"
)

const (
	defaultTTL     = 15 * time.Second
	defaultTimeout = 5 * time.Second
)

// Option configures [Connect], [New] or [Client.NewSession].
type Option func(*config)

type config struct {
	namespace    string // "" until Client.resolve has run, unless the program passed WithNamespace
	hasNamespace bool   // the program passed WithNamespace
	owner        string
	ttl          time.Duration
	metadata     map[string]string
	timeout      time.Duration
	drift        float64
	grace        time.Duration // see callopt.Options

	onLookup func(*natsconn.Namespaces) // see callopt.Options; may be nil

	log       hclog.Logger
	hasLogger bool // the program passed WithLogger
	nats      []nats.Option
	prefix    string // subject prefix, including the trailing dot
	clock     clock.Clock
	hook      *hook // may be nil
	invalid   error // see invalidOption

	waitTimeout    bool       // compat.WaitTimeout is set
	timeoutWarning *sync.Once // nil unless the program passed WithTimeout

	followerReads bool
	minIndex      uint64 // set for a Reader
}

// WithNamespace sets the namespace for all names. The default is the user's default namespace, which
// the nodes derive from their users file and keep when permissions are added, or else "default".
// Nodes of release 0.4.0 or earlier always select "default". See also [Client.Namespace].
func WithNamespace(ns string) Option {
	return func(c *config) {
		c.namespace = ns
		c.hasNamespace = true
	}
}

// WithSubjectPrefix sets the prefix of all NATS subjects. It must match the cluster's
// --subject-prefix, which lets several clusters share an external NATS server. The default is no
// prefix.
func WithSubjectPrefix(prefix string) Option { return func(c *config) { c.prefix = prefix } }

// WithOwner sets the owner name that other clients see as the holder of this client's locks. The
// default is "program[pid]@host".
func WithOwner(owner string) Option { return func(c *config) { c.owner = owner } }

// WithTTL sets how long a session, and therefore its locks, survives without a renewal. It must be
// between 1 second and 24 hours. The default is 15 seconds.
func WithTTL(ttl time.Duration) Option { return func(c *config) { c.ttl = ttl } }

// WithMetadata attaches key-value pairs to sessions. They appear in [SessionInfo].
func WithMetadata(md map[string]string) Option { return func(c *config) { c.metadata = md } }

// WithTimeout sets the client timeout, which limits how long a call waits for a response, including
// retries. An earlier context deadline takes precedence. The timeout does not apply to blocking
// calls such as Lock, Campaign and Watch, unless the environment has COORDD_COMPAT=wait-timeout.
// The default is 5 seconds.
func WithTimeout(d time.Duration) Option {
	return func(c *config) {
		c.timeout = d
		c.timeoutWarning = new(sync.Once)
	}
}

// WithClockDrift sets the maximum relative rate difference between the local clock and a node's
// clock. The default, 0.16, covers two clocks that chrony slews in opposite directions. If your
// clocks are never slewed that fast, a value such as 0.01 makes more of each lease usable.
func WithClockDrift(ratio float64) Option { return func(c *config) { c.drift = ratio } }

// WithLogger sets the logger for the client's background activity. By default, that activity is not
// logged. Only problems that the program must act on, and that no call returns, go to the default
// logger of log/slog:
//
//   - an error or a panic of the function, if [Shards.Run] or [Election.Run] does not return it
//   - such a function that ignores its context, and a worker that runs no shards because it keeps
//     failing or crashing
//   - a quota, rejected credentials, a shard count, a worker name or an inherited lock that keeps a
//     call waiting
//   - a panic of the function of [WithHook]
//   - warnings about jobs, and about the first wait that outlasts [WithTimeout]
//
// Each Run logs the same error there once per minute, and counts the repeats in the field
// suppressed_before of its next message. The logger l receives every repeat. To log nothing, pass
// hclog.NewNullLogger().
func WithLogger(l hclog.Logger) Option {
	return func(c *config) {
		c.log = l
		c.hasLogger = true
	}
}

// WithSlog is like [WithLogger] for a logger of log/slog. nil stands for slog.Default().
func WithSlog(l *slog.Logger) Option {
	adapter := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off})
	adapter.RegisterSink(slogSink{cmp.Or(l, slog.Default())})
	return WithLogger(adapter)
}

// WithNATSOptions adds options, such as an NKey or a dialer, to the NATS connection that [Connect]
// creates. They are applied after the client's defaults.
func WithNATSOptions(opts ...nats.Option) Option {
	return func(c *config) { c.nats = append(c.nats, opts...) }
}

// Register the option through which pkg/client/coorddtest injects a virtual clock.
func init() {
	clock.Option = func(k clock.Clock) any { return Option(func(c *config) { c.clock = k }) }
}

func newConfig(opts []Option) (config, error) {
	return config{owner: defaultOwner(), ttl: defaultTTL, timeout: defaultTimeout,
		drift: terms.Drift, log: hclog.NewNullLogger(), clock: clock.System(),
		waitTimeout: compat.WaitTimeout.Enabled()}.with(opts)
}

// with returns a validated copy of c with opts applied.
func (c config) with(opts []Option) (config, error) {
	before := c.prefix
	for _, o := range opts {
		o(&c)
	}
	if c.invalid != nil {
		return c, matchAlso(c.invalid, ErrBadRequest)
	}
	if c.prefix != before {
		if err := subjects.CheckPrefix(c.prefix); err != nil {
			return c, localError(coorddv1.CodeBadRequest, "subject prefix %q %v", c.prefix, err)
		}
		c.prefix = subjects.Begin(c.prefix)
	}
	if c.log == nil {
		c.log = hclog.NewNullLogger()
	}
	if err := subjects.CheckNamespace(c.namespace); c.hasNamespace && err != nil {
		return c, localError(coorddv1.CodeBadName, "namespace %v", err)
	}
	switch {
	case len(c.owner) > verb.MaxOwnerBytes:
		// Limit the owner's length, because it is also sent in the size-limited NATS CONNECT line.
		return c, localError(coorddv1.CodeBadRequest, "owner is %d bytes long; the limit is %d",
			len(c.owner), verb.MaxOwnerBytes)
	case c.ttl < time.Second || c.ttl > 24*time.Hour:
		return c, localError(coorddv1.CodeBadRequest, "invalid TTL %v: must be between 1s and 24h", c.ttl)
	case c.timeout <= 0:
		return c, localError(coorddv1.CodeBadRequest, "invalid timeout %v: must be positive", c.timeout)
	case !(c.drift >= 0 && c.drift < 0.5):
		return c, localError(coorddv1.CodeBadRequest, "invalid clock drift %v: must be at least 0 and less than 0.5", c.drift)
	}
	return c, nil
}

func defaultOwner() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("%s[%d]@%s", filepath.Base(os.Args[0]), os.Getpid(), host)
}
