package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/files"
	"github.com/coordd/coordd/internal/natsconn"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// DefaultClockDriftBound is what a configuration without one has.
const DefaultClockDriftBound = raft.DefaultDriftBound

// Peer is one member of a static start: where its peers reach it.
type Peer struct {
	Name    string
	Address string // host:port
}

// Config is what `coordd serve` can be told. Complete fills what was left open.
type Config struct {
	Name    string // the member's name; default: that of the member in DataDir, else the host's
	Cluster string // default: that of the member in DataDir, else DefaultCluster
	DataDir string // default NAME.coordd

	PeerListen    string   // default: the address in Peers, or 127.0.0.1:8410
	PeerAdvertise string   // default: the address in Peers
	Peers         []Peer   // of a static start; empty: alone, or by Join
	Join          []string // addresses of members of a running cluster, to which this node announces itself
	Standby       bool
	Metadata      map[string]string // of this member; nil: as it stands in the configuration
	LeaveOnStop   bool              // an orderly stop removes this member from the cluster

	WarmupRounds    int           // of a member that joins, while this one leads; 10
	FailureDetector string        // off or phi; off
	PhiThreshold    float64       // 16
	Compaction      string        // background, foreground or sequential; background
	JournalMemory   int64         // bytes of answers to other members that are remembered for their repeats; 10 MiB
	JournalExpiry   time.Duration // 10 s

	ElectionTimeoutMin, ElectionTimeoutMax time.Duration // 150 ms, 300 ms
	HeartbeatThreshold                     float64       // 0.5
	ClockDriftBound                        float64       // 1.2
	ClientRate                             float64       // requests a second of one client; 0: no bound
	CheckQuorum                            bool
	ConnectTimeout                         time.Duration // default: half the minimum election timeout
	RequestTimeout                         time.Duration // default: the same
	GracefulStopTimeout                    time.Duration // default: the minimum election timeout

	// Of the connections between peers; 0: the transport's own default.
	TCPLinger    time.Duration // > 0: wait for unsent bytes at close
	TCPBlockSize int           // bytes given to the kernel at once
	PeerBacklog  int           // peers that may shake hands at a time; default: the number of members
	PeerIPTTL    int

	PeerTransport    string // tcp, udp or http; tcp
	UDPDatagramSize  int    // bytes that every path carries; 1,200
	UDPDontFragment  bool
	UDPClientBacklog int    // MiB of a peer's appends that may wait; the number of processors
	UDPLocal         string // host:port of datagrams; empty or port 0: the port of PeerListen

	HTTPVersion              string        // of calls to members: auto, 1 or 2; auto
	HTTPKeepAlive            time.Duration // of an idle connection for requests to a member; 2 min
	HTTPConnectionPerRequest bool

	NATSListen        string   // embedded server; "" with NATSExternal
	NATSClusterListen string   // default: host of the peer address, its port + 2000
	NATSRoutes        []string // default: those of the members, as they come and go
	NATSUsers         string   // file that says who may use the embedded server; "": anybody
	NATSExternal      string   // comma-separated URLs of an outside NATS
	NATSAdvertise     string   // where clients are told that the embedded server is; "": where it listens
	SubjectPrefix     string   // of an outside NATS's subjects, which other clusters use as well
	NATSLogin         NATSLogin

	HTTPListen    string
	HTTPAdvertise string // default: HTTPListen

	HTTPOrigins              []string // of web pages that may use the API, besides the node's own
	HTTPTrustedProxies       []string // addresses and networks whose X-Forwarded-For header counts
	ConsoleTokenFile         string   // tokens with which the API lets read
	ConsoleOperatorTokenFile string   // tokens for operators

	// Of the certificate that the node shows to peers, NATS and HTTP clients, of its key and of the authority; none or all.
	NodeTLSCert, NodeTLSKey, NodeTLSCA string

	// GivenEmpty names settings that were given and are empty, and that a member's directory makes up for. A first start refuses them, a
	// later one warns.
	GivenEmpty []string

	Insecure  bool // listen for others without TLS; with a certificate, both with and without
	Pprof     bool
	LogLevel  string
	LogFormat string // text or json

	AdoptedOnHost       string   // the host's name, where the directory has another member and no name was given
	Warnings            []string // what the settings may not mean, for the log
	RoutesFollowMembers bool     // the routes are those of the members of the configuration
	RoutesOptional      bool     // NATSClusterListen was not asked for
}

// DefaultCluster is the name of a cluster that was given none.
const DefaultCluster = "coordd"

// Defaults of the listen addresses.
const (
	DefaultPeerListen = "127.0.0.1:8410"
	DefaultNATSListen = "127.0.0.1:4222"
	DefaultHTTPListen = "127.0.0.1:8411"
)

// routePortOffset is where a node expects the NATS routes of a peer whose peer port it knows, unless it was
// told otherwise: NATS itself keeps clients (4222) and routes (6222) that far apart.
const routePortOffset = 2000

// Error says which setting cannot work.
type Error struct {
	Setting string // flag name without dashes; "" where several are to blame
	Err     error
}

func (e *Error) Error() string {
	if e.Setting == "" {
		return e.Err.Error()
	}
	return "--" + e.Setting + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// Passes reports whether the same settings may do at a later start without anybody's help: a file is not there yet, or the clock is still behind.
func (e *Error) Passes() bool {
	f := files.ExplainIn("", e.Err)
	return f != nil && f.Passes || errors.Is(e.Err, fs.ErrNotExist) || errors.Is(e.Err, credentials.ErrNotYetValid)
}

func Errorf(setting, format string, args ...any) error {
	return &Error{Setting: setting, Err: fmt.Errorf(format, args...)}
}

// validName is what a name may be: it is a token of NATS subjects.
var validName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// ParsePeers reads n1=host:port elements.
func ParsePeers(list []string) ([]Peer, error) {
	var peers []Peer
	for _, s := range list {
		name, addr, ok := strings.Cut(strings.TrimSpace(s), "=")
		addr = lowerHost(addr)
		switch {
		case !ok:
			return nil, Errorf("peers", "%q is not name=host:port", s)
		case !validName.MatchString(name):
			return nil, Errorf("peers", "%q is not a member's name (1 to 64 of A-Z a-z 0-9 _ -)", name)
		case slices.ContainsFunc(peers, func(p Peer) bool { return p.Name == name }):
			return nil, Errorf("peers", "member %q is listed twice", name)
		}
		if err := CheckAddress(addr, false); err != nil {
			return nil, Errorf("peers", "address of %q: %w", name, err)
		}
		if i := slices.IndexFunc(peers, func(p Peer) bool { return p.Address == addr }); i >= 0 {
			return nil, Errorf("peers", "members %q and %q have the same address %s", peers[i].Name, name, addr)
		}
		peers = append(peers, Peer{Name: name, Address: addr})
	}
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(a.Name, b.Name) })
	return peers, nil
}

// lowerHost makes addresses equal that name one host: the members compare their lists.
func lowerHost(addr string) string {
	if strings.Contains(addr, "%") { // the zone of an IPv6 address has capitals of its own
		return addr
	}
	return strings.ToLower(addr)
}

// CheckAddress checks host:port; port 0 only where it is listened on. Its errors show no password.
func CheckAddress(addr string, listen bool) error {
	host, port, err := net.SplitHostPort(addr)
	switch {
	case strings.Contains(addr, "@"):
		return fmt.Errorf("bad address %q: it has a user, and takes none", natsconn.Redact(addr))
	case strings.Contains(addr, "://"):
		scheme, _, _ := strings.Cut(addr, "://")
		return fmt.Errorf("bad address %q: want host:port, without %s://", addr, scheme)
	case strings.ContainsAny(addr, ";|"):
		return fmt.Errorf("bad address %q: a list is separated by commas or spaces, not by ; or |", addr)
	case natsconn.IsBareIPv6(addr):
		return fmt.Errorf("bad address %q: an IPv6 address stands in brackets, as in [::1]:8410", addr)
	case err != nil:
		return fmt.Errorf("bad address %q: want host:port", addr)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || (n == 0 && !listen) {
		return fmt.Errorf("bad address %q: %q is not a port", addr, port)
	}
	if host == "" && !listen {
		return fmt.Errorf("bad address %q: the host is missing", addr)
	}
	if strings.ContainsAny(host, " \t\r\n/=") {
		return fmt.Errorf("bad address %q: %q is not a host", addr, host)
	}
	if natsconn.IsBrokenIP(host) {
		return fmt.Errorf("bad address %q: %s is no IP address", addr, host)
	}
	return nil
}

// isLoopback reports whether an address can be reached from this machine alone. A name counts only if it
// is localhost: what others resolve to may change.
func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && natsconn.IsLoopback(host)
}

// Complete fills defaults that depend on other settings and refuses what cannot work.
func (c *Config) Complete() error {
	if err := c.completeIdentity(); err != nil {
		return err
	}
	if err := c.CheckTLS(); err != nil {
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
	if hclog.LevelFromString(c.LogLevel) == hclog.NoLevel {
		return Errorf("log-level", "%q is none of trace, debug, info, warn, error, off", c.LogLevel)
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		return Errorf("log-format", "must be text or json, not %q", c.LogFormat)
	}
	return nil
}

func (c *Config) completeTiming() error {
	orDefault(&c.ElectionTimeoutMin, 150*time.Millisecond)
	orDefault(&c.ElectionTimeoutMax, 2*c.ElectionTimeoutMin)
	orDefault(&c.HeartbeatThreshold, 0.5)
	orDefault(&c.ClockDriftBound, DefaultClockDriftBound)
	orDefault(&c.ConnectTimeout, c.ElectionTimeoutMin/2)
	requestGiven := c.RequestTimeout != 0
	orDefault(&c.RequestTimeout, max(c.ElectionTimeoutMin/2, c.ConnectTimeout))
	orDefault(&c.PeerBacklog, max(len(c.Peers), 1))
	orDefault(&c.GracefulStopTimeout, c.ElectionTimeoutMin)
	switch {
	case c.ElectionTimeoutMin < 10*time.Millisecond || c.ElectionTimeoutMin > time.Minute:
		return Errorf("election-timeout-min", "%v is not between 10ms and 1m", c.ElectionTimeoutMin)
	case c.ElectionTimeoutMax <= c.ElectionTimeoutMin || c.ElectionTimeoutMax > 2*time.Minute:
		return Errorf("election-timeout-max", "%v is not above --election-timeout-min (%v) and at most 2m", c.ElectionTimeoutMax, c.ElectionTimeoutMin)
	case !(c.HeartbeatThreshold > 0 && c.HeartbeatThreshold < 1):
		return Errorf("heartbeat-threshold", "%v is not between 0 and 1", c.HeartbeatThreshold)
	case !(c.ClientRate >= 0):
		return Errorf("client-rate", "%v is not a number from 0 on", c.ClientRate)
	case !(c.ClockDriftBound >= 1 && c.ClockDriftBound <= 10):
		return Errorf("clock-drift-bound", "%v is not between 1 and 10", c.ClockDriftBound)
	case !requestGiven && c.ConnectTimeout > c.ElectionTimeoutMin:
		return Errorf("connect-timeout", "%v is not between 0 and --election-timeout-min (%v)", c.ConnectTimeout, c.ElectionTimeoutMin)
	case c.RequestTimeout <= 0 || c.RequestTimeout > c.ElectionTimeoutMin:
		return Errorf("request-timeout", "%v is not between 0 and --election-timeout-min (%v)", c.RequestTimeout, c.ElectionTimeoutMin)
	case c.ConnectTimeout <= 0 || c.ConnectTimeout > c.RequestTimeout:
		return Errorf("connect-timeout", "%v is not between 0 and --request-timeout (%v)", c.ConnectTimeout, c.RequestTimeout)
	case c.TCPLinger < 0 || c.TCPLinger > time.Minute:
		return Errorf("tcp-linger", "%v is not between 0 and 1m", c.TCPLinger)
	case c.TCPBlockSize != 0 && (c.TCPBlockSize < 512 || c.TCPBlockSize > 16<<20):
		return Errorf("tcp-block-size", "%d is not between 512 and 16777216", c.TCPBlockSize)
	case c.PeerBacklog < 1 || c.PeerBacklog > 1024:
		return Errorf("peer-backlog", "%d is not between 1 and 1024", c.PeerBacklog)
	case c.PeerIPTTL < 0 || c.PeerIPTTL > 255:
		return Errorf("peer-ip-ttl", "%d is not between 1 and 255", c.PeerIPTTL)
	case c.GracefulStopTimeout <= 0:
		return Errorf("graceful-stop-timeout", "%v is not positive", c.GracefulStopTimeout)
	}
	return nil
}

func orDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

func (c *Config) completeAddresses() error {
	if me := c.Peer(c.Name); me != nil {
		orDefault(&c.PeerListen, me.Address)
		orDefault(&c.PeerAdvertise, me.Address)
		if c.PeerAdvertise != me.Address {
			return Errorf("peer-advertise", "%s differs from the address of %q in --peers, %s", c.PeerAdvertise, c.Name, me.Address)
		}
	}
	orDefault(&c.PeerListen, DefaultPeerListen)
	orDefault(&c.PeerAdvertise, c.PeerListen)
	if c.NATSExternal != "" {
		if err := c.completeExternal(); err != nil {
			return err
		}
	} else {
		if !c.NATSLogin.isZero() {
			return Errorf("nats-external", "is missing: --nats-user, --nats-nkey, --nats-creds and --nats-ca are for an outside NATS")
		}
		if _, err := c.LoadAccess(); err != nil {
			return err
		}
		if c.SubjectPrefix != "" {
			return Errorf("subject-prefix", "is for clusters that share an outside NATS (--nats-external); in the embedded one there is one cluster")
		}
		orDefault(&c.NATSListen, DefaultNATSListen)
		if err := c.completeRoutes(); err != nil {
			return err
		}
	}
	orDefault(&c.HTTPListen, DefaultHTTPListen)
	if err := c.completeAPI(); err != nil {
		return err
	}
	if err := c.completePeerTransport(); err != nil {
		return err
	}
	for _, l := range c.listens() {
		if err := CheckAddress(l.addr, true); err != nil {
			return Errorf(l.setting, "%w", err)
		}
	}
	if err := c.checkReachable(); err != nil {
		return err
	}
	for _, l := range c.listens() {
		if err := c.checkPublic(l); err != nil {
			return err
		}
	}
	if host, _, err := net.SplitHostPort(c.NATSAdvertise); err == nil && (strings.Contains(host, "*") || net.ParseIP(host) != nil && net.ParseIP(host).IsUnspecified()) {
		return Errorf("nats-advertise", "%s is nowhere that a client could go", c.NATSAdvertise)
	}
	for setting, addr := range map[string]string{"peer-advertise": c.PeerAdvertise, "http-advertise": c.HTTPAdvertise, "nats-advertise": c.NATSAdvertise} {
		if addr == "" {
			continue
		}
		if err := CheckAddress(addr, setting == "peer-advertise" && addr == c.PeerListen); err != nil {
			return Errorf(setting, "%w", err)
		}
	}
	return c.checkDistinct()
}

type listen struct{ setting, addr string }

func (c *Config) listens() []listen {
	ls := []listen{{"peer-listen", c.PeerListen}, {"http-listen", c.HTTPListen}}
	if c.NATSListen != "" {
		ls = append(ls, listen{"nats-listen", c.NATSListen})
	}
	if c.NATSClusterListen != "" {
		ls = append(ls, listen{"nats-cluster-listen", c.NATSClusterListen})
	}
	return ls
}

// checkDistinct refuses two listeners at one address before one of them fails to bind.
func (c *Config) checkDistinct() error {
	seen := make(map[string]string)
	for _, l := range c.listens() {
		if strings.HasSuffix(l.addr, ":0") {
			continue
		}
		if other := seen[l.addr]; other != "" {
			return Errorf(l.setting, "%s is the address of --%s too", l.addr, other)
		}
		seen[l.addr] = l.setting
	}
	return nil
}

// completeRoutes decides where the NATS servers of the members find each other. Without --nats-routes each
// is expected at its peer's host and the peer's port + 2000, and this one listens there; later on the members of the
// configuration take the place of those in --peers or --join.
func (c *Config) completeRoutes() error {
	c.RoutesFollowMembers = len(c.NATSRoutes) == 0
	if len(c.Peers) == 0 && len(c.Join) == 0 {
		switch {
		case c.NATSClusterListen == "" && len(c.NATSRoutes) > 0:
			return Errorf("nats-routes", "needs --nats-cluster-listen where there are no --peers")
		case c.NATSClusterListen == "":
			c.completeSingleNode()
			return nil
		}
		return c.checkRoutes()
	}
	if c.NATSClusterListen == "" {
		addr, err := routeAddress(c.PeerAdvertise)
		if err != nil {
			return err
		}
		c.NATSClusterListen = addr
		if host, _, _ := net.SplitHostPort(c.PeerListen); host != "" {
			_, port, _ := net.SplitHostPort(addr)
			c.NATSClusterListen = net.JoinHostPort(host, port)
		}
	}
	if c.RoutesFollowMembers {
		others := slices.Clone(c.Join)
		for _, p := range c.Peers {
			if p.Name != c.Name {
				others = append(others, p.Address)
			}
		}
		var err error
		if c.NATSRoutes, err = RoutesTo(others); err != nil {
			return err
		}
	}
	return c.checkRoutes()
}

func (c *Config) checkRoutes() error {
	if strings.Contains(strings.Join(c.NATSRoutes, ""), "@") { // a password may be in several items
		return Errorf("nats-routes", "the routes of the members have no users: write host:port,…")
	}
	c.NATSRoutes = slices.Clone(c.NATSRoutes) // the list may be that of other nodes too
	for i, r := range c.NATSRoutes {
		r = strings.TrimSpace(r)
		for _, scheme := range []string{"nats://", "nats-route://"} {
			r = strings.TrimPrefix(r, scheme)
		}
		if err := CheckAddress(strings.TrimSuffix(r, "/"), false); err != nil {
			return Errorf("nats-routes", "%w", err)
		}
		c.NATSRoutes[i] = strings.TrimSuffix(r, "/")
	}
	return nil
}

// routeAddress returns where the NATS server of the peer at addr takes routes by convention.
func routeAddress(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", Errorf("peers", "bad address %q", addr)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return "", Errorf("peers", "bad address %q", addr)
	}
	if n += routePortOffset; n > 65535 {
		n -= 2 * routePortOffset
	}
	return net.JoinHostPort(host, strconv.Itoa(n)), nil
}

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

// ErrGivenEmpty says that a first start was given something empty.
var ErrGivenEmpty = errors.New("given but empty; is a variable not set? Give it a value, or leave it out")
