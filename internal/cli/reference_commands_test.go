package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/test/testenv/refpage"
)

// shortPath returns the words of a command after "coordd".
func shortPath(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "coordd ") }

// commandLink returns a link to the section of a command.
func commandLink(cmd *cobra.Command) string {
	return "[`" + shortPath(cmd) + "`](#" + manualName(cmd) + ")"
}

// documentedCommands returns the visible commands below cmd that do more than group subcommands.
func documentedCommands(cmd *cobra.Command) (all []*cobra.Command) {
	if cmd.Annotations[annotationParent] == "" {
		all = append(all, cmd)
	}
	for _, c := range shownCommands(cmd) {
		all = append(all, documentedCommands(c)...)
	}
	return all
}

// writeHelpText adds a help text to the page. Indented lines become code blocks.
func writeHelpText(p *refpage.Page, text string) {
	var block []string
	indented := false
	flush := func() {
		switch joined := strings.Trim(strings.Join(block, "\n"), "\n"); {
		case joined == "":
		case indented:
			p.Code(joined)
		default:
			p.Text(refpage.Escape(joined))
		}
		block = nil
	}
	for line := range strings.SplitSeq(text, "\n") {
		rest, code := strings.CutPrefix(line, "  ")
		if line != "" && code != indented {
			flush()
			indented = code
		}
		block = append(block, rest)
	}
	flush()
}

func writeFlagTable(p *refpage.Page, flags []helpEntry) {
	if len(flags) == 0 {
		return
	}
	p.Table("Flag", "Description")
	for _, f := range flags {
		text := strings.Replace(refpage.Escape(f.text), envNote(f.name), " (`$"+envName(f.name)+"`)", 1)
		p.Row("`"+strings.TrimSpace(f.label)+"`", text)
	}
}

// allFlags returns the local and inherited flags of a command.
func allFlags(cmd *cobra.Command) []helpEntry {
	return append(flagEntries(cmd.LocalFlags()), flagEntries(cmd.InheritedFlags())...)
}

// flagTables describes each flag once. A later command with the same flag links to the first one.
type flagTables map[helpEntry]*cobra.Command

func (first flagTables) write(p *refpage.Page, cmd *cobra.Command, flags []helpEntry) {
	var own []helpEntry
	var earlier []*cobra.Command
	repeated := make(map[*cobra.Command][]string)
	for _, f := range flags {
		other := first[f]
		if other == nil {
			first[f] = cmd
			own = append(own, f)
			continue
		}
		if repeated[other] == nil {
			earlier = append(earlier, other)
		}
		repeated[other] = append(repeated[other], "`--"+f.name+"`")
	}
	writeFlagTable(p, own)
	for _, other := range earlier {
		p.Text("As in", commandLink(other)+":", strings.Join(repeated[other], ", ")+".")
	}
}

// summary returns the first paragraph of a command's help. The guides cover the later ones.
func summary(cmd *cobra.Command) string {
	text, _, _ := strings.Cut(cmd.Long, "\n\n")
	if !strings.HasSuffix(text, ".") {
		return cmd.Short + "."
	}
	return text
}

func TestReferenceCommands(t *testing.T) {
	t.Parallel()
	root := newRoot()
	p := refpage.New("Command reference")
	p.Text("This page lists every `coordd` command with its flags and examples.",
		"`coordd COMMAND --help` and the man pages describe each command in full.",
		"[Command line](../cli.md) explains configuration, output formats and exit codes.")

	// `lock ls` inherits the flags that all client commands share, and no others.
	global := flagEntries(root.PersistentFlags())
	client := slices.DeleteFunc(flagEntries(commandOf(root, "lock ls").InheritedFlags()),
		func(f helpEntry) bool { return slices.Contains(global, f) })
	ownFlags := func(cmd *cobra.Command) (own []helpEntry, isClient bool) {
		flags := slices.DeleteFunc(allFlags(cmd), func(f helpEntry) bool { return slices.Contains(global, f) })
		own = slices.DeleteFunc(slices.Clone(flags), func(f helpEntry) bool { return slices.Contains(client, f) })
		if len(flags)-len(own) != len(client) {
			return flags, false
		}
		return own, true
	}

	var commands []*cobra.Command
	var others []string
	p.Table("Group", "Commands")
	for _, s := range commandSections(root) {
		var links []string
		for _, e := range s.entries {
			for _, cmd := range documentedCommands(commandOf(root, e.name)) {
				commands = append(commands, cmd)
				links = append(links, commandLink(cmd))
				if _, isClient := ownFlags(cmd); !isClient {
					others = append(others, "`"+shortPath(cmd)+"`")
				}
			}
		}
		p.Row(s.title, strings.Join(links, ", "))
	}
	p.Text("## Global flags")
	p.Text("Every command accepts these flags.")
	writeFlagTable(p, global)
	p.Text("## Client flags")
	p.Text("Every command accepts these flags too, except", strings.Join(others, ", ")+".")
	writeFlagTable(p, client)

	tables := make(flagTables)
	for _, cmd := range commands {
		p.Text("##", cmd.CommandPath())
		p.Code(strings.Join(synopsis(cmd), "\n"))
		writeHelpText(p, summary(cmd))
		if cmd.CommandPath() == "coordd serve" {
			p.Text("[Server settings](settings.md) lists the flags.")
		} else {
			flags, _ := ownFlags(cmd)
			tables.write(p, cmd, flags)
		}
		if cmd.HasExample() {
			p.Text("Examples:")
			writeHelpText(p, cmd.Example)
		}
	}
	p.Check(t, "commands.md")
}
