package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/cli/backup"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func snapshotSaveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save a verified snapshot of the cluster to a file", Args: exactly(1),
		Long: "Download a snapshot from the leader and save it to FILE. The snapshot includes\n" +
			"every write acknowledged before the command started. FILE is created or replaced\n" +
			"only after the download is complete and all checksums are verified. If FILE\n" +
			"holds a snapshot of another cluster, that snapshot is kept as FILE.CLUSTER_ID.\n\n" +
			"If FILE is -, the snapshot is written to stdout and its summary to stderr.\n\n" +
			"A snapshot in the format of a later release is saved with a warning. Its\n" +
			"checksums are verified, but inspecting or restoring it requires that release.\n\n" +
			"With --keep N, FILE is an existing directory. The snapshot is saved there as\n" +
			"coordd-TIME.snap. Then damaged and old files of that form are deleted until N\n" +
			"remain; on a full volume, they are deleted first. The newest backup of every\n" +
			"cluster ID always remains, and so do files that this release cannot verify. Use\n" +
			"one directory per cluster.",
		Example: "  coordd snapshot save backup.snap\n  coordd snapshot save - | gzip > backup.snap.gz\n" +
			"  coordd snapshot save /var/backups/coordd --keep 24",
	}
	c := addClientFlags(cmd)
	keep := cmd.Flags().Int("keep", 0, "treat FILE as a directory, and retain this many snapshots in it")
	commandLineOnly(cmd.Flags(), "keep")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.check(); err != nil {
			return err
		}
		target := args[0]
		if cmd.Flags().Changed("keep") {
			if *keep < 1 {
				return usagef("invalid --keep %d: must be at least 1", *keep)
			}
			if info, err := os.Stat(target); target == dash || err != nil || !info.IsDir() {
				return usagef("--keep requires an existing directory, and %s is not one", target)
			}
		} else if err := checkSnapshotTarget(cmd, target); err != nil {
			return err
		}
		return c.withClient(cmd, func(cl *client.Client) error {
			saved, err := saveSnapshot(cmd, cl.Operator(), *c.format, target, *keep)
			if saved == nil {
				return err
			}
			warnOfNewerFormat(cmd, saved)
			if target != dash { // the reader of a pipe may still fail to store the snapshot
				if err := confirmBackup(cmd.Context(), cl.Operator(), saved); err != nil {
					warningPrinter(cmd)(
						fmt.Sprintf("the snapshot is saved, but the cluster's backup metric may be outdated: %v", err))
				}
			}
			return errors.Join(err, printSnapshot(summaryOutput(cmd, target), *c.format, saved))
		})
	}
	return cmd
}

// saveSnapshot returns a summary if the snapshot was saved, even if a later step failed.
func saveSnapshot(
	cmd *cobra.Command, o *client.Operator, format outputFormat, target string, keep int,
) (*datadir.SnapshotSummary, error) {
	bar := newProgress(cmd, format)
	defer bar.end()
	saver := backup.Saver{
		Download: o.SaveSnapshot,
		Progress: func(got, size int64) { bar.showBytes("receiving", got, size) },
		Warn: func(message string) {
			bar.end()
			warningPrinter(cmd)(message)
		},
	}
	switch {
	case keep > 0:
		return saver.ToDirectory(cmd.Context(), target, keep)
	case target != dash:
		return saver.ToFile(cmd.Context(), target)
	}
	spool, err := unlinkedTempFile()
	if err != nil { // the spool is optional
		return saver.ToStream(cmd.Context(), cmd.OutOrStdout(), nil)
	}
	defer spool.Close()
	return saver.ToStream(cmd.Context(), cmd.OutOrStdout(), spool)
}

// confirmBackup notifies the cluster that a backup is stored.
func confirmBackup(ctx context.Context, o *client.Operator, saved *datadir.SnapshotSummary) error {
	request := &coorddv1.SnapshotSaveRequest{Stored: true, Cluster: saved.ClusterID}
	err := o.Do(ctx, verb.SnapshotSave.Name, "", request, new(coorddv1.SnapshotSaveReply))
	if codeOf(err) == coorddv1.CodeBadRequest {
		return nil // releases up to 0.3.0 have neither the field nor the metric
	}
	return err
}
