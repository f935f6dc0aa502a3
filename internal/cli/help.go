package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// annotationParent marks commands that only group subcommands.
const annotationParent = "coordd_parent"

// usage prints the help sections that follow a command's description.
func usage(cmd *cobra.Command) error {
	var b strings.Builder
	b.WriteString("Usage:\n")
	for _, line := range synopsis(cmd) {
		fmt.Fprintf(&b, "  %s\n", line)
	}
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", strings.TrimRight(cmd.Example, "\n"))
	}
	writeSections(&b, "Commands", commandSections(cmd))
	writeSections(&b, "Flags", flagSections(cmd))
	writeSections(&b, "Global Flags", inheritedSections(cmd))
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\nRun '%s COMMAND --help' for more information about a command.\n", cmd.CommandPath())
	}
	_, err := io.WriteString(cmd.OutOrStdout(), b.String())
	return err
}

// helpCommand returns `help COMMAND`, which is equivalent to `COMMAND --help`. Unlike Cobra's
// default, it rejects unknown commands.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND...]", Short: "Show help for a command", Example: "  coordd help lock run",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) (names []string, d cobra.ShellCompDirective) {
			if of, rest, err := cmd.Root().Find(args); err == nil && len(rest) == 0 {
				for _, c := range shownCommands(of) {
					names = append(names, c.Name()+"\t"+c.Short)
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			of, rest, err := cmd.Root().Find(args)
			if err != nil {
				return usagef("%w", err)
			}
			if len(rest) > 0 {
				return unknownCommand(of, rest)
			}
			of.InitDefaultHelpFlag()
			return of.Help()
		},
	}
}

// synopsis returns the usage lines of a command.
func synopsis(cmd *cobra.Command) (lines []string) {
	if cmd.Runnable() && cmd.Annotations[annotationParent] == "" {
		lines = append(lines, cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		lines = append(lines, cmd.CommandPath()+" COMMAND")
	}
	return lines
}

func shownCommands(cmd *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool {
		return !c.IsAvailableCommand()
	})
}

// helpWidth is the wrap column for command and flag descriptions.
const helpWidth = 100

// writeSections writes each section as a heading, such as "Security Flags", and two aligned columns.
func writeSections(b *strings.Builder, kind string, all []helpSection) {
	width := 0
	for _, s := range all {
		for _, e := range s.entries {
			width = max(width, len(e.label))
		}
	}
	for _, s := range all {
		fmt.Fprintf(b, "\n%s:\n", strings.TrimSpace(s.title+" "+kind))
		for _, e := range s.entries {
			label := e.label
			for _, line := range wrap(e.text, helpWidth-width-5) {
				fmt.Fprintf(b, "  %-*s   %s\n", width, label, line)
				label = ""
			}
		}
	}
}

// helpWord matches a word. "(default" is kept on one line with the word that follows it.
var helpWord = regexp.MustCompile(`(?:\(default )?\S+`)

// wrap splits text into lines of at most width characters, without breaking words. It returns at
// least one line.
func wrap(text string, width int) (lines []string) {
	line := ""
	for _, word := range helpWord.FindAllString(text, -1) {
		switch {
		case line == "":
			line = word
		case utf8.RuneCountInString(line+" "+word) > width:
			lines = append(lines, line)
			line = word
		default:
			line += " " + word
		}
	}
	return append(lines, line)
}

// flagEntries formats the visible flags for the help and the man pages.
func flagEntries(flags *pflag.FlagSet) (entries []helpEntry) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		kind, text := pflag.UnquoteUsage(f)
		call := "    --" + f.Name
		if f.Shorthand != "" {
			call = "-" + f.Shorthand + ", --" + f.Name
		}
		switch {
		case f.NoOptDefVal != "": // the flag does not take a value
		case strings.HasPrefix(kind, "stringToString"):
			call += " k=v,..."
		case kind != "":
			call += " " + kind
		}
		switch f.DefValue {
		case "", "0", "0s", "false", "[]", "<nil>":
		default:
			value := strings.Trim(f.DefValue, "[]")
			if f.Value.Type() == "string" {
				value = strconv.Quote(value)
			}
			description := strings.TrimSuffix(text, envNote(f.Name))
			text = description + " (default " + value + ")" + text[len(description):]
		}
		entries = append(entries, helpEntry{f.Name, call, text})
	})
	return entries
}
