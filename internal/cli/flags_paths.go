package cli

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/cli/devcluster"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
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
		check := files.CheckShellSyntax
		if name == "data-dir" {
			check = checkDataDirSyntax
		}
		if err := check(f.Value.String()); err != nil {
			return usagef("invalid --%s: %w", name, err)
		}
	}
	return nil
}

// checkDataDirSyntax applies the rule of `coordd serve`. A development cluster and an interrupted
// restore or recovery also count as data.
func checkDataDirSyntax(dir string) error {
	found, hasMember := config.FindDataDirSyntax(dir)
	if found == nil || hasMember || devcluster.Exists(dir) || datadir.CheckFinished(dir) != nil {
		return nil
	}
	return found
}
