package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

var (
	// documentedCode matches a code span or an indented line.
	documentedCode = regexp.MustCompile("`[^`]+`|(?m:^(?:    |  |\\$ ).+$)")
	documentedCall = regexp.MustCompile(`(?:^|[\s$("'/]|\./)coordd(?::latest)? ([a-z][a-z-]*(?: .*|$))`)
	documentedFlag = regexp.MustCompile(`(?:^|[\s\[(])--([a-z][a-z0-9-]*)(…?)`)
	documentedEnd  = regexp.MustCompile(` -- | · | \| | && |; |\)|\s#| {3}`)
)

// wrongCalls returns the nonexistent commands and flags that the code in text uses.
func wrongCalls(root *cobra.Command, text string) (wrong []string) {
	text = regexp.MustCompile(`\\\n\s*`).ReplaceAllString(text, " ")
	text = strings.ReplaceAll(text, "```", "\n")        // code fences are not spans
	text = strings.ReplaceAll(text, " -n coordd ", " ") // the namespace of kubectl or helm
	for _, code := range documentedCode.FindAllString(text, -1) {
		for _, m := range documentedCall.FindAllStringSubmatch(strings.Trim(strings.ReplaceAll(code, "\n", " "), "`"), -1) {
			call := documentedEnd.Split(m[1], 2)[0]
			cmd := commandOf(root, call)
			if next := strings.Fields(call)[len(strings.Fields(cmd.CommandPath()))-1:]; len(next) > 0 && cmd.HasSubCommands() && regexp.MustCompile(`^[a-z]+$`).MatchString(next[0]) {
				wrong = append(wrong, fmt.Sprintf("%s has no command %s: %s", cmd.CommandPath(), next[0], code))
			}
			for _, f := range documentedFlag.FindAllStringSubmatch(call, -1) {
				if f[2] == "" && f[1] != "help" && cmd.Flag(f[1]) == nil {
					wrong = append(wrong, fmt.Sprintf("%s has no --%s: %s", cmd.CommandPath(), f[1], code))
				}
			}
		}
	}
	return wrong
}

// TestDocumentedCommandsExist checks the documents, the help texts and the remedies of error codes.
func TestDocumentedCommandsExist(t *testing.T) {
	t.Parallel()
	texts := make(map[string]string)
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/internals/*.md", "deploy/*/*.md"} {
		files, err := filepath.Glob("../../" + pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			texts[file] = string(b)
			if filepath.Base(file) == "troubleshooting.md" {
				// Its rows begin with quoted messages, which are not commands.
				texts[file] = regexp.MustCompile("(?m)^\\| `[^`]+`").ReplaceAllString(texts[file], "")
			}
		}
	}
	root := newRoot()
	var help func(cmd *cobra.Command)
	help = func(cmd *cobra.Command) {
		texts[cmd.CommandPath()+" --help"] = cmd.Long + "\n" + cmd.Example
		for _, c := range cmd.Commands() {
			help(c)
		}
	}
	help(root)
	for _, c := range coorddv1.Codes() {
		texts["coordd errors "+c.Code] = c.Meaning + "\n" + c.Action
	}
	for name, text := range texts {
		for _, w := range wrongCalls(root, text) {
			t.Errorf("%s: %s", name, w)
		}
	}
}

// TestHelpExamplesParse parses the flags and arguments of each example in the help.
func TestHelpExamplesParse(t *testing.T) {
	t.Parallel()
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, m := range regexp.MustCompile(`(?m)^  coordd (.*)$`).FindAllStringSubmatch(cmd.Example, -1) {
			if err := readCall(exampleEnd.Split(m[1], 2)[0]); err != nil {
				t.Errorf("%s --help: coordd %s: %v", cmd.CommandPath(), m[1], err)
			}
		}
		for _, c := range cmd.Commands() {
			check(c)
		}
	}
	check(newRoot())
	for _, wrong := range []string{"lock ls a b", "bench --duration soon", "seq gte x", "lock run x --wait 3s"} {
		if readCall(wrong) == nil {
			t.Errorf("coordd %s passes", wrong)
		}
	}
}

var (
	exampleEnd = regexp.MustCompile(` \| | [<>] | && |\s+#| …`)
	// Shell expansions; each is replaced by a number.
	exampleFill = regexp.MustCompile(`\$\([^)]*\)|\$\w+`)
)

// readCall parses and validates a command line without running it.
func readCall(call string) error {
	var words []string
	for _, w := range regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\S)+`).FindAllString(exampleFill.ReplaceAllString(call, "1"), -1) {
		words = append(words, strings.Trim(w, `'"`))
	}
	cmd, args, err := newRoot().Find(words)
	if err != nil {
		return err
	}
	if err := cmd.ParseFlags(args); err != nil {
		return err
	}
	if args = cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return unknownCommand(cmd, args)
	}
	return cmd.ValidateArgs(args)
}

func TestHelpExampleCheckDetectsInvalidCall(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"Take `coordd lock get NAME --local` or `coordd status`; coordd is good.": {"--local"},
		"    coordd lock gte x   # --wrong":                                       {"gte"},
		"```sh\ncoordd id next\n```\nWith `coordd\nlock run --bad x -- y --z`":    {"--bad"},
		"    coordd serve --name n1 \\\n      --nam n1 --node-tls-…":              {"--nam"},
		"    kubectl -n coordd exec coordd-0 -- coordd stauts":                    {"stauts"},
		"    coordd serve --peers x | coordd nothing":                             nil,
	} {
		got := wrongCalls(newRoot(), text)
		if len(got) != len(want) || !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%q: found %q, want %q", text, got, want)
		}
	}
}
