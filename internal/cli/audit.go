package cli

import (
	"os"
	"os/user"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/daemon/datadir"
)

// auditNewCluster writes the audit record of a successful restore or recovery. A failure has no
// record, because scripts parse stderr as one error.
func auditNewCluster(cmd *cobra.Command, format outputFormat, fields audit.Fields, r *datadir.NewCluster) {
	name := ""
	if account, err := user.Current(); err == nil { // a container may have only a numeric user
		name = account.Username
	}
	fields = fields.Text("member", r.Name).Text("data_dir", r.DataDir).Text("cluster_id", r.ClusterID)
	fields = fields.User(name, false).Text("sudo_user", os.Getenv("SUDO_USER"))
	fields = append(fields, "uid", os.Getuid(), "domain", r.Domain, "result", audit.OK, "index", r.Index)
	ignore := func() {} // a failed write to stderr cannot be reported
	audit.NewLogger(cmd.ErrOrStderr(), format == outputJSON, ignore).Info("offline command", fields...)
}
