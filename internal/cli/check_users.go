package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/natsserver/access"
)

func checkUsersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "users FILE",
		Short: "Check a users file before you install it",
		Long: "Load a users file as a node does, and print the error or the warnings. The\n" +
			"command needs no cluster. It also reads the files that FILE refers to.\n\n" +
			"Only a node can check that users with a certificate match its TLS settings, so\n" +
			"run `coordd check cluster` after you install such users.\n\n" +
			"Exit codes:\n" +
			"  0  the file is valid, possibly with warnings\n" +
			"  1  the file is invalid or unreadable",
		Example: "  coordd check users users.yaml",
		Args:    exactly(1),
	}
	format := outputFlag(cmd, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report := checkUsers(args[0])
		return report.print(cmd, *format, report)
	}
	return cmd
}

func checkUsers(path string) *checkReport {
	report := &checkReport{}
	users, err := access.Load(path)
	if err != nil {
		report.add("users", checkFail, err.Error(), "")
		return report
	}
	report.add("users", checkOK, path+" is valid", "")
	for _, warning := range users.Warnings {
		report.add("users", checkWarn, warning, "")
	}
	return report
}
