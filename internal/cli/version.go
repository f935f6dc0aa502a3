package cli

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/daemon"
)

func versionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print version and build information",
		Long: "Print the version of coordd and the commit that it was built from.\n\n" +
			"`go run` records the commit only with -buildvcs=true.",
		Example: "  coordd version\n  coordd version -o json",
		Args:    exactly(0),
	}
	format := outputFlag(cmd, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		v := builtVersion{daemon.Version, daemon.Built.Revision, daemon.Built.Modified, daemon.Built.Time,
			runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
		if *format == outputText {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), v)
			return err
		}
		b, err := json.Marshal(v)
		if err != nil {
			return err
		}
		return writeDocument(cmd.OutOrStdout(), *format, b)
	}
	return cmd
}

// builtVersion is the output of `version`.
type builtVersion struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Modified bool   `json:"modified"`
	Time     string `json:"time"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func (v builtVersion) String() string {
	commit := "commit not recorded"
	if v.Revision != "" {
		commit = "commit " + v.Revision
	}
	if v.Modified {
		commit += " with uncommitted changes"
	}
	return fmt.Sprintf("coordd %s (%s)", v.Version, strings.Join([]string{commit, v.Go, v.Platform}, ", "))
}
