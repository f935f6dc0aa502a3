package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/raft/remedy"
)

// Main runs the command given by args and returns the process exit code.
func Main(args []string, in io.Reader, out, errOut io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usagef("%w", cmp.Or(singleDashError(cmd, args), err))
	})
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	cmd, err := withoutDashes(root, args)
	ctx, stop := supervise.InterruptContext(cmd.Annotations[annotationInterrupt] != "")
	defer stop()
	if err == nil {
		cmd, err = root.ExecuteContextC(ctx)
	}
	if exitCode(err) == exitOK { // errors remapped to exit code 0 are not printed
		return exitOK
	}
	if ctx.Err() != nil && exitCode(err) == exitError && cmd.Annotations[annotationInterrupt] == "" {
		sig := syscall.SIGINT
		if s, ok := context.Cause(ctx).(supervise.SignalError); ok {
			sig = syscall.Signal(s)
		}
		err = exitStatus(128 + int(sig)) // do not print a message for an interrupt
	}
	err = remedy.DaemonError(explainFileError(err))
	report(errOut, formatOf(cmd, args), err)
	var status exitStatus // a child's exit code 2 is not a usage error
	if exitCode(err) == exitUsage && !errors.As(err, &status) && formatOf(cmd, args) == outputText {
		fmt.Fprintf(errOut, "Run '%s --help' for usage.\n", cmd.CommandPath())
	}
	return exitCode(err)
}

// annotationRunsChild marks commands that run a child command.
const annotationRunsChild = "coordd_runs"

// withoutDashes returns an error if a child command is not preceded by --. It runs before flag
// parsing, which would otherwise consume the child's flags and treat its -h as a request for help.
func withoutDashes(root *cobra.Command, args []string) (*cobra.Command, error) {
	cmd, rest, err := root.Find(args)
	if err != nil || cmd.Annotations[annotationRunsChild] == "" {
		return cmd, nil // Cobra reports other usage errors
	}
	cmd.InheritedFlags() // merges the parents' flags into cmd.Flags
	var words []string
	for i, word := range rest {
		switch {
		case len(words) < 2 && unknownLongFlag(cmd.Flags(), word) && slices.Contains(rest[i:], "--") &&
			(i == 0 || !expectsValue(cmd.Flags(), rest[i-1])):
			return cmd, nil // Cobra reports the flag; its value must not count as a name
		case len(words) < 2 && singleDashError(cmd, rest[:i+1]) != nil:
			return cmd, nil // likewise
		case word == "--" && len(words) > 1:
			return cmd, usagef("%s requires exactly one name before --, got %d", subcommand(cmd), len(words))
		case word == "--":
			return cmd, nil
		case len(word) > 1 && word[0] == '-', i > 0 && expectsValue(cmd.Flags(), rest[i-1]):
		default:
			words = append(words, word)
		}
	}
	if len(words) < 2 {
		return cmd, nil
	}
	return cmd, usagef("missing -- before the command: %s %s%s -- %s …",
		cmd.CommandPath(), shellQuote(words[0]), requiredFlags(cmd), shellQuote(words[1]))
}

// requiredFlags returns the text between NAME and [flags] in the command's usage line.
func requiredFlags(cmd *cobra.Command) string {
	_, flags, _ := strings.Cut(cmd.Use, " NAME")
	flags, _, _ = strings.Cut(flags, " [flags]")
	return flags
}

// subcommand returns the command's path without the program name, which prefixes every error.
func subcommand(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// unknownLongFlag reports whether word has the form --name and is not one of flags.
func unknownLongFlag(flags *pflag.FlagSet, word string) bool {
	name, ok := strings.CutPrefix(word, "--")
	name, _, _ = strings.Cut(name, "=")
	return ok && name != "" && flags.Lookup(name) == nil
}

// singleDashError describes the first long flag with one dash, or unknown shorthand, in args. The
// parser reads such a word as a series of shorthands, so -once would be an invalid value of -o.
func singleDashError(cmd *cobra.Command, args []string) error {
	cmd.InitDefaultHelpFlag()
	flags := cmd.Flags()
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		word, _, _ := strings.Cut(args[i], "=") // the value may be a password
		name, isFlag := strings.CutPrefix(word, "-")
		switch {
		case expectsValue(flags, args[i]):
			i++
		case !isFlag || name == "" || name[0] == '-':
		case flags.Lookup(name) != nil:
			return fmt.Errorf("unknown flag %s; did you mean --%s?", word, name)
		case flags.ShorthandLookup(name[:1]) == nil:
			var similar []string
			flags.VisitAll(func(f *pflag.Flag) {
				if !f.Hidden && strings.HasPrefix(f.Name, name) {
					similar = append(similar, "--"+f.Name)
				}
			})
			if len(similar) == 0 {
				return fmt.Errorf("unknown flag %s; write a flag's full name with two dashes", word)
			}
			return fmt.Errorf("unknown flag %s; did you mean %s?", word, strings.Join(similar, " or "))
		}
	}
	return nil
}

// expectsValue reports whether word is a flag that consumes the next argument.
func expectsValue(flags *pflag.FlagSet, word string) bool {
	var f *pflag.Flag
	if long, ok := strings.CutPrefix(word, "--"); ok {
		f = flags.Lookup(long) // nil for --flag=value
	} else if len(word) == 2 && word[0] == '-' {
		f = flags.ShorthandLookup(word[1:])
	}
	return f != nil && f.NoOptDefVal == ""
}

// annotationInterrupt marks commands that handle signals themselves.
const annotationInterrupt = "coordd_interrupt"

// newRoot builds the command tree.
func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "coordd",
		Short: "Locks with fencing tokens, sessions and unique IDs for distributed services",
		Long: "coordd is a coordination service for distributed locks with fencing tokens,\n" +
			"leader election, sessions and unique IDs. It replicates its state with Raft\n" +
			"across three or five nodes, and serves clients over NATS and HTTP.\n\n" +
			"Most flags can also be set by an environment variable, shown in brackets, or by\n" +
			"a key of the same name in the --config YAML file. Flags override the\n" +
			"environment, which overrides the file.\n\n" +
			"Exit codes:\n" +
			"  0  success               4  lock lost while a command was running\n" +
			"  1  error                 5  no leader, or cluster unreachable\n" +
			"  2  invalid usage         6  permission denied\n" +
			"  3  lock not acquired",
		Example: "  # Start a local three-node cluster\n" +
			"  coordd dev\n\n" +
			"  # In another terminal, run a command under a lock and generate an ID\n" +
			"  coordd lock run demo -- sh -c 'echo $COORDD_FENCE'\n" +
			"  coordd id next",
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       daemon.Version,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			path := configPath(cmd.Flags(), os.Getenv)
			if cmd.Annotations[annotationNodeFile] != "" {
				path = ""
			}
			if err := fillSettings(cmd.Flags(), path, os.Getenv); err != nil {
				return err
			}
			if err := rejectEmptyPipe(cmd, path); err != nil {
				return err
			}
			warnOfVariables(cmd)
			return checkPathFlags(cmd)
		},
	}
	root.PersistentFlags().String("config", "", "YAML configuration file, with flag names as keys")
	root.SetUsageFunc(usage)
	root.CompletionOptions.DisableDefaultCmd = true
	root.SetHelpCommand(helpCommand())
	parentCommand(root)
	root.AddCommand(serveCommand(), devCommand(), lockCommand(), jobCommand(), electionCommand(), shardCommand(),
		sessionCommand(),
		idCommand(), seqCommand(), workerCommand(), statusCommand(), memberCommand(), leaderCommand(),
		quotaCommand(), fenceCommand(), upgradeCommand(),
		snapshotCommand(), benchCommand(), checkCommand(), drillCommand(), drillHolderCommand(),
		preStopCommand(), pkiCommand(), errorsCommand(), versionCommand(), completionCommand(), manCommand())
	useStrictFlagValues(root)
	showEnv(root)
	return root
}

// parentCommand configures a command that only groups subcommands: it prints its help, or rejects
// an unknown subcommand with exit code 2.
func parentCommand(cmd *cobra.Command) {
	cmd.Args = cobra.ArbitraryArgs
	if cmd.Annotations == nil {
		cmd.Annotations = make(map[string]string)
	}
	cmd.Annotations[annotationParent] = "true"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return unknownCommand(cmd, args)
	}
}

// unknownCommand returns a usage error, with suggestions, if args is not empty.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	text := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = 2
	if suggestions := cmd.SuggestionsFor(args[0]); len(suggestions) > 0 {
		text += "; did you mean " + strings.Join(suggestions, " or ") + "?"
	}
	return usagef("%s", text)
}

// exactly requires exactly n arguments.
func exactly(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == n {
			return nil
		}
		expectation := "accepts no arguments"
		if n > 0 {
			expectation = "requires " + countText(uint64(n), "argument", "arguments")
		}
		return usagef("%s %s, got %d (usage: %s)", subcommand(cmd), expectation, len(args), cmd.UseLine())
	}
}

// atMost accepts up to n arguments.
func atMost(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) <= n {
			return nil
		}
		return usagef("%s accepts at most %s, got %d (usage: %s)",
			subcommand(cmd), countText(uint64(n), "argument", "arguments"), len(args), cmd.UseLine())
	}
}

// formatOf returns the output format for an error. If flag parsing failed, it looks for --output in
// the raw arguments and the environment.
func formatOf(cmd *cobra.Command, args []string) outputFormat {
	f := cmd.Flags().Lookup("output")
	if f != nil && f.Changed {
		return outputFormat(f.Value.String())
	}
	var o outputFormat
	for i, a := range args {
		if a == "--" {
			break
		}
		if v, ok := strings.CutPrefix(a, "--output="); ok && o.Set(v) == nil {
			return o
		}
		if v, ok := strings.CutPrefix(a, "-o"); ok && o.Set(strings.TrimPrefix(v, "=")) == nil {
			return o
		}
		if (a == "-o" || a == "--output") && i+1 < len(args) && o.Set(args[i+1]) == nil {
			return o
		}
	}
	if f != nil && o.Set(os.Getenv(envName("output"))) == nil {
		return o
	}
	return outputText
}

// outputFlag adds -o/--output to flags.
func outputFlag(cmd *cobra.Command, flags *pflag.FlagSet) *outputFormat {
	o := outputText
	flags.VarP(&o, "output", "o", "output format")
	completeValues(cmd, "output", string(outputText), string(outputJSON), string(outputYAML))
	return &o
}

// withoutSettings is a PersistentPreRun that prevents an internal helper command from loading
// $COORDD_CONFIG. The file is intended for the user's command, and the helper would reject its keys
// as unknown.
func withoutSettings(*cobra.Command, []string) {}
