package cli

import (
	"slices"

	"github.com/spf13/cobra"
)

// helpGroup is a titled list of commands or flags, in display order.
type helpGroup struct {
	title string
	names []string
}

// commandGroups maps a command path to the groups of its subcommands.
var commandGroups = map[string][]helpGroup{
	"coordd": {
		{"Server", []string{"serve", "dev"}},
		{"Coordination", []string{"lock", "job", "election", "shard", "session"}},
		{"ID", []string{"id", "seq", "worker"}},
		{"Cluster Management", []string{"status", "member", "leader", "quota", "fence", "snapshot", "upgrade", "pki"}},
		{"Diagnostic", []string{"check", "drill", "bench", "errors"}},
		{"Utility", []string{"version", "completion", "man"}},
	},
}

// flagGroups maps a command path to the groups of its flags.
var flagGroups = map[string][]helpGroup{
	"coordd serve": {
		{"Member", []string{"name", "cluster", "data-dir", "metadata", "standby"}},
		{"Clustering", []string{"peers", "join", "peer-listen", "peer-advertise", "leave-on-stop", "shutdown-delay",
			"warmup-rounds", "failure-detector", "phi-threshold"}},
		{"Client", []string{"nats-listen", "nats-advertise", "http-listen", "http-advertise", "http-origins",
			"http-trusted-proxies", "client-rate", "namespace-rate"}},
		{"Security",
			[]string{"node-tls-cert", "node-tls-key", "node-tls-ca", "node-tls-ca-dir", "client-tls-ca",
				"insecure", "nats-users",
				"console-token-file", "console-operator-token-file", "http-trust-local"}},
		{"Logging and Profiling", []string{"log-level", "log-format", "metrics-names", "pprof"}},
		{"Embedded NATS Clustering", []string{"nats-cluster-listen", "nats-routes"}},
		{"External NATS", []string{"nats-external", "subject-prefix", "nats-user", "nats-password-file", "nats-verified-users",
			"nats-nkey", "nats-creds", "nats-ca"}},
		{"Raft Tuning", []string{"election-timeout-min", "election-timeout-max", "heartbeat-threshold",
			"check-quorum", "clock-drift-bound", "lease-reads", "compaction", "compaction-bytes",
			"compaction-entries"}},
		{"Peer Transport", []string{"peer-transport", "connect-timeout", "request-timeout", "graceful-stop-timeout",
			"peer-backlog", "peer-ip-ttl", "journal-memory", "journal-expiry", "tcp-block-size", "tcp-linger"}},
		{"UDP Peer Transport", []string{"udp-local", "udp-datagram-size", "udp-dont-fragment", "udp-client-backlog"}},
		{"HTTP Peer Transport", []string{"http-version", "http-keepalive", "http-connection-per-request"}},
	},
}

// helpEntry is a command or flag with its description.
type helpEntry struct{ name, label, text string }

// helpSection holds the entries of one group. The title is empty if the command has no groups.
type helpSection struct {
	title   string
	entries []helpEntry
}

// otherGroup is the title for ungrouped entries, such as --help.
const otherGroup = "Other"

// commandSections returns the visible subcommands of cmd by group.
func commandSections(cmd *cobra.Command) []helpSection {
	var entries []helpEntry
	for _, c := range shownCommands(cmd) {
		entries = append(entries, helpEntry{c.Name(), c.Name(), c.Short})
	}
	return sections(entries, commandGroups[cmd.CommandPath()])
}

// flagSections returns the visible flags of cmd by group, excluding inherited flags.
func flagSections(cmd *cobra.Command) []helpSection {
	return sections(flagEntries(cmd.LocalFlags()), flagGroups[cmd.CommandPath()])
}

// inheritedSections returns the flags that cmd inherits, as at most one untitled section.
func inheritedSections(cmd *cobra.Command) []helpSection {
	return sections(flagEntries(cmd.InheritedFlags()), nil)
}

// sections distributes entries over groups, and omits empty sections.
func sections(entries []helpEntry, groups []helpGroup) (all []helpSection) {
	rest := helpSection{entries: slices.Clone(entries)}
	for _, g := range groups {
		s := helpSection{title: g.title}
		for _, name := range g.names {
			if i := slices.IndexFunc(rest.entries, func(e helpEntry) bool { return e.name == name }); i >= 0 {
				s.entries = append(s.entries, rest.entries[i])
				rest.entries = slices.Delete(rest.entries, i, i+1)
			}
		}
		all = append(all, s)
		rest.title = otherGroup
	}
	return slices.DeleteFunc(append(all, rest), func(s helpSection) bool { return len(s.entries) == 0 })
}
