package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/flagvalue"
)

// readStrictly applies [flagvalue.Strict] to the flags of cmd and its subcommands.
func readStrictly(cmd *cobra.Command) {
	cmd.Flags().VisitAll(flagvalue.Strict)
	cmd.PersistentFlags().VisitAll(flagvalue.Strict)
	for _, c := range cmd.Commands() {
		readStrictly(c)
	}
}
