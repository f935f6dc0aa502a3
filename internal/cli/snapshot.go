package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/config"
	"github.com/coordd/coordd/internal/datadir"
	"github.com/coordd/coordd/pkg/client"
)

func snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Save, look at and restore the state of a cluster",
		Long: "A snapshot is a file with everything that a cluster knows: locks, sessions, sequences, members, and the time of\n" +
			"the cluster's clock. Each block of it has a checksum.",
		Example: "  coordd snapshot save backup.snap\n  coordd snapshot inspect backup.snap\n" +
			"  coordd snapshot restore backup.snap --name n1 --data-dir /var/lib/coordd --domain 40001",
	}
	parentCommand(cmd)
	cmd.AddCommand(snapshotSaveCommand(), snapshotInspectCommand(), snapshotRestoreCommand())
	return cmd
}

func snapshotSaveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save the state as of now, checked, into a file", Args: exactly(1),
		Long: "Ask the leader for a snapshot as of now and write it to FILE. It has everything that was acknowledged before the\n" +
			"command began. FILE is there only when the whole snapshot was received and each checksum is right; an older FILE\n" +
			"stays until then. With - for FILE the snapshot goes to standard output, and what it holds is shown on standard error.",
		Example: "  coordd snapshot save backup.snap\n  coordd snapshot save - | gzip > backup.snap.gz",
	}
	c := addClientFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.check(); err != nil {
			return err
		}
		file := args[0]
		if file == dash {
			if err := rejectTerminal(cmd.OutOrStdout(), "a snapshot"); err != nil {
				return err
			}
			dir, err := os.MkdirTemp("", "coordd-*")
			if err != nil {
				return err
			}
			defer os.RemoveAll(dir)
			file = filepath.Join(dir, "snapshot")
		}
		if err := replaceable(file); err != nil {
			return err
		}
		part := file + ".partial"
		bar := newProgress(cmd, *c.format)
		defer bar.end()
		if err := c.connected(cmd, func(cl *client.Client) error { return fetchSnapshot(cmd.Context(), cl.Operator(), part, bar.bytes) }); err != nil {
			return errors.Join(err, removeIfThere(part))
		}
		s, err := datadir.Inspect(part, bar.bytes)
		bar.end()
		if err == nil {
			err = os.Rename(part, file)
		}
		if err == nil {
			err = syncDir(filepath.Dir(file))
		}
		if err != nil {
			return errors.Join(fmt.Errorf("snapshot of the leader: %w", err), removeIfThere(part))
		}
		s.File = args[0]
		if args[0] != dash {
			return printSnapshot(cmd.OutOrStdout(), *c.format, s)
		}
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		_ = os.RemoveAll(filepath.Dir(file)) // now: whoever reads the output may go away, and this process ends with that
		if _, err := io.Copy(cmd.OutOrStdout(), f); err != nil {
			return fmt.Errorf("write the snapshot to standard output: %w", err)
		}
		return printSnapshot(cmd.ErrOrStderr(), *c.format, s)
	}
	return cmd
}

// replaceable refuses what is no file: a directory, or a device like /dev/stdout, in whose place a file would stand.
func replaceable(path string) error {
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() {
		return localFailure(fmt.Errorf("%s is there and is no regular file: name another one, or - for standard output", path))
	}
	return nil // what else is wrong with it shows when it is written
}

func removeIfThere(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// fetchSnapshot gets a snapshot from the leader, and returns when it is on the disk.
func fetchSnapshot(ctx context.Context, o *client.Operator, path string, reported datadir.Progress) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := o.SaveSnapshot(ctx, f, func(got, size int64) { reported("receiving", got, size) })
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(size), f.Sync()); err != nil { // a first try may have been longer
		return fmt.Errorf("write %s: %w", path, err)
	}
	return f.Close()
}

func snapshotInspectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "inspect FILE", Short: "Check a snapshot file and show what it holds", Args: exactly(1),
		Long: "Check every checksum of a snapshot file, read the whole state that is in it, and show what it holds. A snapshot\n" +
			"that passes can be restored. - for FILE is standard input.",
		Example: "  coordd snapshot inspect backup.snap\n  zcat backup.snap.gz | coordd snapshot inspect -",
	}
	format := outputFlag(cmd, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, done, err := spooled(cmd.Context(), args[0], cmd.InOrStdin())
		if err != nil {
			return err
		}
		bar := newProgress(cmd, *format)
		s, err := datadir.Inspect(file, bar.bytes)
		bar.end()
		done()
		if err != nil {
			return localFailure(err)
		}
		s.File = args[0]
		return printSnapshot(cmd.OutOrStdout(), *format, s)
	}
	return cmd
}

// printSnapshot shows what a snapshot holds.
func printSnapshot(out io.Writer, format outputFormat, s *datadir.SnapshotSummary) error {
	if format != outputText {
		b, err := json.Marshal(s)
		if err != nil {
			return err
		}
		return writeDocument(out, format, b)
	}
	rows := [][]string{
		{"file", s.File}, {"size", bytesText(uint64(s.Size))}, {"cluster ID", s.ClusterID},
		{"index", fmt.Sprint(s.Index)}, {"term", fmt.Sprint(s.Term)}, {"cluster time", time.Duration(s.Time).Round(time.Millisecond).String()},
		{"wall clock", s.Wall}, {"domain", fmt.Sprint(s.Domain)}, {"fence", fmt.Sprint(s.Fence)},
		{"sessions", fmt.Sprint(s.Sessions)}, {"locks", fmt.Sprint(s.Locks)}, {"waiters", fmt.Sprint(s.Waiters)}, {"sequences", fmt.Sprint(s.Sequences)},
		{"numbers reserved", fmt.Sprint(s.Reserved)}, {"worker pools", fmt.Sprint(s.Pools)}, {"highest clock", s.ClockSeen}, {"timestamps below", stampText(s.Stamps)},
	}
	for _, m := range s.Members {
		rows = append(rows, []string{"member", m.Name + " " + m.Role + " " + m.Address})
	}
	return table(out, []string{"WHAT", "VALUE"}, rows)
}

// stampText writes the end of the timestamps that are used up, nothing if there were none.
func stampText(ns int64) string {
	if ns == 0 {
		return ""
	}
	return strconv.FormatInt(ns, 10)
}

func counted(n uint64, one, many string) string {
	return fmt.Sprintf("%d %s", n, plural(int(min(n, 2)), one, many))
}

func snapshotRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE --data-dir DIR --name NAME --domain N", Short: "Make the data directory of a new cluster's first member", Args: exactly(1),
		Long: "Make a new data directory from a snapshot: the first member of a new cluster, which has the old one's locks,\n" +
			"sessions and sequences. The new cluster is another one than the old: it has a cluster ID, an ID domain and fences\n" +
			"of its own, so that nothing it gives out was given before, even if one file is restored twice. Nothing expires\n" +
			"before its clients had time to find it.\n\n" +
			"--domain is a number that no cluster of yours uses or used, up to 65535 and greater than the backup's (`snapshot\n" +
			"inspect` shows it). Choose one above 32767: new clusters never have those, and MariaDB accepts all their UUIDs. The\n" +
			"machine's clock must be right. Clients of the old cluster must be restarted or reconnect.\n\n" +
			"What has no domain waits until you say where to go on, once the old cluster is stopped: sequences of bare numbers for\n" +
			"`seq advance`, timestamps for `worker accept-clock`, worker pools for `worker confirm`. UUIDs go on at once.\n\n" +
			"Then start it, and let the other members join, each with an empty directory. - for FILE is standard input.",
		Example: "  coordd snapshot restore backup.snap --name n1 --cluster prod --data-dir /var/lib/coordd --domain 40001\n" +
			"  coordd serve --name n1 --cluster prod --data-dir /var/lib/coordd --peer-listen 10.0.0.1:8410 --insecure",
	}
	var o datadir.RestoreOptions
	f := cmd.Flags()
	f.StringVar(&o.DataDir, "data-dir", "", "the directory to make; it must be empty or absent")
	f.StringVar(&o.Name, "name", "", "the member's name")
	f.StringVar(&o.Cluster, "cluster", "coordd", "the cluster's name, as serve is given it")
	f.StringVar(&o.Address, "peer-advertise", config.DefaultPeerListen, "where later members will reach this one; serve may change it")
	f.Uint16Var(&o.Domain, "domain", 0, "ID domain of the new cluster, greater than the backup's, up to 65535, never used before")
	forThisCall(f, "domain")
	format := outputFlag(cmd, f)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for flag, v := range map[string]bool{"data-dir": o.DataDir == "", "name": o.Name == "", "domain": !f.Changed("domain")} {
			if v {
				return usagef("snapshot restore needs --data-dir, --name and --domain; --%s is missing (`coordd snapshot restore --help`)", flag)
			}
		}
		if o.Cluster == "" {
			return usagef("--cluster: %w", config.ErrGivenEmpty)
		}
		file, done, err := spooled(cmd.Context(), args[0], cmd.InOrStdin())
		if err != nil {
			return err
		}
		o.File = file
		bar := newProgress(cmd, *format)
		o.Progress = bar.bytes
		r, err := datadir.Restore(cmd.Context(), o)
		bar.end()
		done()
		if err != nil {
			return configFailure(err)
		}
		return printNewCluster(cmd, *format, r)
	}
	return cmd
}

// printNewCluster says what a restore or a recovery made.
func printNewCluster(cmd *cobra.Command, format outputFormat, r *datadir.NewCluster) error {
	if format != outputText {
		b, err := json.Marshal(r)
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), format, b)
	}
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "%s holds member %s of the new cluster %s, as of entry %d: domain %d, fences from %d on\n", r.DataDir, r.Name, r.ClusterID, r.Index, r.Domain, r.Fence+1)
	if r.Backup != "" {
		fmt.Fprintf(out, "what it replaced is kept in %s\n", r.Backup)
	}
	fmt.Fprintf(out, "start it with: coordd serve --name %s --cluster %s --data-dir %s …\n", r.Name, r.Cluster, r.DataDir)
	address, port, err := net.SplitHostPort(r.Address)
	onlyHere := err == nil && (address == "localhost" || net.ParseIP(address).IsLoopback())
	if address = r.Address; onlyHere {
		address = "HOST:" + port
	}
	fmt.Fprintf(out, "then let others join it, each with an empty directory: coordd serve --name … --cluster %s --join %s …\n", r.Cluster, address)
	if onlyHere {
		fmt.Fprintf(out, "HOST is this machine as the others reach it; the member above needs --peer-listen %s for that, since %s is reached from here alone\n", address, r.Address)
	}
	fmt.Fprint(out, "\nUUIDs go on at once. What has no room for the domain waits (RESTORED), because nobody knows what the old cluster gave after\n"+
		"this state. Stop the old cluster and whoever draws from it; then, with the new one running, say where to go on:\n"+
		"  timestamps      coordd worker accept-clock    (first: it also says that a clock far ahead of this state's is right)\n")
	fmt.Fprintf(out, "  %-14s  coordd worker confirm POOL --floor TIME --old-cluster-stopped    for each of `coordd worker ls`, or one of any name\n", counted(r.Pools, "worker pool", "worker pools"))
	fmt.Fprintf(out, "  %-14s  coordd seq advance NAME --to N    N is the highest issued number plus the step, for each of `coordd seq ls` that gives bare numbers\n", counted(r.Sequences, "sequence", "sequences"))
	fmt.Fprint(out, "\nRestart or reconnect all clients: the new cluster rejects clients of the old one with WRONG_CLUSTER.\n")
	if problem := domainProblem(uint32(r.Domain)); problem != "" {
		fmt.Fprintf(out, "\nWarning: %s; %s.\n", problem, domainAdvice)
	}
	return nil
}

func memberRecoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "recover --data-dir DIR --accept-loss", Short: "Go on alone with one stopped member's data, where a majority is lost", Args: exactly(0),
		Long: "Turn the data directory of one stopped member into the first member of a new cluster. For when a majority of the\n" +
			"members is lost for good: what only they had acknowledged is lost, which is why --accept-loss is asked for. Make sure\n" +
			"that no other member of the old cluster runs or will be started again, and take the member that has the highest term\n" +
			"and index (its log says so at its start).\n\n" +
			"The new cluster has a cluster ID, an ID domain and fences of its own, as after a restore; bare numbers, worker pools and\n" +
			"timestamps wait for `seq advance`, `worker confirm` and `worker accept-clock` as they do there. What the directory held is\n" +
			"kept inside it, in before-recover-…; remove that when all is well.\n\n" +
			"Where a majority of the other members answers at the recorded addresses, nothing is changed (exit code 1): there, use\n" +
			"member replace. --force goes on all the same.",
		Example: "  coordd member recover --data-dir /var/lib/coordd --accept-loss",
	}
	var o datadir.RecoverOptions
	f := cmd.Flags()
	f.StringVar(&o.DataDir, "data-dir", "", "the stopped member's directory")
	f.BoolVar(&o.AcceptLoss, "accept-loss", false, "accept that what this member does not have is lost")
	f.StringVar(&o.Address, "peer-advertise", "", "where later members will reach this one (default as before); serve may change it")
	f.Uint16Var(&o.Domain, "domain", 0, "ID domain of the new cluster, greater than the member's, up to 65535, never used before (default drawn at random)")
	f.BoolVar(&o.Force, "force", false, "go on even if a majority of the other members answers")
	forThisCall(f, "accept-loss", "domain", "force")
	format := outputFlag(cmd, f)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.DataDir == "" {
			return usagef("member recover needs --data-dir, the directory of a stopped member")
		}
		if !o.AcceptLoss {
			return usagef("member recover gives up whatever only the other members have; if they are lost for good, say so with --accept-loss. Nothing was changed")
		}
		r, err := datadir.Recover(cmd.Context(), o)
		if err != nil {
			return configFailure(err)
		}
		return printNewCluster(cmd, *format, r)
	}
	return cmd
}
