package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/pkg/client"
)

func snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Save, inspect and restore snapshots, and compact the log",
		Long: "Save, inspect and restore snapshots, and compact the log.\n\n" +
			"A snapshot file contains the complete state of a cluster: locks, sessions,\n" +
			"sequences, members and cluster time. Each block is protected by a checksum.",
		Example: "  coordd snapshot save backup.snap\n  coordd snapshot inspect backup.snap\n" +
			"  coordd snapshot restore backup.snap --name n1 --data-dir /var/lib/coordd",
	}
	parentCommand(cmd)
	cmd.AddCommand(snapshotSaveCommand(), snapshotListCommand(), snapshotCopyCommand(), snapshotInspectCommand(),
		snapshotRestoreCommand(), snapshotCompactCommand())
	return cmd
}

// checkReplaceable returns an error if path exists and is not a regular file, or if its directory is
// missing. A directory or a device such as /dev/stdout must not be replaced by a file.
func checkReplaceable(path string) error {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return localFailure(
			fmt.Errorf("%s exists and is not a regular file; choose another path, or - for standard output", path))
	}
	if err := files.CheckDirectoryOf(path); err != nil {
		return localFailure(fmt.Errorf("cannot write %s: %w", path, err))
	}
	return nil // other problems surface when the file is written
}

func snapshotCompactCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "compact [NAME]", Short: "Take a snapshot and compact the log now", Args: atMost(1),
		Long: "Take a snapshot and compact the log on the member NAME, or on all members if\n" +
			"NAME is omitted. The members keep serving requests.\n\n" +
			"A member retains its last 10,000 entries, up to 16 MiB, and the leader also\n" +
			"retains entries that a lagging follower needs. A short log does not shrink.\n\n" +
			"If a member is unreachable or fails, the others still compact their logs, and\n" +
			"the command exits with code 1.",
		Example: "  coordd snapshot compact\n  coordd snapshot compact n2",
	}
	c := addClientFlags(cmd)
	cmd.ValidArgsFunction = completeMember(c)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 && args[0] == "" { // probably an unset variable
			return usagef("NAME must not be empty; omit it to compact the logs of all members")
		}
		return runRequest(c,
			cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SnapshotCompactReply, error) {
				return o.Compact(ctx, &coorddv1.SnapshotCompactRequest{Member: strings.Join(args, "")})
			}, func(r *coorddv1.SnapshotCompactReply) error {
				var rows [][]string
				for _, l := range r.GetLogs() {
					rows = append(rows, []string{l.GetName(), fmt.Sprint(l.GetSnapshotIndex()),
						fmt.Sprint(l.GetRemovedEntries()), fmt.Sprint(l.GetLogEntries())})
				}
				return table(cmd.OutOrStdout(), []string{"NAME", "SNAPSHOT", "REMOVED", "LOG"}, rows)
			})
	}
	return cmd
}

func snapshotInspectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "inspect FILE", Short: "Verify a snapshot file and summarize its contents", Args: exactly(1),
		Long: "Verify all checksums in a snapshot file, load its state, and print a summary. A\n" +
			"snapshot that passes can be restored. If FILE is -, read from stdin.\n\n" +
			"Loading needs about as much memory as a node. `coordd snapshot ls` verifies a\n" +
			"file without loading the state.",
		Example: "  coordd snapshot inspect backup.snap\n  zcat backup.snap.gz | coordd snapshot inspect -",
	}
	format := outputFlag(cmd, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := inspectSnapshot(cmd, args[0], *format)
		if err != nil {
			return localFailure(err)
		}
		return printSnapshot(cmd.OutOrStdout(), *format, s)
	}
	return cmd
}

func inspectSnapshot(cmd *cobra.Command, file string, format outputFormat) (*datadir.SnapshotSummary, error) {
	if isStream(file) {
		in := cancelableInput(cmd, file)
		defer in.Close()
		return datadir.InspectStream(in, file)
	}
	bar := newProgress(cmd, format)
	defer bar.end()
	return datadir.Inspect(file, bar.showBytes)
}

// printSnapshot prints a snapshot summary.
func printSnapshot(out io.Writer, format outputFormat, s *datadir.SnapshotSummary) error {
	if format != outputText {
		b, err := marshalSnapshot(s)
		if err != nil {
			return err
		}
		return writeDocument(out, format, b)
	}
	rows := [][]string{
		{"file", s.File}, {"size", bytesText(uint64(s.Size))}, {"cluster ID", s.ClusterID},
		{"index", fmt.Sprint(s.Index)}, {"term", fmt.Sprint(s.Term)},
		{"cluster time", time.Duration(s.Time).Round(time.Millisecond).String()},
	}
	stateRows := [][]string{
		{"wall clock", s.Wall}, {"domain", fmt.Sprint(s.Domain)}, {"fence", fmt.Sprint(s.Fence)},
		{"sessions", fmt.Sprint(s.Sessions)}, {"locks", fmt.Sprint(s.Locks)}, {"waiters", fmt.Sprint(s.Waiters)},
		{"sequences", fmt.Sprint(s.Sequences)}, {"numbers reserved", fmt.Sprint(s.Reserved)}, {"worker pools",
			fmt.Sprint(s.Pools)}, {"highest clock", s.ClockSeen}, {"timestamps below", timestampBoundText(s.Stamps)},
	}
	if s.NewerFormat != 0 {
		rows = append(rows, []string{"newer format", fmt.Sprint(s.NewerFormat)})
		for _, row := range stateRows {
			row[1] = "unknown"
		}
	}
	rows = append(rows, stateRows...)
	for _, m := range s.Members {
		rows = append(rows, []string{"member", m.Name + " " + m.Role + " " + m.Address})
	}
	return table(out, []string{"WHAT", "VALUE"}, rows)
}

// marshalSnapshot encodes a summary as JSON, and omits the fields that a newer format hides.
func marshalSnapshot(s *datadir.SnapshotSummary) ([]byte, error) {
	if s.NewerFormat == 0 {
		return json.Marshal(s)
	}
	return json.Marshal(struct {
		File        string                   `json:"file"`
		Size        int64                    `json:"size,string"`
		ClusterID   string                   `json:"cluster_id"`
		Index       uint64                   `json:"index,string"`
		Term        uint64                   `json:"term,string"`
		Time        int64                    `json:"time,string"`
		Members     []datadir.SnapshotMember `json:"members"`
		NewerFormat uint16                   `json:"newer_format"`
	}{s.File, s.Size, s.ClusterID, s.Index, s.Term, s.Time, s.Members, s.NewerFormat})
}

// warnOfNewerFormat prints a warning if this release has stored a snapshot that it cannot restore.
func warnOfNewerFormat(cmd *cobra.Command, s *datadir.SnapshotSummary) {
	if s.NewerFormat != 0 {
		warningPrinter(cmd)(fmt.Sprintf("the snapshot's checksums match, but its format %d is newer than this "+
			"release; upgrade coordd to inspect or restore the snapshot", s.NewerFormat))
	}
}

// timestampBoundText formats the upper bound of the issued timestamps, or returns "" if none were
// issued.
func timestampBoundText(ns int64) string {
	if ns == 0 {
		return ""
	}
	return strconv.FormatInt(ns, 10)
}

func countText(n uint64, one, many string) string {
	return fmt.Sprintf("%d %s", n, plural(int(min(n, 2)), one, many))
}

// The help for the ID domain of a restore or recovery.
const (
	domainUsage = "ID domain of the new cluster: greater than the old one, at most 65535, and never used before " +
		"(default automatic)"
	domainHelp = "The fencing tokens and the domain derive from this host's clock, which must be\n" +
		"correct. The domain is greater than the old one and than 32767, so MariaDB\n" +
		"accepts all its UUIDs. Two restores or recoveries that are more than an hour\n" +
		"apart get the same domain about once in 4,000 cases. To exclude that, assign\n" +
		"the domains yourself with --domain."
)

func snapshotRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE --data-dir DIR --name NAME",
		Short: "Restore a snapshot as the first member of a new cluster",
		Args:  exactly(1),
		Long: "Create a data directory from a snapshot, for the first member of a new cluster.\n" +
			"Run the command on one host only. Start that member, then join the other\n" +
			"members with empty data directories.\n" +
			"If FILE is -, read from stdin. After an interruption, run the command again.\n\n" +
			"The new cluster keeps the locks, sessions and sequences, but gets a new\n" +
			"cluster ID, ID domain and range of fencing tokens, also if the same file is\n" +
			"restored twice. Nothing expires before clients have had time to find the new\n" +
			"cluster. Clients of the old cluster must restart or reconnect.\n\n" +
			domainHelp + "\n\n" +
			"UUIDs are available immediately. IDs that do not include the domain are blocked\n" +
			"until you stop the old cluster and run:\n" +
			"  coordd worker accept-clock  for timestamps\n" +
			"  coordd worker confirm       for worker pools\n" +
			"  coordd seq advance          for sequences that issue integer IDs",
		Example: "  coordd snapshot restore backup.snap --name n1 --cluster prod --data-dir /var/lib/coordd\n" +
			"  coordd serve --name n1 --cluster prod --data-dir /var/lib/coordd --peer-listen 10.0.0.1:8410 --insecure",
	}
	var o datadir.RestoreOptions
	f := cmd.Flags()
	f.StringVar(&o.DataDir, "data-dir", "", "data directory to create; must be empty or not exist")
	f.StringVar(&o.Name, "name", "", "name of the first member")
	f.StringVar(&o.Cluster, "cluster", "coordd",
		"cluster name; must match the --cluster value passed to 'coordd serve'")
	f.StringVar(&o.Address, "peer-advertise", config.DefaultPeerListen,
		"peer address to advertise to joining members; 'coordd serve' can override it")
	f.Uint16Var(&o.Domain, "domain", 0, domainUsage)
	commandLineOnly(f, "domain")
	format := outputFlag(cmd, f)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for flag, missing := range map[string]bool{"data-dir": o.DataDir == "", "name": o.Name == ""} {
			if missing {
				return usagef("snapshot restore requires --data-dir and --name (missing: --%s)", flag)
			}
		}
		if f.Changed("domain") && o.Domain == 0 {
			return usagef("--domain: ID domain must be between 1 and 65535, got 0; omit the flag for an automatic domain")
		}
		if o.Cluster == "" {
			return usagef("--cluster: %w", config.ErrGivenEmpty)
		}
		o.File = args[0]
		if isStream(o.File) {
			in := cancelableInput(cmd, o.File)
			defer in.Close()
			o.Input = in
		}
		bar := newProgress(cmd, *format)
		o.Progress = bar.showBytes
		r, err := datadir.Restore(cmd.Context(), o)
		bar.end()
		if err != nil {
			return configFailure(err)
		}
		auditNewCluster(cmd, *format, audit.Fields{"verb", "snapshot.restore"}.Text("file", o.File), r)
		return printNewCluster(cmd, *format, r)
	}
	return cmd
}

// printNewCluster prints the result of a restore or recovery, and the next steps.
func printNewCluster(cmd *cobra.Command, format outputFormat, r *datadir.NewCluster) error {
	if format != outputText {
		b, err := json.Marshal(r)
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), format, b)
	}
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "%s now contains member %s of the new cluster %s (index %d, domain %d, first fence %d)\n",
		r.DataDir, r.Name, r.ClusterID, r.Index, r.Domain, r.Fence+1)
	if r.Backup != "" {
		fmt.Fprintf(out, "The previous data was moved to %s\n", r.Backup)
	}
	fmt.Fprintf(out, "\nStart this member:\n  coordd serve --name %s --cluster %s --data-dir %s …\n",
		r.Name, r.Cluster, r.DataDir)
	address, port, err := net.SplitHostPort(r.Address)
	isLoopback := err == nil && (address == "localhost" || net.ParseIP(address).IsLoopback())
	address = r.Address
	if isLoopback {
		address = "HOST:" + port
	}
	fmt.Fprintf(out, "Then start each other member with an empty data directory:\n"+
		"  coordd serve --name … --cluster %s --join %s …\n", r.Cluster, address)
	if isLoopback {
		fmt.Fprintf(out, "HOST is the address at which the other members reach this host. "+
			"Start the first member with\n--peer-listen %s, because %s is a loopback address.\n", address, r.Address)
	}
	fmt.Fprint(out,
		"\nUUIDs are available immediately. IDs that do not include the domain are blocked (RESTORED), because\n"+
			"the old cluster may have issued more of them. Stop the old cluster and its clients, start the new\n"+
			"cluster, and run:\n"+
			"  timestamps      coordd worker accept-clock    (run first: "+
			"also accepts a clock far ahead of the restored state)\n")
	fmt.Fprintf(out, "  %-14s  coordd worker confirm POOL --floor TIME --old-cluster-stopped    (for each pool in "+
		"`coordd worker ls`; if none, use any name)\n", countText(r.Pools, "worker pool", "worker pools"))
	fmt.Fprintf(out, "  %-14s  coordd seq advance NAME --to N    (for each sequence in `coordd seq ls` that issues "+
		"integer IDs; N is the highest issued number plus the step)\n", countText(r.Sequences, "sequence", "sequences"))
	fmt.Fprint(out,
		"\nRestart or reconnect all clients: the new cluster rejects clients of the old one with WRONG_CLUSTER.\n")
	if problem := domainProblem(uint32(r.Domain)); problem != "" {
		fmt.Fprintf(out, "\nWarning: %s; %s.\n", problem, domainAdvice)
	}
	return nil
}

func memberRecoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR --accept-loss",
		Short: "Start a new cluster from one member after losing quorum",
		Args:  exactly(0),
		Long: "Convert the data directory of a stopped member into the first member of a new\n" +
			"cluster. Use this only if a majority of the members is permanently lost. Writes\n" +
			"stored only on the lost members are discarded. To confirm, pass\n" +
			"--accept-loss.\n\n" +
			"Make sure that no other member of the old cluster is running or will be\n" +
			"restarted. Choose the member with the highest term and then last_index in\n" +
			"`coordd status -o json`, which works without a quorum.\n\n" +
			"Like a cluster restored from a snapshot, the new cluster has a new cluster ID,\n" +
			"ID domain and range of fencing tokens. Integer IDs, worker pools and timestamps\n" +
			"are blocked until you run `seq advance`, `worker confirm` and\n" +
			"`worker accept-clock`. The previous data is kept in a before-recover-*\n" +
			"subdirectory; remove it once the cluster is healthy.\n\n" +
			domainHelp + "\n\n" +
			"If a majority of the other members is reachable at the recorded addresses, the\n" +
			"command changes nothing and exits with code 1. Use `coordd member replace` in\n" +
			"that case, or --force to skip this check.",
		Example: "  coordd member recover --data-dir /var/lib/coordd --accept-loss",
	}
	var o datadir.RecoverOptions
	f := cmd.Flags()
	f.StringVar(&o.DataDir, "data-dir", "", "data directory of the stopped member")
	f.BoolVar(&o.AcceptLoss, "accept-loss", false, "acknowledge that writes missing from this member will be lost")
	f.StringVar(&o.Address, "peer-advertise", "",
		"peer address to advertise to joining members; 'coordd serve' can override it (default unchanged)")
	f.Uint16Var(&o.Domain, "domain", 0, domainUsage)
	f.BoolVar(&o.Force, "force", false, "proceed even if a majority of the other members is reachable")
	commandLineOnly(f, "accept-loss", "domain", "force")
	format := outputFlag(cmd, f)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.DataDir == "" {
			return usagef("member recover requires --data-dir, the data directory of a stopped member")
		}
		if !o.AcceptLoss {
			return usagef("member recover discards writes stored only on the other members; " +
				"if those members are permanently lost, confirm with --accept-loss (nothing was changed)")
		}
		o.Warn = warningPrinter(cmd)
		r, err := datadir.Recover(cmd.Context(), o)
		if err != nil {
			return configFailure(err)
		}
		auditNewCluster(cmd, *format, audit.Fields{"verb", "member.recover", "force", o.Force}, r)
		return printNewCluster(cmd, *format, r)
	}
	return cmd
}
