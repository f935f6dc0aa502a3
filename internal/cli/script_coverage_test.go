package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// The kinds of output that a script can cover, by running a command and asserting on the result.
const (
	showsText      = "its text output"
	showsJSON      = "its output with -o json"
	showsYAML      = "its output with -o yaml"
	showsError     = "an error with its exit code"
	showsErrorJSON = "an error with -o json"
)

// runsAnother lists the commands whose stdout belongs to a child process, so that -o affects only
// their errors.
var runsAnother = []string{"coordd lock run", "coordd seq run", "coordd shard run"}

// TestScriptsCoverEveryCommand fails unless the scripts cover every kind of output of every
// command.
func TestScriptsCoverEveryCommand(t *testing.T) {
	t.Parallel()
	root := newRoot()
	shown := make(map[string]bool)
	files, err := filepath.Glob("testdata/*/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		readScript(root, string(b), func(cmd *cobra.Command, what string) { shown[cmd.CommandPath()+what] = true })
	}
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		for _, c := range cmd.Commands() {
			if !c.Hidden {
				check(c)
			}
		}
		if !cmd.HasParent() || cmd.HasSubCommands() && !cmd.LocalNonPersistentFlags().HasFlags() {
			return // only groups subcommands
		}
		want := []string{showsText, showsError}
		if cmd.Flag("output") != nil {
			want = append(want, showsErrorJSON)
			if !slices.Contains(runsAnother, cmd.CommandPath()) {
				want = append(want, showsJSON, showsYAML)
			}
		}
		for _, what := range want {
			if !shown[cmd.CommandPath()+what] {
				t.Errorf("no script in testdata runs %q and checks %s", cmd.CommandPath(), what)
			}
		}
	}
	check(root)
}

var (
	// scriptRuns matches a line that runs coordd directly, through a shell, or in the background.
	scriptRuns   = regexp.MustCompile(`^(?:exec|exits (\d+)|within \S+ (\d+)|start (?:-type )?(\S+)) (?:sh -c '.*?)?coordd (.*)`)
	scriptChecks = regexp.MustCompile(`^(?:! )?(?:(stdout|keep|cmp stdout)|stderr) `)
	scriptFormat = regexp.MustCompile(`(?:-o|--output)[ =]?(json|yaml)\b`)
	scriptFiles  = regexp.MustCompile(`(?m)^-- .* --$`)
)

// readScript calls shows for each command in the script that is followed by assertions on its
// output.
func readScript(root *cobra.Command, script string, shows func(cmd *cobra.Command, what string)) {
	script = scriptFiles.Split(script, 2)[0]
	lines := strings.Split(script, "\n")
	for i, line := range lines {
		m := scriptRuns.FindStringSubmatch(line)
		if m == nil || strings.Contains(line, " --help") { // help does not cover a command's output
			continue
		}
		code, name, call := m[1]+m[2], m[3], m[4]
		call, _, _ = strings.Cut(call, " -- ") // the rest belongs to the child command
		format := ""
		if f := scriptFormat.FindStringSubmatch(call); f != nil {
			format = f[1]
		}
		stdout, stderr := name != "" && regexp.MustCompile(`\b`+name+`\.(out|err)\b`).MatchString(script), false // a log counts as output
		for _, next := range lines[i+1:] {
			l := scriptChecks.FindStringSubmatch(next)
			if l == nil {
				break
			}
			stdout, stderr = stdout || l[1] != "" && next[0] != '!', stderr || l[1] == "" && next[0] != '!'
		}
		failed := code != "" && code != "0"
		switch {
		case failed && stderr && format == "":
			shows(commandOf(root, call), showsError)
		case failed && format == "json": // `exits` validates the error document
			shows(commandOf(root, call), showsErrorJSON)
		case !failed && stdout:
			shows(commandOf(root, call), map[string]string{"": showsText, "json": showsJSON, "yaml": showsYAML}[format])
		}
	}
}

// commandOf returns the subcommand that a command line selects.
func commandOf(cmd *cobra.Command, call string) *cobra.Command {
	for _, word := range strings.Fields(call) {
		i := slices.IndexFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == strings.Trim(word, "'") })
		if i < 0 {
			break
		}
		cmd = cmd.Commands()[i]
	}
	return cmd
}

// runCoordd runs the CLI, and exits with notJSON if a command with -o json writes anything but
// JSON.
func runCoordd() int {
	if !requestsJSON(append([]string{"coordd"}, os.Args[1:]...)) {
		return Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	}
	var out jsonLines
	code := Main(os.Args[1:], os.Stdin, &out, os.Stderr)
	if len(out.bad) > 0 || len(out.rest) > 0 {
		fmt.Fprintf(os.Stderr, "not a document a line: %q\n", append(out.bad, out.rest...))
		return notJSON
	}
	return code
}

const notJSON = 99

// jsonLines copies its input to stdout and records lines that are not valid JSON.
type jsonLines struct{ rest, bad []byte }

func (j *jsonLines) Write(b []byte) (int, error) {
	j.rest = append(j.rest, b...)
	for {
		line, rest, whole := bytes.Cut(j.rest, []byte("\n"))
		if !whole {
			return os.Stdout.Write(b)
		}
		if !json.Valid(line) {
			j.bad = append(j.bad, line...)
		}
		j.rest = rest
	}
}

// requestsJSON reports whether words run coordd with -o json and without a child command.
func requestsJSON(words []string) bool {
	return words[0] == "coordd" && !slices.Contains(words, "--") && scriptFormat.MatchString(strings.Join(words, " ")) &&
		scriptFormat.FindStringSubmatch(strings.Join(words, " "))[1] == "json"
}

// checkErrorDocument verifies that a failed command printed a complete error object to stderr and
// nothing to stdout.
func checkErrorDocument(stdout, stderr string, exit int) error {
	if stdout != "" {
		return fmt.Errorf("got stdout %q with an error, want none", stdout)
	}
	lines := strings.Split(strings.TrimSpace(stderr), "\n")
	// Warnings may precede the document.
	d := json.NewDecoder(bytes.NewReader([]byte(lines[len(lines)-1])))
	d.DisallowUnknownFields()
	var doc struct {
		Error *struct {
			Code, Message, Leader *string
			Number                *int
			Retryable             *bool
			Details               *struct {
				Holder    *string
				Fence     *string
				Queue     *string
				ExpiresIn *string `json:"expires_in"`
				Cycle     []string
			}
		}
	}
	if err := d.Decode(&doc); err != nil {
		return fmt.Errorf("no error document on standard error: %w: %s", err, stderr)
	}
	e := doc.Error
	if e == nil || e.Code == nil || e.Message == nil || e.Leader == nil || e.Number == nil || e.Retryable == nil || e.Details == nil || e.Details.Holder == nil ||
		e.Details.Fence == nil || e.Details.Queue == nil || e.Details.ExpiresIn == nil || e.Details.Cycle == nil {
		return fmt.Errorf("the error document lacks fields: %s", stderr)
	}
	info, ok := coorddv1.LookupCode(*e.Code)
	switch {
	case !ok || int(info.Number) != *e.Number || info.Retryable != *e.Retryable:
		return fmt.Errorf("error does not match the code table: %s", stderr)
	case *e.Code == coorddv1.CodeInternal:
		return fmt.Errorf("got code %s, want a specific code for a user error: %s", *e.Code, stderr)
	case *e.Message == "":
		return errors.New("the error message is empty")
	case info.Exit != exit && (exit != exitUsage || *e.Code != coorddv1.CodeBadRequest):
		return fmt.Errorf("exit code %d, and %s has %d", exit, *e.Code, info.Exit)
	}
	return nil
}

// scriptKeep sets a variable to the group that a pattern captures in a file or stdout: keep NAME
// FILE PATTERN
func scriptKeep(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: keep NAME FILE PATTERN")
	}
	text := ts.ReadFile(args[1])
	m := regexp.MustCompile("(?m)" + args[2]).FindStringSubmatch(text)
	if len(m) != 2 {
		ts.Fatalf("%s has no %s:\n%s", args[1], args[2], text)
	}
	ts.Setenv(args[0], m[1])
}
