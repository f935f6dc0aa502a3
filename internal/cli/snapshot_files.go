package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/cli/backup"
	"github.com/coordd/coordd/internal/daemon/datadir"
)

func snapshotListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls DIR",
		Aliases: []string{"list"},
		Short:   "List and verify the snapshots in a directory",
		Args:    exactly(1),
		Long: "Verify every checksum and record of the files in DIR, without loading their\n" +
			"state into memory. TIME is the time of a snapshot's last entry. STATUS is:\n" +
			"  valid        the file is intact\n" +
			"  newer        the checksums match, but only a later release can restore it\n" +
			"  damaged      the file is truncated, or a checksum does not match\n" +
			"  unsupported  this release cannot verify the format\n" +
			"  unreadable   reading the file failed\n" +
			"  foreign      the file is not a snapshot, or is compressed or encrypted\n\n" +
			"If DIR is a file, the command exits with code 1 unless that file is valid.",
		Example:           "  coordd snapshot ls /var/backups/coordd\n  coordd snapshot ls backup.snap",
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
	}
	format := outputFlag(cmd, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		info, err := os.Stat(args[0])
		if err != nil {
			return localFailure(files.Explain(err))
		}
		if !info.IsDir() {
			file, invalid := backup.Check(cmd.Context(), args[0])
			if err := printBackups(cmd.OutOrStdout(), *format, []backup.File{file}); err != nil {
				return err
			}
			return localFailure(invalid)
		}
		list, err := backup.List(cmd.Context(), args[0])
		if err != nil {
			return localFailure(err)
		}
		for _, file := range list {
			needsNoDetail := file.Status == backup.Valid || file.Status == backup.Newer || file.Status == backup.Foreign
			if *format == outputText && !needsNoDetail {
				warningPrinter(cmd)(file.Problem)
			}
		}
		return printBackups(cmd.OutOrStdout(), *format, list)
	}
	return cmd
}

func printBackups(out io.Writer, format outputFormat, list []backup.File) error {
	if format != outputText {
		b, err := json.Marshal(map[string]any{"snapshots": list})
		if err != nil {
			return err
		}
		return writeDocument(out, format, b)
	}
	known := func(n uint64) string {
		if n == 0 {
			return ""
		}
		return fmt.Sprint(n)
	}
	var rows [][]string
	for _, f := range list {
		if wall, err := time.Parse(time.RFC3339Nano, f.Wall); err == nil {
			f.Wall = wall.Format(time.RFC3339)
		}
		rows = append(rows, []string{filepath.Base(f.Path), f.ClusterID, f.Wall, known(f.Index),
			known(uint64(f.Domain)), bytesText(uint64(f.Size)), string(f.Status)})
	}
	return table(out, []string{"FILE", "CLUSTER", "TIME", "INDEX", "DOMAIN", "SIZE", "STATUS"}, rows)
}

func snapshotCopyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cp FILE TARGET", Short: "Verify and copy a snapshot file", Args: exactly(2),
		Long: "Copy a snapshot, for example into or out of a container without a shell. The\n" +
			"file TARGET appears only after all checksums are verified. If TARGET exists, the\n" +
			"command changes nothing, and succeeds only if the contents are identical. A\n" +
			"snapshot in the format of a later release is copied with a warning.\n\n" +
			"If FILE is -, read from stdin. If TARGET is -, the snapshot is written to\n" +
			"stdout and its summary to stderr.",
		Example: "  coordd snapshot cp - /backup/offsite.snap < backup.snap\n" +
			"  coordd snapshot cp /backup/offsite.snap - > backup.snap",
	}
	format := outputFlag(cmd, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkSnapshotTarget(cmd, args[1]); err != nil {
			return err
		}
		copied, err := copySnapshot(cmd, args[0], args[1])
		if err != nil {
			return localFailure(err)
		}
		warnOfNewerFormat(cmd, copied)
		copied.File = args[1]
		return printSnapshot(summaryOutput(cmd, args[1]), *format, copied)
	}
	return cmd
}

func copySnapshot(cmd *cobra.Command, source, target string) (*datadir.SnapshotSummary, error) {
	ctx := cmd.Context()
	if isStream(source) {
		in := cancelableInput(cmd, source)
		defer in.Close()
		if target == dash {
			return datadir.Verify(ctx, io.TeeReader(in, cmd.OutOrStdout()), source)
		}
		return backup.CopyIn(ctx, target, in, source, warningPrinter(cmd))
	}
	if info, err := os.Stat(source); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; use - for standard input", source)
	}
	f, err := os.Open(source)
	if err != nil {
		return nil, files.Explain(err)
	}
	defer f.Close()
	if target == dash {
		return backup.CopyOut(ctx, cmd.OutOrStdout(), f)
	}
	return backup.CopyIn(ctx, target, f, source, warningPrinter(cmd))
}

// checkSnapshotTarget returns an error if a snapshot must not be written to target.
func checkSnapshotTarget(cmd *cobra.Command, target string) error {
	if target == dash {
		return rejectTerminal(cmd.OutOrStdout(), "a snapshot")
	}
	return checkReplaceable(target)
}

// summaryOutput returns the stream for the summary of a snapshot that was written to target.
func summaryOutput(cmd *cobra.Command, target string) io.Writer {
	if target == dash {
		return cmd.ErrOrStderr()
	}
	return cmd.OutOrStdout()
}
