package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// childVariables are the variables that describe a child's work, and whose names resemble a setting.
var childVariables = []string{"COORDD_JOB", "COORDD_SHARD", "COORDD_SHARD_GROUP"}

// misspelledVariables returns a warning for each variable that no command reads, and whose name
// resembles an unset setting of cmd. Other unknown variables are normal: Kubernetes defines COORDD_PORT.
func misspelledVariables(cmd *cobra.Command) (warnings []string) {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, "COORD") || slices.Contains(childVariables, name) {
			continue
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			meant := envName(f.Name)
			unset := configurable(f) && !f.Changed && os.Getenv(meant) == ""
			similar := differsByOneEdit(name, meant) || name == meant+"_FILE" || name == meant+"_PATH"
			if unset && similar && !isVariableOf(cmd.Root(), name) {
				warnings = append(warnings, fmt.Sprintf("coordd ignores the variable %s; did you mean %s?", name, meant))
			}
		})
	}
	return warnings
}

// isVariableOf reports whether name belongs to a flag of cmd or its subcommands.
func isVariableOf(cmd *cobra.Command, name string) (found bool) {
	match := func(f *pflag.Flag) { found = found || envName(f.Name) == name }
	cmd.Flags().VisitAll(match)
	cmd.PersistentFlags().VisitAll(match)
	for _, c := range cmd.Commands() {
		found = found || isVariableOf(c, name)
	}
	return found
}

// differsByOneEdit reports whether one insertion, deletion, replacement or swap turns a into b.
func differsByOneEdit(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return swapped || max(len(a), len(b)) == 1
}
