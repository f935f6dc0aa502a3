package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/daemon"
)

func manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Generate man pages", Args: exactly(1), DisableFlagsInUseLine: true,
		Long: "Write a section 1 man page for coordd and each of its commands to DIR, creating\n" +
			"the directory if necessary. The output is reproducible.",
		Example: "  # Install the man pages\n" +
			"  coordd man /usr/local/share/man/man1\n\n" +
			"  # Read a page without installing it\n" +
			"  coordd man . && man ./coordd-lock-run.1",
		ValidArgsFunction: func(_ *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return localFailure(err)
			}
			if err := writeManuals(cmd.Root(), args[0]); err != nil {
				return localFailure(err)
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "wrote man pages to %s\n", args[0])
			return err
		},
	}
}

func writeManuals(cmd *cobra.Command, dir string) error {
	if err := os.WriteFile(filepath.Join(dir, manualName(cmd)+".1"), []byte(manualPage(cmd)), 0o644); err != nil {
		return err
	}
	for _, c := range shownCommands(cmd) {
		if err := writeManuals(c, dir); err != nil {
			return err
		}
	}
	return nil
}

func manualName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// manualPage renders a command's help as a man page. It omits the date to keep builds reproducible.
func manualPage(cmd *cobra.Command) string {
	var b strings.Builder
	name := manualName(cmd)
	fmt.Fprintf(&b, ".TH \"%s\" 1 \"\" \"coordd %s\" \"coordd manual\"\n",
		roff(strings.ToUpper(name)), roff(daemon.Version))
	b.WriteString(".nh\n.ad l\n") // hyphenation would break flag names
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n.SH SYNOPSIS\n.nf\n", roff(name), roff(cmd.Short))
	for _, line := range synopsis(cmd) {
		b.WriteString(roff(line) + "\n")
	}
	b.WriteString(".fi\n.SH DESCRIPTION\n")
	long := cmd.Long
	if long == "" {
		long = cmd.Short + "."
	}
	writeText(&b, long)
	writeManSections(&b, "COMMANDS", commandSections(cmd))
	writeManSections(&b, "OPTIONS", flagSections(cmd))
	writeManSections(&b, "GLOBAL OPTIONS", inheritedSections(cmd))
	if cmd.HasExample() {
		b.WriteString(".SH EXAMPLES\n")
		writeText(&b, cmd.Example)
	}
	b.WriteString(".SH SEE ALSO\n")
	var seeAlso []string
	if cmd.HasParent() {
		seeAlso = append(seeAlso, manualName(cmd.Parent()))
	}
	for _, c := range shownCommands(cmd) {
		seeAlso = append(seeAlso, manualName(c))
	}
	for i, a := range seeAlso {
		comma := ","
		if i == len(seeAlso)-1 {
			comma = ""
		}
		fmt.Fprintf(&b, ".BR %s (1)%s\n", roff(a), comma)
	}
	return b.String()
}

// writeManSections writes a man page section with one subsection per group.
func writeManSections(b *strings.Builder, heading string, all []helpSection) {
	if len(all) > 0 {
		fmt.Fprintf(b, ".SH %s\n", heading)
	}
	for _, s := range all {
		if s.title != "" {
			fmt.Fprintf(b, ".SS %s\n", roff(s.title))
		}
		for _, e := range s.entries {
			fmt.Fprintf(b, ".TP\n.B %s\n%s\n", roff(strings.TrimSpace(e.label)), roff(e.text))
		}
	}
}

// codeSpan matches text in backquotes after roff has escaped it.
var codeSpan = regexp.MustCompile(`\\\(ga(.+?)\\\(ga`)

// writeText renders paragraphs as roff, with code spans in bold and indented lines verbatim.
func writeText(b *strings.Builder, text string) {
	verbatim := false
	set := func(on bool) {
		if on != verbatim {
			b.WriteString(map[bool]string{true: ".PP\n.nf\n.RS 4\n", false: ".RE\n.fi\n"}[on])
		}
		verbatim = on
	}
	afterBlank := false
	for line := range strings.Lines(strings.TrimRight(text, "\n")) {
		line = strings.TrimRight(line, "\n")
		if line == "" {
			afterBlank = true
			continue
		}
		code := strings.HasPrefix(line, "  ")
		if code == verbatim && afterBlank {
			b.WriteString(map[bool]string{true: ".sp\n", false: ".PP\n"}[code])
		} else if !code && verbatim {
			set(false)
			b.WriteString(".PP\n")
		}
		set(code)
		afterBlank = false
		line = roff(strings.TrimPrefix(line, "  "))
		if !code {
			line = codeSpan.ReplaceAllString(line, `\fB${1}\fR`)
		}
		b.WriteString(line + "\n")
	}
	set(false)
}

// roff escapes s so that troff renders each character literally, regardless of input encoding and
// font.
func roff(s string) string {
	var b strings.Builder
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		b.WriteString(`\&`)
	}
	for _, r := range s {
		mark, ok := map[rune]string{
			'\\': `\e`,
			'-':  `\-`,
			'\'': `\(aq`,
			'"':  `\(dq`,
			'`':  `\(ga`,
			'^':  `\(ha`,
			'~':  `\(ti`,
		}[r]
		if ok {
			b.WriteString(mark)
		} else if r > unicode.MaxASCII {
			fmt.Fprintf(&b, `\[u%04X]`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
