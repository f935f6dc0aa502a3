package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/files"
)

func serveCommand() *cobra.Command {
	cmd, _, _ := newServe()
	return cmd
}

// newServe returns the command, the settings that its flags fill, and what completes and checks these.
func newServe() (cmd *cobra.Command, cfg *config.Config, complete func() error) {
	cmd = &cobra.Command{
		Use:   "serve",
		Short: "Run one node",
		Long: "Run one node. Without --peers and --join it is a cluster by itself, which others can join; with --peers, equal on\n" +
			"every member, it is one of a static start; with --join it announces itself to a cluster that runs, and votes when it\n" +
			"has caught up.\n\n" +
			"All three are about an empty data directory: one that holds a member goes on as that member, and takes from them no more\n" +
			"than addresses at which the others may be found, where the recorded ones don't answer.\n\n" +
			"Each node embeds a NATS server; the servers find each other at the peers' hosts and ports + 2000,\n" +
			"unless --nats-cluster-listen and --nats-routes say otherwise.\n\n" +
			"SIGTERM or Ctrl-C: hand over leadership, drain NATS, stop; exit code 0. Another one, a second later or more, stops at once.\n" +
			"SIGHUP: read again log-level, metadata and phi-threshold in the file of --config, the files of the certificates, and that\n" +
			"of --nats-users. All of it is taken, or nothing; the log says what was wrong, and what becomes of other settings.",
		Example: "  coordd serve --name n1 --data-dir /var/lib/coordd --peers n1=10.0.0.1:8410,n2=10.0.0.2:8410,n3=10.0.0.3:8410 --insecure\n" +
			"  coordd serve --name n4 --data-dir /var/lib/coordd --peer-listen 10.0.0.4:8410 --join 10.0.0.1:8410,10.0.0.2:8410 --insecure",
		Args:        exactly(0),
		Annotations: map[string]string{annotationInterrupt: "own"},
	}
	cfg = &config.Config{JournalMemory: 10 << 20}
	var (
		peers    []string
		external []string
		parentFD int
	)
	f := cmd.Flags()
	f.StringVar(&cfg.Name, "name", "", "the member's name (default that of the member in --data-dir, else the host's)")
	f.StringVar(&cfg.Cluster, "cluster", "coordd", "the cluster's name, equal on all members")
	f.StringVar(&cfg.DataDir, "data-dir", "", "where the log is kept (default NAME.coordd)")
	f.StringSliceVar(&peers, "peers", nil, "members of a static start, n1=host:port,n2=…; without it the node starts alone")
	f.StringVar(&cfg.PeerListen, "peer-listen", "", "where peers are listened for (default the address in --peers, or "+config.DefaultPeerListen+")")
	f.StringVar(&cfg.PeerAdvertise, "peer-advertise", "", "where peers reach this node (default the address in --peers)")
	f.StringSliceVar(&cfg.Join, "join", nil, "addresses of members of a running cluster to announce this node to, host:port,…")
	f.BoolVar(&cfg.Standby, "standby", false, "vote and acknowledge, but never lead")
	metadataVar(f, &cfg.Metadata, "metadata", "the member's metadata, k=v,…, shown by member ls")
	f.IntVar(&cfg.WarmupRounds, "warmup-rounds", 10, "rounds of catching up that a joining member gets before it stays a learner")
	f.StringVar(&cfg.FailureDetector, "failure-detector", "off", "off, or phi: the leader removes members that have failed, never below three voters")
	f.Float64Var(&cfg.PhiThreshold, "phi-threshold", 16, "suspicion at which the phi failure detector takes a member for failed")
	f.StringVar(&cfg.Compaction, "compaction", "background", "how the log is cut: background, foreground or sequential")
	f.Var((*byteSize)(&cfg.JournalMemory), "journal-memory", "what answers to other members may take in memory, for repeats")
	f.DurationVar(&cfg.JournalExpiry, "journal-expiry", 10e9, "how long an answer to another member is remembered, for repeats")
	f.BoolVar(&cfg.LeaveOnStop, "leave-on-stop", false, "leave the cluster at an orderly stop")
	f.DurationVar(&cfg.ElectionTimeoutMin, "election-timeout-min", 150e6, "shortest time without a leader before an election")
	f.DurationVar(&cfg.ElectionTimeoutMax, "election-timeout-max", 300e6, "longest time without a leader before an election (2 × min if only that is given)")
	f.Float64Var(&cfg.HeartbeatThreshold, "heartbeat-threshold", 0.5, "period of heartbeats as a share of the minimum election timeout")
	f.Float64Var(&cfg.ClientRate, "client-rate", 0, "requests a second that the leader takes of one client, keepalives aside; more get BUSY (0: no bound)")
	f.Float64Var(&cfg.ClockDriftBound, "clock-drift-bound", config.DefaultClockDriftBound, "bound on the ratio of the speeds of any two clocks")
	f.BoolVar(&cfg.CheckQuorum, "check-quorum", true, "a leader without its majority steps down")
	f.DurationVar(&cfg.ConnectTimeout, "connect-timeout", 0, "limit of one try to connect to a peer (default half of --election-timeout-min)")
	f.DurationVar(&cfg.RequestTimeout, "request-timeout", 0, "how long a peer may leave a message untaken (default half of --election-timeout-min, but no less than --connect-timeout)")
	f.Var((*offDuration)(&cfg.TCPLinger), "tcp-linger", "how long closing a peer connection waits for unsent bytes, or off")
	f.IntVar(&cfg.TCPBlockSize, "tcp-block-size", 65535, "bytes of peer connections given to the kernel at once")
	f.IntVar(&cfg.PeerBacklog, "peer-backlog", 0, "peers that may shake hands at a time (default the number of members)")
	f.IntVar(&cfg.PeerIPTTL, "peer-ip-ttl", 64, "IP time to live towards peers")
	f.DurationVar(&cfg.GracefulStopTimeout, "graceful-stop-timeout", 0, "how long open connections get at a stop (default --election-timeout-min)")
	f.StringVar(&cfg.NATSListen, "nats-listen", "", "where the embedded NATS server takes clients (default "+config.DefaultNATSListen+")")
	f.StringVar(&cfg.NATSAdvertise, "nats-advertise", "", "where clients are told that this node's NATS server is, host:port (default --nats-listen)")
	f.StringVar(&cfg.NATSClusterListen, "nats-cluster-listen", "", "where it takes routes of the members' servers (default the peer address with port + 2000)")
	f.StringSliceVar(&cfg.NATSRoutes, "nats-routes", nil, "routes of the members' servers, host:port,… (default the addresses in --peers with port + 2000)")
	f.StringVar(&cfg.NATSUsers, "nats-users", "", "file with the users of the embedded NATS server and what they may do (docs/security.md); without it anybody may do everything")
	f.StringSliceVar(&external, "nats-external", nil, "URLs of an outside NATS instead of the embedded server")
	f.StringVar(&cfg.SubjectPrefix, "subject-prefix", "", "what all subjects on an outside NATS begin with, where another cluster uses it too; clients need the same")
	f.StringVar(&cfg.NATSLogin.User, "nats-user", "", "this node's user at the outside NATS; its password is in --nats-password-file or $COORDD_NATS_PASSWORD")
	f.StringVar(&cfg.NATSLogin.PasswordFile, "nats-password-file", "", "file with its password")
	f.StringVar(&cfg.NATSLogin.NKeyFile, "nats-nkey", "", "file with this node's nkey seed for the outside NATS")
	f.StringVar(&cfg.NATSLogin.CredsFile, "nats-creds", "", "file with this node's credentials for the outside NATS")
	f.StringVar(&cfg.NATSLogin.CAFile, "nats-ca", "", "file with the authority of the outside NATS's certificate (default those of the system)")
	f.StringVar(&cfg.HTTPListen, "http-listen", config.DefaultHTTPListen, "where the HTTP API, the console, health and metrics are served")
	f.StringVar(&cfg.HTTPAdvertise, "http-advertise", "", "where others reach the HTTP address (default --http-listen)")
	f.StringSliceVar(&cfg.HTTPOrigins, "http-origins", nil, "web pages that may use the HTTP API besides the node's own, https://host,…")
	f.StringSliceVar(&cfg.HTTPTrustedProxies, "http-trusted-proxies", nil, "proxies whose X-Forwarded-For header gives the address of an HTTP caller, IP or CIDR,…")
	f.StringVar(&cfg.ConsoleTokenFile, "console-token-file", "", "file with tokens, one a line, that let read over HTTP")
	f.StringVar(&cfg.ConsoleOperatorTokenFile, "console-operator-token-file", "", "file with tokens that let use operators' verbs over HTTP")
	f.StringVar(&cfg.NodeTLSCert, "node-tls-cert", "", "file with this member's certificate, for peers, NATS and HTTP alike (coordd pki makes one)")
	f.StringVar(&cfg.NodeTLSKey, "node-tls-key", "", "file with its key, which only this node's user may read")
	f.StringVar(&cfg.NodeTLSCA, "node-tls-ca", "", "file with the authority of the members' certificates, or several")
	f.BoolVar(&cfg.Insecure, "insecure", false, "allow listening beyond this machine without TLS; with a certificate, take and call members of both kinds")
	f.BoolVar(&cfg.Pprof, "pprof", false, "serve Go profiles under /debug/pprof/ on the HTTP address")
	f.StringVar(&cfg.LogLevel, "log-level", "info", "trace, debug, info, warn, error or off")
	f.StringVar(&cfg.LogFormat, "log-format", "text", "text or json")
	f.IntVar(&parentFD, "parent-fd", 0, "file descriptor of a pipe; its end ends the node")
	if err := f.MarkHidden("parent-fd"); err != nil {
		panic(err) // the flag stands above
	}
	completeValues(cmd, "failure-detector", "off", "phi")
	completeValues(cmd, "compaction", "background", "foreground", "sequential")
	completeValues(cmd, "log-level", logLevels...)
	completeValues(cmd, "log-format", "text", "json")
	addPeerTransportFlags(cmd, cfg)
	readStrictly(cmd)
	f.VisitAll(func(f *pflag.Flag) { // none of them has a meaning with spaces around it, which editors and Windows leave
		if f.Value.Type() == "string" {
			f.Value = reader{f.Value, func(text string) (string, error) { return text, nil }}
		}
	})

	// complete checks the settings all together, before anything begins.
	complete = func() error {
		if err := rejectZeros(f); err != nil {
			return err
		}
		for _, name := range []string{"nats-users", "nats-password-file", "nats-nkey", "nats-creds", "nats-ca", "node-tls-cert", "node-tls-key", "node-tls-ca"} {
			if f.Lookup(name).Value.String() == dash {
				return usagef("--%s: - is standard input, and this file is read again while the node runs: name a file", name)
			}
		}
		if !f.Changed("cluster") {
			cfg.Cluster = "" // the data directory may know
		}
		if f.Changed("election-timeout-min") && !f.Changed("election-timeout-max") {
			cfg.ElectionTimeoutMax = 0 // follows the minimum
		}
		names, empty := neverEmpty, givenEmpty(f, everyStart)
		if len(peers)+len(cfg.Join) > 0 { // one of the two is enough
			names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "peers" || name == "join" })
		} else {
			empty = append(empty, emptyFile(f)...)
		}
		if len(empty) > 0 {
			return usagef("%s: %w", strings.Join(empty, ", "), config.ErrGivenEmpty)
		}
		cfg.GivenEmpty = givenEmpty(f, names)
		cfg.NATSExternal = strings.Join(external, ",")
		if strings.Contains(cfg.NATSExternal, "@") && onCommandLine(f.Lookup("nats-external")) {
			return usagef("--nats-external: others see the arguments of a process; give --nats-user and --nats-password-file instead of a user in the URL")
		}
		cfg.NATSLogin.Password = os.Getenv("COORDD_NATS_PASSWORD")
		var err error
		if cfg.Peers, err = config.ParsePeers(peers); err != nil {
			return configFailure(err)
		}
		return configFailure(cfg.Complete())
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		signals, forget := catchSignals()
		defer forget()
		settings := newReloader(f)
		if err := complete(); err != nil {
			return err
		}
		releaseStartupMemory(cmd, cfg.Pprof)
		log := newLogQueue(cmd.ErrOrStderr())
		defer log.Close()
		d := daemon.New(*cfg, log)
		ctx, stop := serveSignals(cmd.Context(), signals, d, settings, log.Close)
		defer stop()
		if parentFD > 0 {
			if err := endWithParent(parentFD); err != nil {
				return err
			}
		}
		err := d.Run(ctx)
		if errors.Is(err, config.ErrGivenEmpty) {
			return usagef("%w", err)
		}
		return err
	}
	return cmd, cfg, complete
}

// releaseStartupMemory lets go of what a node would carry all its life for nothing: the other commands, and a profile of its
// allocations that nobody can ask for.
func releaseStartupMemory(serve *cobra.Command, profiled bool) {
	root := serve.Root()
	for _, other := range slices.Clone(root.Commands()) {
		if other != serve {
			root.RemoveCommand(other)
		}
	}
	if !profiled {
		runtime.MemProfileRate = 0
	}
}

// neverEmpty are settings that mean nothing when they are empty. Those of everyStart count on a member's directory as well: who may come in,
// through which NATS, and the file that may say so. The others don't, or the directory knows better.
var (
	everyStart = []string{"config", "nats-external", "nats-users", "node-tls-cert", "node-tls-key", "node-tls-ca"}
	neverEmpty = append([]string{"name", "cluster", "data-dir", "peers", "join", "nats-routes"}, everyStart...)
)

// givenEmpty names those of some settings that were given and are empty, where a node that takes it for left out would be another one than
// was meant: alone, with another name, with a NATS server of its own, or open to everybody. Most often a variable of a script or a template
// is not set.
func givenEmpty(f *pflag.FlagSet, names []string) (how []string) {
	for _, name := range names {
		flag := f.Lookup(name)
		if flag == nil { // --config belongs to the root command
			continue
		}
		value, inEnvironment := os.LookupEnv(envName(name))
		list, isList := flag.Value.(pflag.SliceValue)
		switch {
		case !flag.Changed && inEnvironment && value == "":
			how = append(how, "$"+envName(name))
		case !flag.Changed, isList && len(list.GetSlice()) > 0, !isList && flag.Value.String() != "":
		case onCommandLine(flag):
			how = append(how, "--"+name)
		default:
			how = append(how, flag.Annotations[annotationFilled]...)
		}
	}
	return how
}

// emptyFile names the file of --config if nothing is in it.
func emptyFile(f *pflag.FlagSet) (how []string) {
	path := configPath(f, os.Getenv)
	if path == "" {
		return nil
	}
	if text, err := readInput(path); err == nil && len(bytes.TrimSpace(files.DecodeText(text))) == 0 {
		how = append(how, "the configuration file "+path)
	}
	return how
}

var logLevels = []string{"trace", "debug", "info", "warn", "error", "off"}

// rejectZeros refuses a 0 where it means to the daemon that nothing was said.
func rejectZeros(f *pflag.FlagSet) error {
	for _, name := range []string{"election-timeout-min", "election-timeout-max", "heartbeat-threshold", "clock-drift-bound", "warmup-rounds", "http-keepalive"} {
		if v := f.Lookup(name).Value.String(); f.Changed(name) && (v == "0" || v == "0s") {
			return usagef("--%s: 0 is not a value for it", name)
		}
	}
	return nil
}

// configFailure is a mistake in how the node was called, unless it passes by itself: who starts it again then gets on.
func configFailure(err error) error {
	var c *config.Error
	if errors.As(err, &c) && !c.Passes() {
		return usagef("%w", err)
	}
	return localFailure(err)
}

// endWithParent ends this process when the pipe's other end is closed, in whatever way that came about.
// There is nobody left to hand anything to, so it does not wait for an orderly stop: the log is durable.
func endWithParent(fd int) error {
	pipe := os.NewFile(uintptr(fd), "parent")
	if pipe == nil {
		return usagef("--parent-fd: %d is not an open file", fd)
	}
	if _, err := pipe.Stat(); err != nil {
		return usagef("--parent-fd: %d is not an open file", fd)
	}
	go func() {
		_, _ = io.Copy(io.Discard, pipe) // any end is the end
		fmt.Fprintln(os.Stderr, "the process that started this node has ended")
		os.Exit(exitError)
	}()
	return nil
}

// byteSize is a number of bytes, written with or without KiB, MiB or GiB.
type byteSize int64

func (b *byteSize) Type() string { return "bytes" }

func (b *byteSize) String() string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if n := int64(1) << (30 - 10*i); int64(*b) >= n && int64(*b)%n == 0 {
			return strconv.FormatInt(int64(*b)/n, 10) + unit
		}
	}
	return strconv.FormatInt(int64(*b), 10)
}

func (b *byteSize) Set(s string) error {
	s = strings.ToLower(strings.ReplaceAll(s, " ", ""))
	shift := 0
	for unit, by := range map[string]int{"kib": 10, "mib": 20, "gib": 30} {
		if rest, ok := strings.CutSuffix(s, unit); ok {
			s, shift = rest, by
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64>>shift {
		return errors.New("must be a number of bytes like 65536, 64KiB, 10MiB or 1GiB")
	}
	*b = byteSize(n << shift)
	return nil
}

// offDuration is a duration that may also be off.
type offDuration time.Duration

func (d *offDuration) Type() string { return "duration|off" }

func (d *offDuration) String() string {
	if *d == 0 {
		return "off"
	}
	return time.Duration(*d).String()
}

func (d *offDuration) Set(s string) error {
	s = strings.TrimSpace(s)
	if strings.EqualFold(s, "off") {
		*d = 0
		return nil
	}
	v, err := parseDuration(s)
	if err != nil {
		return fmt.Errorf("%w; or off", err)
	}
	if v <= 0 {
		err = errors.New("must be positive, or off")
	}
	*d = offDuration(v)
	return err
}

// addPeerTransportFlags declares what the members' messages travel by.
func addPeerTransportFlags(cmd *cobra.Command, cfg *config.Config) {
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
	completeValues(cmd, "peer-transport", config.PeerTransports...)
}
