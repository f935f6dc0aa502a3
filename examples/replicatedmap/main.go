package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

const usage = `usage: replicatedmap tcp PORT [FOLDER]    run one member on this port
       replicatedmap udp PORT [FOLDER]    likewise, sending small messages over UDP
       replicatedmap http PORT [FOLDER]   likewise, over HTTP
       replicatedmap mem [FOLDER]         run all members in this process

tcp+ssl, udp+ssl and http+ssl use TLS with throwaway certificates.
tcp+tls, udp+tls and http+tls require --tls-cert, --tls-key and --tls-ca.
`

// httpOffset is added to a member's port to get its default HTTP port.
const httpOffset = 1000

// socketTransport matches the transports that run one member per process.
var socketTransport = regexp.MustCompile(`^(tcp|udp|http)(\+tls|\+ssl)?$`)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "replicatedmap:", err)
		os.Exit(1)
	}
}

// commandLine holds the parsed arguments and flags.
type commandLine struct {
	inMemory bool
	port     int

	datagrams, overHTTP  bool
	cert, key, authority string // TLS files
	throwaway            bool   // use throwaway certificates instead of the files
	tlsDir               string // holds the throwaway CA

	dataDir string
	members []int
	join    []int
	http    int
	verbose bool

	writeInterval time.Duration
	noReplace     bool
}

func parse(args []string) (l commandLine, err error) {
	flags := pflag.NewFlagSet("replicatedmap", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.IntSliceVar(&l.members, "members", []int{3262, 3263, 3264},
		"ports of the static members, used to bootstrap the cluster")
	flags.IntSliceVar(&l.join, "join", nil, "ports of existing cluster members to join through")
	flags.Func("http", "`port` of the HTTP server (default PORT + 1000)", func(text string) (err error) {
		l.http, err = strconv.Atoi(text) // decimal, like the other ports
		return err
	})
	flags.StringVar(&l.cert, "tls-cert", "", "member certificate file; enables TLS between members")
	flags.StringVar(&l.key, "tls-key", "", "private key file for --tls-cert")
	flags.StringVar(&l.authority, "tls-ca", "", "CA file used to verify member certificates")
	flags.StringVar(&l.tlsDir, "tls-dir", "",
		"`directory` in which the members share the throwaway CA (default in the user's cache directory)")
	flags.DurationVar(&l.writeInterval, "write-interval", 2*time.Second,
		"how often the leader increments "+counterKey+"; 0 disables the writes")
	flags.BoolVar(&l.noReplace, "no-replace", false,
		"reject a member that restarts without its log, as the library does")
	flags.BoolVarP(&l.verbose, "verbose", "v", false, "print the node's log to stderr")
	usageError := func(err error) (commandLine, error) {
		return l, fmt.Errorf("%w\n\n%s\n%s", err, usage, flags.FlagUsages())
	}
	if err := flags.Parse(args); err != nil {
		return usageError(err)
	}
	args = flags.Args()
	if secure := l.cert != ""; secure != (l.key != "") || secure != (l.authority != "") {
		return usageError(errors.New("--tls-cert, --tls-key and --tls-ca must be set together"))
	}
	if l.writeInterval < 0 {
		return usageError(fmt.Errorf("invalid --write-interval %s: must not be negative", l.writeInterval))
	}
	switch {
	case len(args) > 0 && len(args) <= 2 && (args[0] == "mem" || args[0] == "inmem"):
		l.inMemory = true
		l.dataDir = strings.Join(args[1:], "")
		if len(l.join) > 0 || l.http != 0 || l.cert != "" {
			return usageError(errors.New("--join, --http and the TLS flags require the tcp, udp or http transport"))
		}
	case len(args) >= 2 && len(args) <= 3 && socketTransport.MatchString(args[0]):
		name, security, _ := strings.Cut(args[0], "+")
		if security == "tls" && l.cert == "" {
			return usageError(fmt.Errorf(
				"%s requires --tls-cert, --tls-key and --tls-ca; use %s+ssl for throwaway certificates", args[0], name))
		}
		l.throwaway = security == "ssl" && l.cert == ""
		l.datagrams = name == "udp"
		l.overHTTP = name == "http"
		if l.port, err = strconv.Atoi(args[1]); err != nil || l.port < 1 || l.port > 65535 {
			return usageError(fmt.Errorf("invalid port %q", args[1]))
		}
		l.dataDir = strings.Join(args[2:], "")
		if len(l.join) == 0 && !slices.Contains(l.members, l.port) {
			return usageError(fmt.Errorf("port %d is not in the static member list %v; use --join PORT to add a member",
				l.port, l.members))
		}
	default:
		return usageError(errors.New("missing or invalid arguments"))
	}
	if l.tlsDir != "" && !l.throwaway {
		return usageError(
			errors.New("--tls-dir requires throwaway certificates: use a +ssl transport without --tls-cert"))
	}
	return l, nil
}

// run runs the members until ctx is canceled or a member fails.
func run(ctx context.Context, args []string, out io.Writer) error {
	l, err := parse(args)
	if err != nil {
		return err
	}
	var logger hclog.Logger
	if l.verbose {
		logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: os.Stderr})
	}
	all := []settings{l.singleMember()}
	if l.inMemory {
		all = l.inOneProcess()
	}
	shared := &terminal{to: out}
	var running []*member
	for _, s := range all {
		s.out = shared
		s.logger = logger
		s.writeInterval = l.writeInterval
		s.autoReplace = !l.noReplace
		m, err := l.open(s)
		if err != nil {
			return errors.Join(err, stopAll(running))
		}
		running = append(running, m)
	}
	failed := make(chan error, len(running))
	for _, m := range running {
		go func() {
			<-m.node.Done()
			failed <- m.node.Err()
		}()
	}
	select {
	case <-ctx.Done():
		return stopAll(running)
	case err := <-failed: // a fatal error stops the node completely
		return errors.Join(err, stopAll(running))
	}
}

func stopAll(running []*member) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, m := range running {
		err = errors.Join(err, m.stop(ctx))
	}
	return err
}

// open binds a member's HTTP port and then starts the member.
func (l *commandLine) open(s settings) (*member, error) {
	port := l.http
	if port == 0 {
		port = int(s.id) + httpOffset
	}
	var err error
	if s.web, err = net.Listen("tcp", loopback(port)); err != nil {
		return nil, err
	}
	if s.transport == nil {
		if s.transport, err = l.connect(&s); err != nil {
			return nil, errors.Join(err, s.web.Close())
		}
	}
	m, err := start(s)
	if err != nil {
		return nil, errors.Join(err, s.web.Close())
	}
	return m, nil
}

// singleMember returns the settings for a single-member process. The member must be in the static
// list or join a running cluster.
func (l *commandLine) singleMember() settings {
	s := settings{id: raft.MemberID(l.port), address: loopback(l.port), dataDir: l.dataDir}
	for _, p := range l.join {
		s.join = append(s.join, loopback(p))
	}
	if len(s.join) == 0 {
		s.members = static(l.members)
	}
	return s
}

// inOneProcess returns the settings for all static members, connected by an in-memory network.
func (l *commandLine) inOneProcess() (all []settings) {
	network := inmem.NewNetwork()
	for _, m := range static(l.members) {
		s := settings{id: m.ID, members: static(l.members), address: m.Address,
			transport: network.New(inmem.Config{Address: m.Address})}
		if l.dataDir != "" {
			s.dataDir = filepath.Join(l.dataDir, m.Name)
		}
		all = append(all, s)
	}
	return all
}

// static builds the member list, deriving each member's ID, name and address from its port.
func static(ports []int) (members []raft.Member) {
	for _, p := range ports {
		id := raft.MemberID(p)
		members = append(members, raft.Member{ID: id, Name: nameOf(id), Address: loopback(p)})
	}
	return members
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
