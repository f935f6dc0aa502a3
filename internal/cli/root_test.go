package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func checkUsageError(t *testing.T, line, want string) {
	t.Helper()
	var stderr strings.Builder
	code := Main(strings.Fields(line), strings.NewReader(""), io.Discard, &stderr)
	if code != exitUsage || !strings.Contains(stderr.String(), want) {
		t.Errorf("%s exited with %d and printed %q, want %d and %q", line, code, &stderr, exitUsage, want)
	}
}

func TestSingleDashErrorNamesFlag(t *testing.T) {
	for line, want := range map[string]string{
		"lock ls -n billing":                   "unknown flag -n; did you mean --namespace or ",
		"-n billing lock ls":                   "did you mean --namespace or ",
		"-namespace billing lock ls":           "unknown flag -namespace; write a flag's full name with two dashes",
		"lock run -n billing a -- true":        "did you mean --namespace or ",
		"lock run a -wait 5s true":             "unknown flag -wait; did you mean --wait?",
		"election campaign a -ttl 5s":          "did you mean --ttl?",
		"lock ls -password=hush":               "unknown flag -password; did you mean --password?",
		"lock ls -ojson -stale":                `did you mean --stale?"`,
		"-version":                             "did you mean --version?",
		"lock run a --owner -n --bad -- sh -c": "unknown flag: --bad",
		"lock run a sh -c true":                "missing -- before the command",
	} {
		checkUsageError(t, line, want)
	}
}

func TestEveryFlagWithOneDashIsExplained(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.InitDefaultHelpFlag()
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			path := strings.TrimPrefix(cmd.CommandPath(), "coordd")
			checkUsageError(t, path+" -"+f.Name+" 1 a -- true", "did you mean --"+f.Name+"?")
		})
		for _, c := range cmd.Commands() {
			visit(c)
		}
	}
	visit(newRoot())
}
