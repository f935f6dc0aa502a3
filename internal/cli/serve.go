package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
)

func serveCommand() *cobra.Command {
	cmd, _, _ := newServe()
	// Cobra never frees a completion, and a running node calls newServe for every check.
	for name, words := range config.Choices {
		completeValues(cmd, name, words...)
	}
	return cmd
}

// newServe returns the serve command, the configuration populated by its flags, and a function that
// applies defaults and validates the configuration.
func newServe() (cmd *cobra.Command, cfg *config.Config, complete func() error) {
	cmd = &cobra.Command{
		Use:   "serve",
		Short: "Run a coordd node",
		Long: "Run a coordd node.\n\n" +
			"With an empty data directory, the node starts in one of three modes:\n" +
			"  (default)  bootstrap a single-node cluster that other nodes can join\n" +
			"  --peers    bootstrap a static cluster; use the same list on every member\n" +
			"  --join     join a running cluster, and become a voter after catching up\n\n" +
			"With both flags, all nodes can share one configuration: a node in --peers\n" +
			"bootstraps unless it finds that the cluster exists, and any other node joins.\n\n" +
			"With an existing data directory, the node resumes as the member stored there.\n" +
			"--peers and --join then only supply fallback addresses for members whose\n" +
			"stored addresses are unreachable. The only member of a cluster exits if it\n" +
			"finds an older or larger cluster at those addresses.\n\n" +
			"Each node embeds a NATS server. The servers connect to each other on the peer\n" +
			"port + 2000, unless --nats-cluster-listen and --nats-routes are set.\n\n" +
			"The node reloads changed certificates, users and tokens within 10 seconds. It\n" +
			"reads a pipe, such as --config <(envsubst < coordd.tmpl), only at the start.\n\n" +
			"Signals:\n" +
			"  SIGTERM, SIGINT  Transfer leadership, drain NATS and exit with code 0.\n" +
			"                   Another signal, at least a second later, exits immediately.\n" +
			"  SIGHUP           Reload the certificates, the --nats-users file, and the\n" +
			"                   log-level, metadata and phi-threshold settings in the\n" +
			"                   --config file. Each valid file applies by itself. The\n" +
			"                   settings apply only if the node could start again. Errors\n" +
			"                   and changes to other settings are logged.",
		Example: "  # Run a single node on loopback\n" +
			"  coordd serve --name n1 --data-dir /var/lib/coordd\n\n" +
			"  # Bootstrap a three-node cluster without TLS; repeat for n2 and n3\n" +
			"  coordd serve --name n1 --data-dir /var/lib/coordd --peers " +
			"n1=10.0.0.1:8410,n2=10.0.0.2:8410,n3=10.0.0.3:8410 --insecure\n\n" +
			"  # Join a running cluster\n" +
			"  coordd serve --name n4 --data-dir /var/lib/coordd --peer-listen 10.0.0.4:8410 --join " +
			"10.0.0.1:8410,10.0.0.2:8410 --insecure\n\n" +
			"  # Find the cluster through DNS SRV records, resolved again at every attempt\n" +
			"  coordd serve --name n4 --data-dir /var/lib/coordd --peer-listen 10.0.0.4:8410 --join " +
			"_coordd._tcp.example.com --insecure",
		Args:        exactly(0),
		Annotations: map[string]string{annotationInterrupt: "own"},
	}
	f := cmd.Flags()
	flags := config.NewFlags(f)
	cfg = flags.Config
	var parentFD int
	f.IntVar(&parentFD, "parent-fd", 0, "file descriptor of a pipe; the node exits when the pipe is closed")
	if err := f.MarkHidden("parent-fd"); err != nil {
		panic(err) // cannot happen: defined above
	}
	useStrictFlagValues(cmd)

	// complete validates the combined settings before the node starts.
	complete = func() error {
		if err := flags.Resolve(); err != nil {
			return configFailure(err)
		}
		cfg.Warnings = append(cfg.Warnings, fileWarnings(f)...)
		names, empty := nonEmptySettings, describeEmptySettings(f, perStartSettings)
		if len(cfg.Peers)+len(cfg.Join) > 0 { // --peers may be empty if --join is set, and vice versa
			names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
				return name == "peers" || name == "join"
			})
		} else {
			empty = append(empty, describeEmptyConfig(f)...)
		}
		if len(empty) > 0 {
			return usagef("%s: %w", strings.Join(empty, ", "), config.ErrGivenEmpty)
		}
		cfg.GivenEmpty = describeEmptySettings(f, names)
		if strings.Contains(cfg.NATSExternal, "@") && onCommandLine(f.Lookup("nats-external")) {
			return usagef("invalid --nats-external: other users can see credentials on the command line; " +
				"use --nats-user and --nats-password-file instead")
		}
		cfg.NATSLogin.Password = os.Getenv("COORDD_NATS_PASSWORD")
		return configFailure(cfg.Complete())
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		signals, stopSignals := catchSignals()
		defer stopSignals()
		settings := newReloader(f)
		stopExiting := func() {}
		if len(cfg.PipedSettings()) > 0 { // complete waits for each pipe's writer
			stopExiting = supervise.ExitOnSignal()
		}
		err := complete()
		stopExiting()
		cfg.Warnings = append(cfg.Warnings, misspelledVariables(cmd)...)
		if err != nil {
			for _, warning := range cfg.Warnings { // may explain the error
				warningPrinter(cmd)(warning)
			}
			return err
		}
		releaseStartupMemory(cmd, cfg.Pprof)
		log := newLogQueue(cmd.ErrOrStderr(), cfg.LogFormat == "json")
		defer log.Close()
		d := daemon.New(*cfg, log)
		d.ReadConfig = settings.nextConfig
		ctx, stop := serveSignals(cmd.Context(), signals, d, settings, log.Close)
		defer stop()
		if parentFD > 0 {
			if err := exitWithParent(parentFD); err != nil {
				return err
			}
		}
		err = d.Run(ctx)
		if errors.Is(err, config.ErrGivenEmpty) {
			return usagef("%w", err)
		}
		return err
	}
	return cmd, cfg, complete
}

// releaseStartupMemory frees memory that a running node does not use: the other command definitions
// and, unless --pprof is set, the allocation profile.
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

// nonEmptySettings lists the settings that must not be set to an empty value. The perStartSettings
// subset covers access control, the NATS server and the configuration file, and is enforced on
// every start. The remaining settings apply only at bootstrap or are stored in the data directory.
var (
	perStartSettings = []string{"config", "nats-external", "nats-users", "node-tls-cert", "node-tls-key", "node-tls-ca"}
	nonEmptySettings = append([]string{"name", "cluster", "data-dir", "peers", "join", "nats-routes"},
		perStartSettings...)
)

// describeEmptySettings returns the sources of the named settings that are set but empty, usually
// because of an unset variable in a script or template. Treating them as unset would start a
// different node than intended: standalone, misnamed, with an embedded NATS server, or without
// access control.
func describeEmptySettings(f *pflag.FlagSet, names []string) (descriptions []string) {
	for _, name := range names {
		flag := f.Lookup(name)
		if flag == nil { // --config belongs to the root command
			continue
		}
		value, inEnvironment := os.LookupEnv(envName(name))
		list, isList := flag.Value.(pflag.SliceValue)
		switch {
		case !flag.Changed && inEnvironment && value == "":
			descriptions = append(descriptions, "$"+envName(name))
		case !flag.Changed, isList && len(list.GetSlice()) > 0, !isList && flag.Value.String() != "":
		case onCommandLine(flag):
			descriptions = append(descriptions, "--"+name)
		default:
			descriptions = append(descriptions, flag.Annotations[annotationFilled]...)
		}
	}
	return descriptions
}

// describeEmptyConfig describes the --config file if the file is empty, and returns nil otherwise.
func describeEmptyConfig(f *pflag.FlagSet) (descriptions []string) {
	path := configPath(f, os.Getenv)
	if path == "" {
		return nil
	}
	if isEmptyConfig(path) {
		descriptions = append(descriptions, "the configuration file "+path)
	}
	return descriptions
}

// configFailure maps a configuration error to a usage error, unless the error is transient and a
// restart may succeed.
func configFailure(err error) error {
	var c *config.Error
	if errors.As(err, &c) && !c.Transient() {
		return usagef("%w", err)
	}
	return localFailure(err)
}

// exitWithParent exits the process when the other end of the pipe is closed. It skips the graceful
// shutdown: the other nodes are exiting too, and the log is durable.
func exitWithParent(fd int) error {
	pipe := os.NewFile(uintptr(fd), "parent")
	if pipe == nil {
		return usagef("invalid --parent-fd %d: not an open file descriptor", fd)
	}
	if _, err := pipe.Stat(); err != nil {
		return usagef("invalid --parent-fd %d: not an open file descriptor", fd)
	}
	go func() {
		_, _ = io.Copy(io.Discard, pipe) // treat a read error like EOF
		fmt.Fprintln(os.Stderr, "parent process exited; stopping the node")
		os.Exit(exitError)
	}()
	return nil
}
