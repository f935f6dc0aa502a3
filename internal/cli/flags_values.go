package cli

import (
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/base/scalar"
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

// warnOfVariables reports settings whose value has an unexpanded variable or a YAML tag, a padded
// password, and misspelled variables. On the command line, it checks only the values that identify a
// lock or its holder: a container may have no shell, but free text may quote a variable on purpose.
// Paths and job keys have their own checks, and `serve` logs its warnings.
func warnOfVariables(cmd *cobra.Command) {
	if cmd.Name() == "serve" {
		return
	}
	for _, warning := range slices.Concat(fileWarnings(cmd.Flags()), misspelledVariables(cmd)) {
		warningPrinter(cmd)(warning)
	}
	if cmd.Annotations[annotationRunsChild] != "" && scalar.MayHaveVariable(cmd.Flags().Arg(0)) {
		warningPrinter(cmd)(scalar.VariableWarning("the name " + columnText(cmd.Flags().Arg(0))))
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		source := "--" + f.Name
		hasVariable := scalar.HasVariable
		switch filled := f.Annotations[annotationFilled]; {
		case slices.Contains(pathFlags, f.Name),
			filled == nil && !slices.Contains([]string{"password", "owner", "value"}, f.Name):
			return
		case filled != nil:
			source = filled[0]
			if os.Getenv(envName(f.Name)) == "" {
				hasVariable = scalar.MayHaveVariable
			}
		}
		if slices.ContainsFunc(flagvalue.Texts(f), hasVariable) {
			warningPrinter(cmd)(scalar.VariableWarning("the value of " + source))
		}
		if f.Name == "password" && scalar.IsPadded(f.Value.String()) {
			warningPrinter(cmd)(scalar.PaddingWarning("the value of " + source))
		}
	})
}
