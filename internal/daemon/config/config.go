package config

import (
	"fmt"
	"regexp"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// DefaultClockDriftBound is the default of Config.ClockDriftBound.
const DefaultClockDriftBound = raft.DefaultDriftBound

// Peer is an entry of --peers: the name and peer address of a bootstrap member.
type Peer struct {
	Name    string
	Address string // host:port
}

// Config holds the settings of `coordd serve`. Call Complete before using it.
type Config struct {
	Name    string // member name; default: the name stored in DataDir, else the host name
	Cluster string // default: the name stored in DataDir, else DefaultCluster
	DataDir string // default: NAME.coordd

	PeerListen    string   // default: the address in Peers, or 127.0.0.1:8410
	PeerAdvertise string   // default: the address in Peers
	Peers         []Peer   // bootstrap members; Complete clears it if the node is unlisted and has Join
	Join          []string // member addresses or DNS SRV names of the running cluster to join
	Standby       bool
	StandbyOff    bool              // --standby=false was given explicitly
	Metadata      map[string]string // member metadata; nil keeps the current value
	LeaveOnStop   bool              // remove this member from the cluster on graceful shutdown
	ShutdownDelay time.Duration     // how long a stopping node keeps serving

	Resolver SRVResolver // resolves the SRV names in Join; default: net.DefaultResolver

	WarmupRounds    int           // catch-up rounds for a joining member; default: 10
	FailureDetector string        // off (default) or phi
	PhiThreshold    float64       // default: 16
	Compaction      string        // background (default), foreground or sequential
	JournalMemory   int64         // bytes of the peer deduplication cache; default: 10 MiB
	JournalExpiry   time.Duration // lifetime of a deduplication cache entry; default: 10 s

	// Log growth that triggers a snapshot.
	CompactionBytes   int64 // default: DefaultCompactionBytes
	CompactionEntries int   // default: DefaultCompactionEntries

	ElectionTimeoutMin, ElectionTimeoutMax time.Duration // default: 150 ms, 300 ms
	HeartbeatThreshold                     float64       // default: 0.5
	ClockDriftBound                        float64       // default: 1.2
	ClientRate                             float64       // requests per second per client; 0: unlimited
	NamespaceRate                          float64       // requests per second per namespace; 0: unlimited
	CheckQuorum                            bool
	LeaseReads                             bool
	ConnectTimeout                         time.Duration // default: half the minimum election timeout
	RequestTimeout                         time.Duration // default: same as ConnectTimeout
	GracefulStopTimeout                    time.Duration // default: the minimum election timeout
	natsStopTimeout                        time.Duration // set if GracefulStopTimeout has its default

	// Settings of peer connections. Zero selects the transport's default.
	TCPLinger    time.Duration // if positive, Close waits for unsent bytes
	TCPBlockSize int           // bytes per write system call
	PeerBacklog  int           // peers that can handshake at once
	PeerIPTTL    int

	PeerTransport    string // tcp (default), udp or http
	UDPDatagramSize  int    // datagram size that is safe on every path; default: 1,200
	UDPDontFragment  bool
	UDPClientBacklog int    // MiB of queued appends per peer; default: the number of CPUs
	UDPLocal         string // UDP host:port; empty or port 0 selects the port of PeerListen

	HTTPVersion              string        // for peer requests: auto (default), 1 or 2
	HTTPKeepAlive            time.Duration // idle timeout of a peer request connection; default: 2 min
	HTTPConnectionPerRequest bool

	NATSListen        string   // embedded server; empty with NATSExternal
	NATSClusterListen string   // default: the peer address with its port + 2000
	NATSRoutes        []string // default: follow the cluster membership
	NATSUsers         string   // users file of the embedded server; empty: no authentication
	NATSVerifiedUsers bool     // external or JWT permissions restrict the user subjects
	NATSExternal      string   // comma-separated URLs of an external NATS server
	NATSAdvertise     string   // embedded server's address for clients; default: NATSListen
	SubjectPrefix     string   // separates clusters that share an external NATS server
	NATSLogin         NATSLogin

	HTTPListen    string
	HTTPAdvertise string // default: HTTPListen

	HTTPOrigins              []string // additional web origins that may use the API
	HTTPTrustedProxies       []string // addresses and networks whose X-Forwarded-For is trusted
	HTTPDistrustLocal        bool     // --http-trust-local=false
	ConsoleTokenFile         string   // tokens for read-only API access
	ConsoleOperatorTokenFile string   // tokens for operator API access

	// Paths of the node's certificate, its key and the CA certificate. The node presents the
	// certificate to peers, NATS clients and HTTP clients. Set all three or none.
	NodeTLSCert, NodeTLSKey, NodeTLSCA string
	NodeTLSCADir                       string // optional; more CAs, as *.crt files

	ClientTLSCA string // path of the CAs of workload certificates; optional

	// GivenEmpty lists the settings that were set to an empty value but are optional once the data
	// directory is initialized. They cause an error at bootstrap and a warning on later starts.
	GivenEmpty []string

	// Embedded is set for a node inside another program. An empty HTTPListen then opens no listener,
	// and an empty NATSListen selects a free loopback port.
	Embedded bool

	Insecure bool // allow remote plaintext connections, in addition to TLS if configured
	Pprof    bool
	// MetricsNames enables the metrics whose labels contain names that clients chose.
	MetricsNames bool
	LogLevel     string
	LogFormat    string // text or json

	// Complete sets the following fields.

	AdoptedOnHost       string   // host name, if Name was read from DataDir and differs from it
	Warnings            []string // probable misconfigurations, to be logged
	RoutesFollowMembers bool     // NATS routes follow the cluster membership
	RoutesOptional      bool     // NATSClusterListen is a default, so a bind failure is not fatal
	hasOperator         bool     // the users file names a JWT operator
}

// DefaultCluster is the default cluster name.
const DefaultCluster = "coordd"

// DefaultPeerListen, DefaultNATSListen and DefaultHTTPListen are the default listen addresses.
const (
	DefaultPeerListen = "127.0.0.1:8410"
	DefaultNATSListen = "127.0.0.1:4222"
	DefaultHTTPListen = "127.0.0.1:8411"
)

// validName matches member and cluster names, which must be valid NATS subject tokens.
var validName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// Complete fills in defaults that depend on other settings, and rejects invalid settings.
func (c *Config) Complete() error {
	if err := c.completeIdentity(); err != nil {
		return err
	}
	if err := c.CheckTLS(); err != nil {
		return err
	}
	if err := c.checkClientCA(); err != nil {
		return err
	}
	if err := c.completeTiming(); err != nil {
		return err
	}
	if err := c.completeCluster(); err != nil {
		return err
	}
	if err := c.completeAddresses(); err != nil {
		return err
	}
	if err := checkLogLevel(c.LogLevel); err != nil {
		return err
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		return Errorf("log-format", "invalid value %q: must be text or json", c.LogFormat)
	}
	return nil
}

// unlistedPeerBacklog is the default PeerBacklog of a node that joins or starts alone, and so cannot
// know the number of members.
const unlistedPeerBacklog = 16

func (c *Config) completeTiming() error {
	orDefault(&c.ElectionTimeoutMin, 150*time.Millisecond)
	orDefault(&c.ElectionTimeoutMax, 2*c.ElectionTimeoutMin)
	orDefault(&c.HeartbeatThreshold, 0.5)
	orDefault(&c.ClockDriftBound, DefaultClockDriftBound)
	orDefault(&c.ConnectTimeout, c.ElectionTimeoutMin/2)
	requestGiven := c.RequestTimeout != 0
	orDefault(&c.RequestTimeout, max(c.ElectionTimeoutMin/2, c.ConnectTimeout))
	if len(c.Peers) > 1 {
		orDefault(&c.PeerBacklog, len(c.Peers))
	}
	orDefault(&c.PeerBacklog, unlistedPeerBacklog)
	if c.GracefulStopTimeout == 0 {
		c.GracefulStopTimeout = c.ElectionTimeoutMin
		c.natsStopTimeout = max(c.ElectionTimeoutMin, 500*time.Millisecond)
	}
	switch {
	case c.ElectionTimeoutMin < 10*time.Millisecond || c.ElectionTimeoutMin > time.Minute:
		return Errorf("election-timeout-min", "invalid value %v: must be between 10ms and 1m", c.ElectionTimeoutMin)
	case c.ElectionTimeoutMax <= c.ElectionTimeoutMin || c.ElectionTimeoutMax > 2*time.Minute:
		return Errorf("election-timeout-max",
			"invalid value %v: must be greater than --election-timeout-min (%v) and at most 2m",
			c.ElectionTimeoutMax, c.ElectionTimeoutMin)
	case !(c.HeartbeatThreshold > 0 && c.HeartbeatThreshold < 1):
		return Errorf("heartbeat-threshold", "invalid value %v: must be between 0 and 1", c.HeartbeatThreshold)
	case !(c.ClientRate >= 0):
		return Errorf("client-rate", "invalid value %v: must be 0 or greater", c.ClientRate)
	case !(c.NamespaceRate >= 0):
		return Errorf("namespace-rate", "invalid value %v: must be 0 or greater", c.NamespaceRate)
	case !(c.ClockDriftBound >= 1 && c.ClockDriftBound <= 10):
		return Errorf("clock-drift-bound", "invalid value %v: must be between 1 and 10", c.ClockDriftBound)
	case !requestGiven && c.ConnectTimeout > c.ElectionTimeoutMin:
		return Errorf("connect-timeout", "invalid value %v: must be between 0 and --election-timeout-min (%v)",
			c.ConnectTimeout, c.ElectionTimeoutMin)
	case c.RequestTimeout <= 0 || c.RequestTimeout > c.ElectionTimeoutMin:
		return Errorf("request-timeout", "invalid value %v: must be between 0 and --election-timeout-min (%v)",
			c.RequestTimeout, c.ElectionTimeoutMin)
	case c.ConnectTimeout <= 0 || c.ConnectTimeout > c.RequestTimeout:
		return Errorf("connect-timeout", "invalid value %v: must be between 0 and --request-timeout (%v)",
			c.ConnectTimeout, c.RequestTimeout)
	case c.TCPLinger < 0 || c.TCPLinger > time.Minute:
		return Errorf("tcp-linger", "invalid value %v: must be between 0 and 1m", c.TCPLinger)
	case c.TCPBlockSize != 0 && (c.TCPBlockSize < 512 || c.TCPBlockSize > 16<<20):
		return Errorf("tcp-block-size", "invalid value %d: must be between 512 and 16777216", c.TCPBlockSize)
	case c.PeerBacklog < 1 || c.PeerBacklog > 1024:
		return Errorf("peer-backlog", "invalid value %d: must be between 1 and 1024", c.PeerBacklog)
	case c.PeerIPTTL < 0 || c.PeerIPTTL > 255:
		return Errorf("peer-ip-ttl", "invalid value %d: must be between 1 and 255", c.PeerIPTTL)
	case c.ShutdownDelay < 0:
		return Errorf("shutdown-delay", "invalid value %v: must not be negative", c.ShutdownDelay)
	case c.GracefulStopTimeout <= 0:
		return Errorf("graceful-stop-timeout", "invalid value %v: must be positive", c.GracefulStopTimeout)
	}
	return nil
}

func orDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// Peer returns the entry of --peers with the given name, or nil.
func (c *Config) Peer(name string) *Peer {
	for i := range c.Peers {
		if c.Peers[i].Name == name {
			return &c.Peers[i]
		}
	}
	return nil
}

func (c *Config) peerNames() []string {
	var names []string
	for _, p := range c.Peers {
		names = append(names, p.Name)
	}
	return names
}

// Shared returns the settings that should match on all members, keyed by flag name.
func (c *Config) Shared() map[string]string {
	return map[string]string{
		"election-timeout-min": c.ElectionTimeoutMin.String(),
		"election-timeout-max": c.ElectionTimeoutMax.String(),
		"heartbeat-threshold":  fmt.Sprint(c.HeartbeatThreshold),
		"clock-drift-bound":    fmt.Sprint(c.ClockDriftBound),
		"check-quorum":         fmt.Sprint(c.CheckQuorum),
		"failure-detector":     c.FailureDetector,
		"peer-transport":       c.PeerTransport,
		"tls":                  fmt.Sprint(c.HasTLS()),
		"nats-users":           fmt.Sprint(c.NATSUsers != ""),
	}
}

// NATSStopTimeout returns how long a shutdown waits for NATS clients. The default is long enough
// for busy clients to move to another node one after another.
func (c *Config) NATSStopTimeout() time.Duration {
	return max(c.GracefulStopTimeout, c.natsStopTimeout)
}
