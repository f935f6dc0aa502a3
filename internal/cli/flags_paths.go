package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/files"
)

// pathFlags lists the flags that name a file or a directory, other than those of `coordd serve`.
var pathFlags = []string{
	"ca", "creds", "data-dir", "dir", "nkey", "password-file", "secret-file", "tls-ca", "tls-cert", "tls-key",
}

// checkPathFlags rejects paths such as ~/pki, which would name another place in each working
// directory. Package config checks the settings of a node.
func checkPathFlags(cmd *cobra.Command) error {
	if cmd.Name() == "serve" {
		return nil
	}
	for _, name := range pathFlags {
		f := cmd.Flags().Lookup(name)
		if f == nil {
			continue
		}
		if err := files.CheckShellSyntax(f.Value.String()); err != nil {
			return usagef("invalid --%s: %w", name, err)
		}
	}
	return nil
}
