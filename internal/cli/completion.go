package cli

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/pkg/client"
)

// completeValues registers words as a flag's shell completions, and makes the flag accept them
// case-insensitively.
func completeValues(cmd *cobra.Command, flag string, words ...string) {
	f := cmd.Flag(flag)
	flagvalue.Enum(f, words)
	err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	if err != nil {
		panic(err) // programming error: unknown or duplicate flag
	}
}

// completionPage is the maximum number of names offered as completions.
const completionPage = 100

// completeNames completes the first argument with names from the cluster.
func (c *clientFlags) completeNames(list nameList) cobra.CompletionFunc {
	flag := c.completeFlag(list)
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		// After --, complete file names for the command and its arguments. Cobra does not report
		// the -- during completion.
		if slices.Contains(os.Args[:len(os.Args)-1], "--") {
			return nil, cobra.ShellCompDirectiveDefault
		}
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return flag(cmd, args, typed)
	}
}

// nameList returns the names that start with typed.
type nameList func(ctx context.Context, o *client.Operator, typed string) ([]string, error)

// completeFlag is like completeNames for a flag value. Completion is interactive, so it ignores
// errors and uses a short timeout.
func (c *clientFlags) completeFlag(list nameList) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		const nothing = cobra.ShellCompDirectiveNoFileComp
		if resolveSettings(cmd.Flags(), os.Getenv) != nil || c.check() != nil {
			return nil, nothing
		}
		// No progress output during completion.
		c.timeout = min(c.timeout, time.Second)
		c.format = nil
		cl, err := c.connect(cmd.Context())
		if err != nil {
			return nil, nothing
		}
		defer closeWithTimeout(cl)
		names, err := list(cmd.Context(), cl.Operator(), typed)
		if err != nil {
			return nil, nothing
		}
		return names, nothing
	}
}

// completeNameFlags registers completion of a flag's value with names from the cluster.
func (c *clientFlags) completeNameFlags(cmd *cobra.Command, flag string, list nameList) {
	if err := cmd.RegisterFlagCompletionFunc(flag, c.completeFlag(list)); err != nil {
		panic(err) // programming error: unknown or duplicate flag
	}
}

func completionCommand() *cobra.Command {
	shells := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Generate a shell completion script",
		Long: "Print a completion script for SHELL, which is bash, zsh, fish or powershell.\n\n" +
			"The script completes commands and flags, and queries the cluster to complete the\n" +
			"names of locks, sequences and members.",
		Example: "  # Enable completion in the current bash session\n" +
			"  source <(coordd completion bash)\n\n" +
			"  # Install it permanently\n" +
			"  coordd completion bash > /etc/bash_completion.d/coordd\n" +
			"  coordd completion zsh > ~/.zfunc/_coordd",
		Args: exactly(1), ValidArgs: shells, DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			root, out := cmd.Root(), cmd.OutOrStdout()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(out, true)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return usagef("unsupported shell %q: must be one of bash, zsh, fish, powershell", args[0])
		},
	}
}
