package config

import (
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/daemon/flagvalue"
)

// Choices lists the valid values of the settings that take one of a few words.
var Choices = map[string][]string{
	"failure-detector": {"off", "phi"},
	"compaction":       {"background", "foreground", "sequential"},
	"log-level":        {"trace", "debug", "info", "warn", "error", "off"},
	"log-format":       {"text", "json"},
	"http-version":     {"auto", "1", "2"},
	"peer-transport":   PeerTransports,
}

// Flags binds the named settings to a Config. The names are the flags of `coordd serve` and the
// keys of its configuration file.
type Flags struct {
	Config *Config

	set             *pflag.FlagSet
	peers, external []string
	trustLocal      bool
	compactionBytes *flagvalue.Size[int64]
}

// NewFlags defines all settings in f, with their defaults.
func NewFlags(f *pflag.FlagSet) *Flags {
	cfg := &Config{
		JournalMemory:   10 << 20,
		CompactionBytes: DefaultCompactionBytes,
		TCPBlockSize:    65535,
		UDPDatagramSize: 1200,
	}
	flags := &Flags{Config: cfg, set: f}
	f.StringVar(&cfg.Name, "name", "", "member name (default the name stored in --data-dir, or the host name)")
	f.StringVar(&cfg.Cluster, "cluster", "coordd", "cluster name; must be the same on all members")
	f.StringVar(&cfg.DataDir, "data-dir", "", "directory for the log and snapshots (default NAME.coordd)")
	f.StringSliceVar(&flags.peers, "peers", nil, "initial members for a static bootstrap, "+
		"as n1=host:port,n2=host:port,...; with --join, a node that is not listed joins instead")
	f.StringVar(&cfg.PeerListen, "peer-listen", "",
		"address to listen on for peer traffic (default this member's address in --peers, or "+DefaultPeerListen+")")
	f.StringVar(&cfg.PeerAdvertise, "peer-advertise", "",
		"peer address to advertise to other members (default this member's address in --peers)")
	f.StringSliceVar(&cfg.Join, "join", nil, "peer addresses of a running cluster to join, as host:port,... "+
		"or a DNS SRV name such as _coordd._tcp.example.com")
	f.BoolVar(&cfg.Standby, "standby", false, "vote and replicate the log, but never become leader")
	flagvalue.MetadataVar(f, &cfg.Metadata, "metadata", "member metadata, shown by 'coordd member ls'")
	f.IntVar(&cfg.WarmupRounds, "warmup-rounds", 10,
		"maximum catch-up rounds for a joining member, after which it remains a learner")
	f.StringVar(&cfg.FailureDetector, "failure-detector", "off",
		"off or phi; with phi, the leader removes failed members, down to a minimum of three voters")
	f.Float64Var(&cfg.PhiThreshold, "phi-threshold", 16,
		"suspicion level at which the phi failure detector declares a member failed")
	f.StringVar(&cfg.Compaction, "compaction", "background", "log compaction mode: background, foreground or sequential")
	flags.compactionBytes = flagvalue.SizeVar(f, &cfg.CompactionBytes, "compaction-bytes",
		"take a snapshot and compact the log after it has grown by this size")
	f.IntVar(&cfg.CompactionEntries, "compaction-entries", DefaultCompactionEntries,
		"take a snapshot and compact the log after it has grown by this many entries")
	flagvalue.SizeVar(f, &cfg.JournalMemory, "journal-memory",
		"memory limit of the deduplication cache for peer requests")
	f.DurationVar(&cfg.JournalExpiry, "journal-expiry", 10e9,
		"how long the deduplication cache keeps a response to a peer")
	f.BoolVar(&cfg.LeaveOnStop, "leave-on-stop", false, "leave the cluster on graceful shutdown")
	f.DurationVar(&cfg.ShutdownDelay, "shutdown-delay", 0,
		"how long a stopping node fails /readyz but keeps serving, so that load balancers can remove it")
	f.DurationVar(&cfg.ElectionTimeoutMin, "election-timeout-min", 150e6,
		"minimum time without leader contact before starting an election")
	f.DurationVar(&cfg.ElectionTimeoutMax, "election-timeout-max", 300e6,
		"maximum time without leader contact before starting an election; "+
			"defaults to twice --election-timeout-min if that flag is set")
	f.Float64Var(&cfg.HeartbeatThreshold, "heartbeat-threshold", 0.5,
		"heartbeat interval, as a fraction of --election-timeout-min")
	f.Float64Var(&cfg.ClientRate, "client-rate", 0, "maximum requests per second per client, excluding renewals and releases; "+
		"excess requests fail with BUSY (default unlimited)")
	f.Float64Var(&cfg.NamespaceRate, "namespace-rate", 0, "maximum requests per second per namespace, "+
		"excluding renewals and releases; excess requests fail with BUSY (default unlimited)")
	f.Float64Var(&cfg.ClockDriftBound, "clock-drift-bound", DefaultClockDriftBound,
		"maximum clock drift, as the ratio between any two clock rates")
	f.BoolVar(&cfg.CheckQuorum, "check-quorum", true, "step down as leader after losing contact with a quorum")
	f.BoolVar(&cfg.LeaseReads, "lease-reads", false, "as leader, serve reads without a round trip to a quorum; "+
		"reads can be stale after a VM pause or if clocks exceed --clock-drift-bound")
	f.DurationVar(&cfg.ConnectTimeout, "connect-timeout", 0,
		"timeout for each attempt to connect to a peer (default half of --election-timeout-min)")
	f.DurationVar(&cfg.RequestTimeout, "request-timeout", 0,
		"timeout for a peer to accept a message (default half of --election-timeout-min, at least --connect-timeout)")
	f.Var((*flagvalue.OffDuration)(&cfg.TCPLinger), "tcp-linger",
		"how long to wait for unsent data when closing a peer connection")
	flagvalue.SizeVar(f, &cfg.TCPBlockSize, "tcp-block-size", "maximum bytes per write to a peer connection")
	f.IntVar(&cfg.PeerBacklog, "peer-backlog", 0,
		"number of peers that can handshake at once, with four connections each "+
			"(default the number of members, or 16 if --peers lists no other member)")
	f.IntVar(&cfg.PeerIPTTL, "peer-ip-ttl", 64, "IP time-to-live of packets sent to peers")
	f.DurationVar(&cfg.GracefulStopTimeout, "graceful-stop-timeout", 0,
		"how long each step of a shutdown waits for open connections: HTTP, NATS and peers; if unset, "+
			"NATS gets at least 500ms (default --election-timeout-min)")
	f.StringVar(&cfg.NATSListen, "nats-listen", "",
		"address to listen on for NATS clients (default "+DefaultNATSListen+")")
	f.StringVar(&cfg.NATSAdvertise, "nats-advertise", "",
		"NATS address to advertise to clients, as host:port (default --nats-listen)")
	f.StringVar(&cfg.NATSClusterListen, "nats-cluster-listen", "",
		"address to listen on for NATS routes from other members (default the peer address with port + 2000)")
	f.StringSliceVar(&cfg.NATSRoutes, "nats-routes", nil, "NATS route addresses of the other members, "+
		"as host:port,... (default the addresses in --peers with port + 2000)")
	f.StringVar(&cfg.NATSUsers, "nats-users", "",
		"users and permissions file for the embedded NATS server (see docs/security.md); if unset, "+
			"all clients have full access")
	f.BoolVar(&cfg.NATSVerifiedUsers, "nats-verified-users", false,
		"with external NATS or JWTs, accept admin requests on coord.as.v1.<user> and audit that user as verified; "+
			"first restrict these subjects (see docs/reference/access.md)")
	f.StringSliceVar(&flags.external, "nats-external", nil,
		"URLs of an external NATS cluster to use instead of the embedded server")
	f.StringVar(&cfg.SubjectPrefix, "subject-prefix", "", "prefix for all subjects, "+
		"to share an external NATS server with another cluster; clients must use the same prefix")
	f.StringVar(&cfg.NATSLogin.User, "nats-user", "",
		"user name for the external NATS server; set the password with --nats-password-file or $COORDD_NATS_PASSWORD")
	f.StringVar(&cfg.NATSLogin.PasswordFile, "nats-password-file", "", "file containing the password for --nats-user")
	f.StringVar(&cfg.NATSLogin.NKeyFile, "nats-nkey", "", "NKey seed file for the external NATS server")
	f.StringVar(&cfg.NATSLogin.CredsFile, "nats-creds", "", "credentials file for the external NATS server")
	f.StringVar(&cfg.NATSLogin.CAFile, "nats-ca", "",
		"CA certificate file for verifying the external NATS server (default the system CAs)")
	f.StringVar(&cfg.HTTPListen, "http-listen", DefaultHTTPListen,
		"address to listen on for the HTTP API, console, health checks and metrics")
	f.StringVar(&cfg.HTTPAdvertise, "http-advertise", "",
		"HTTP address to advertise in the status, which the console links to (default --http-listen)")
	f.StringSliceVar(&cfg.HTTPOrigins, "http-origins", nil,
		"additional browser origins allowed to use the HTTP API (CORS), as https://host,...")
	f.StringSliceVar(&cfg.HTTPTrustedProxies, "http-trusted-proxies", nil,
		"IP addresses or CIDR ranges of proxies whose X-Forwarded-For header is trusted")
	f.BoolVar(&flags.trustLocal, "http-trust-local", true,
		"exempt HTTP connections over loopback from TLS and client certificates; "+
			"set to false behind a local proxy or sidecar")
	f.StringVar(&cfg.ConsoleTokenFile, "console-token-file", "",
		"file with tokens for read-only HTTP access, one per line")
	f.StringVar(&cfg.ConsoleOperatorTokenFile, "console-operator-token-file", "",
		"file with tokens for operator HTTP access, one per line")
	f.StringVar(&cfg.NodeTLSCert, "node-tls-cert", "",
		"member certificate file, used for peer, NATS and HTTP traffic (see 'coordd pki')")
	f.StringVar(&cfg.NodeTLSKey, "node-tls-key", "",
		"private key file for --node-tls-cert; must be readable only by the node's user")
	f.StringVar(&cfg.NodeTLSCA, "node-tls-ca", "", "file with one or more CA certificates for verifying members")
	f.StringVar(&cfg.NodeTLSCADir, "node-tls-ca-dir", "", "directory whose *.crt files add CAs to --node-tls-ca")
	f.StringVar(&cfg.ClientTLSCA, "client-tls-ca", "",
		"file with the CAs of workload certificates, which log in as users of --nats-users")
	f.BoolVar(&cfg.Insecure, "insecure", false,
		"allow non-loopback listeners without TLS; with a certificate, allow both TLS and plaintext peers")
	f.BoolVar(&cfg.MetricsNames, "metrics-names", false,
		"export the names of users, and of unhealthy jobs and shard groups in all namespaces, as metric labels")
	f.BoolVar(&cfg.Pprof, "pprof", false, "serve Go profiles at /debug/pprof/ on the HTTP address")
	f.StringVar(&cfg.LogLevel, "log-level", "info", "log level: trace, debug, info, warn, error or off")
	f.StringVar(&cfg.LogFormat, "log-format", "text", "log format: text or json")
	addPeerTransportFlags(f, cfg)
	for name, words := range Choices {
		flagvalue.Enum(f.Lookup(name), words)
	}
	f.VisitAll(flagvalue.Strict)
	f.VisitAll(flagvalue.Trim)
	return flags
}

// addPeerTransportFlags defines the flags that select and tune the peer transport.
func addPeerTransportFlags(f *pflag.FlagSet, cfg *Config) {
	f.StringVar(&cfg.PeerTransport, "peer-transport", "tcp",
		"peer transport: tcp, udp (for nodes in the same rack) or http; must be the same on all members")
	flagvalue.SizeVar(f, &cfg.UDPDatagramSize, "udp-datagram-size",
		"base datagram size in bytes; must fit every network path; larger sizes are probed automatically")
	f.BoolVar(&cfg.UDPDontFragment, "udp-dont-fragment", true, "prevent IP fragmentation of datagrams")
	f.IntVar(&cfg.UDPClientBacklog, "udp-client-backlog", 0,
		"maximum MiB of appends to buffer per peer (default the number of CPUs)")
	flagvalue.Mebibytes(f.Lookup("udp-client-backlog"))
	f.StringVar(&cfg.UDPLocal, "udp-local", "0.0.0.0:0",
		"local UDP address; port 0 uses the --peer-listen port, and an empty host uses the --peer-listen host")
	f.StringVar(&cfg.HTTPVersion, "http-version", "auto",
		"HTTP version for requests to peers: 1, 2, or auto to use 2 with TLS and 1 without")
	f.DurationVar(&cfg.HTTPKeepAlive, "http-keepalive", 2*time.Minute, "idle timeout for HTTP connections to peers")
	f.BoolVar(&cfg.HTTPConnectionPerRequest, "http-connection-per-request", false,
		"close the HTTP connection to a peer after each response")
}

// Resolve updates the Config after all flags are set. Call [Config.Complete] next.
func (flags *Flags) Resolve() (err error) {
	f, cfg := flags.set, flags.Config
	if err := rejectZeros(f); err != nil {
		return err
	}
	cfg.Warnings = flags.likelyMistakes()
	for _, name := range []string{
		"nats-users", "nats-password-file", "nats-nkey", "nats-creds", "nats-ca", "node-tls-cert",
		"node-tls-key", "node-tls-ca", "client-tls-ca",
	} {
		if f.Lookup(name).Value.String() == "-" {
			return Errorf("", "invalid --%s: must be a file, not - (standard input): use /dev/stdin", name)
		}
	}
	if err := cfg.checkShellSyntax(); err != nil {
		return err
	}
	cfg.StandbyOff = f.Changed("standby") && !cfg.Standby
	if !f.Changed("cluster") {
		cfg.Cluster = "" // use the name stored in the data directory, if any
	}
	if f.Changed("election-timeout-min") && !f.Changed("election-timeout-max") {
		cfg.ElectionTimeoutMax = 0 // derived from the minimum
	}
	cfg.HTTPDistrustLocal = !flags.trustLocal
	cfg.NATSExternal = strings.Join(flags.external, ",")
	cfg.Peers, err = ParsePeers(flags.peers)
	return err
}

// rejectZeros rejects an explicit 0 for settings where the daemon treats 0 as unset.
func rejectZeros(f *pflag.FlagSet) error {
	for _, name := range []string{
		"election-timeout-min", "election-timeout-max", "heartbeat-threshold", "clock-drift-bound",
		"warmup-rounds", "http-keepalive", "compaction-bytes", "compaction-entries",
	} {
		if v := f.Lookup(name).Value.String(); f.Changed(name) && (v == "0" || v == "0s") {
			return Errorf("", "invalid --%s: must not be 0", name)
		}
	}
	return nil
}
