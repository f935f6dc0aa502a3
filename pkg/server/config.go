package server

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/pkg/transport"
)

// Config configures a node. Only DataDir is required. Start resolves relative paths once, so the
// program may change its working directory afterwards. Start rejects a path with syntax that only a
// shell or systemd expands, such as ~, $NAME, $(command) or %h, unless that path exists as written.
//
// With an empty data directory, the node bootstraps the cluster in Peers, joins the cluster in
// Join, or else bootstraps a single-node cluster. With an existing data directory, the node resumes
// as the member stored there.
type Config struct {
	// Name is the member's name. The default is the name stored in DataDir, or else the host name.
	Name string
	// DataDir is the directory for the log and snapshots. Start creates it if necessary.
	DataDir string
	// Peers lists all initial members as "name=host:port". Use the same list on every member.
	Peers []string
	// Join lists peer addresses of a running cluster to join. With both Peers and Join, a node in
	// Peers bootstraps unless it finds that the cluster exists, and any other node joins.
	Join []string
	// PeerListen is the host:port for traffic between members. The default is this member's address
	// in Peers, or else 127.0.0.1:8410. NATS routes use this port + 2000.
	PeerListen string

	// Settings holds any other setting of `coordd serve`. A key is a flag's name without the dashes,
	// and a value has the flag's syntax, as in "election-timeout-min": "500ms".
	//
	// Two defaults differ: the node opens no HTTP listener unless "http-listen" is set, and
	// "nats-listen" is a free loopback port.
	Settings map[string]string

	// Logger receives the node's log. By default, nothing is logged.
	Logger hclog.Logger
	// Registerer, if set, receives the node's metrics until the node has stopped. They do not include
	// those of the Go runtime or the process. To share a registry between nodes, give each node a
	// label with [prometheus.WrapRegistererWith].
	Registerer prometheus.Registerer
	// Transport, if set, carries the traffic between members instead of the built-in transports,
	// whose settings, including TLS, do not apply to it. Peers or PeerListen must give its address.
	// The transport must not have been started. The node closes it, even if Start fails.
	Transport transport.Transport
}

// fieldBySetting maps the settings that Config.Settings rejects to the field that replaces them.
var fieldBySetting = map[string]string{"name": "Name", "data-dir": "DataDir", "peers": "Peers", "join": "Join",
	"peer-listen": "PeerListen", "log-level": "Logger", "log-format": "Logger"}

// resolve validates c, with the parsers, defaults and rules of `coordd serve`.
func (c *Config) resolve() (*config.Config, error) {
	if strings.TrimSpace(c.DataDir) == "" {
		return nil, errors.New("Config.DataDir is required")
	}
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags := config.NewFlags(set)
	cfg := flags.Config
	cfg.Embedded = true
	cfg.HTTPListen = ""
	values := map[string]string{"name": c.Name, "data-dir": c.DataDir, "peer-listen": c.PeerListen,
		"peers": strings.Join(c.Peers, ","), "join": strings.Join(c.Join, ",")}
	for _, key := range slices.Sorted(maps.Keys(c.Settings)) {
		values[key] = c.Settings[key]
		switch {
		case fieldBySetting[key] != "":
			return nil, fmt.Errorf("invalid key %q in Config.Settings: use Config.%s", key, fieldBySetting[key])
		case set.Lookup(key) == nil:
			return nil, fmt.Errorf("unknown key %q in Config.Settings: "+
				"must be a flag of `coordd serve`, without the dashes", key)
		case strings.TrimSpace(values[key]) == "": // an empty "nats-users" would disable authentication
			return nil, config.Errorf(key, "%w", config.ErrGivenEmpty)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if values[key] == "" {
			continue
		}
		if err := set.Set(key, values[key]); err != nil {
			return nil, config.Errorf(key, "invalid value %q: %w", values[key], flagvalue.Cause(err))
		}
	}
	if err := flags.Resolve(); err != nil {
		return nil, err
	}
	switch {
	// Splitting an unset variable yields such a list. Each copy of the program would then bootstrap
	// its own cluster, and grant the same locks.
	case len(c.Peers)+len(c.Join) > 0 && len(cfg.Peers)+len(cfg.Join) == 0:
		return nil, errors.New("Config.Peers and Config.Join contain only empty entries: " +
			"list the members, or omit both for a single node")
	case c.Transport != nil && set.Changed("peer-transport"):
		return nil, config.Errorf("peer-transport", "cannot be combined with Config.Transport")
	}
	if err := cfg.ResolvePaths(); err != nil {
		return nil, err
	}
	if err := cfg.Complete(); err != nil { // clears Peers if this node is not listed
		return nil, err
	}
	if c.Transport != nil && len(cfg.Peers) == 0 && (c.PeerListen == "" || strings.HasSuffix(c.PeerListen, ":0")) {
		return nil, errors.New("Config.Transport requires its address, with a fixed port, " +
			"in Config.Peers or Config.PeerListen")
	}
	return cfg, nil
}
