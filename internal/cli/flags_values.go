package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/daemon/flagvalue"
)

// useStrictFlagValues applies [flagvalue.Strict] to the flags of cmd and its subcommands.
func useStrictFlagValues(cmd *cobra.Command) {
	cmd.Flags().VisitAll(flagvalue.Strict)
	cmd.PersistentFlags().VisitAll(flagvalue.Strict)
	for _, c := range cmd.Commands() {
		useStrictFlagValues(c)
	}
}
