package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func upgradeCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "upgrade", Short: "Finish an upgrade of the cluster",
		Long: "An upgraded cluster keeps the formats of its previous release until an operator\n" +
			"finishes the upgrade. `coordd status` shows the release to which the cluster\n" +
			"can return.\n\n" +
			"finish requires operator permission (the subject coord.admin.v1.upgrade.finish)."}
	parentCommand(cmd)
	cmd.AddCommand(upgradeFinishCommand(addClientFlags(cmd)))
	return cmd
}

func upgradeFinishCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "finish", Short: "Enable the new formats and end the rollback", Args: exactly(0),
		Long: "Enable the formats and features of the release that the members run. This\n" +
			"cannot be undone: afterwards, earlier releases reject the cluster's data.\n\n" +
			"If a member runs an earlier release or does not respond, the command names that\n" +
			"member, changes nothing and exits with code 1. If the upgrade is already\n" +
			"finished, the command changes nothing and exits with code 0.",
		Example: "  coordd upgrade finish\n  coordd upgrade finish -o json",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.UpgradeFinishReply, error) {
			reply := new(coorddv1.UpgradeFinishReply)
			return reply, o.Do(ctx, verb.UpgradeFinish.Name, "", new(coorddv1.UpgradeFinishRequest), reply)
		}, func(r *coorddv1.UpgradeFinishReply) error {
			result := "the upgrade is already finished"
			if release := r.GetPreviousRelease(); release != "" {
				result = "finished the upgrade; the cluster can no longer return to release " + release
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), result)
			if warning := r.GetWarning(); warning != "" {
				fmt.Fprintln(cmd.ErrOrStderr(), "coordd: warning:", warning)
			}
			return err
		})
	}
	return cmd
}

// upgradeReminder describes an unfinished upgrade.
func upgradeReminder(release string) string {
	return fmt.Sprintf("the cluster can return to release %s; "+
		"once all members are upgraded, run `coordd upgrade finish` to enable the new formats", release)
}

// upgrade adds a check that always passes. The reminder is not advice, because advice follows the
// table, where scripts expect nothing while all checks pass.
func (j *clusterChecker) upgrade() {
	switch u := j.st.Upgrade(); {
	case u == nil: // no node reported the state
	case u.GetFinished():
		j.add("upgrade", checkOK, "finished", "")
	default:
		j.add("upgrade", checkOK, upgradeReminder(u.GetRollbackRelease()), "")
	}
}
