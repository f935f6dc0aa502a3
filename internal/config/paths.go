package config

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/coordd/coordd/internal/files"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// pathSetting is a setting that names a file or a directory.
type pathSetting struct {
	name  string
	value *string
}

// inputPaths returns all path settings except the data directory.
func (c *Config) inputPaths() []pathSetting {
	login := &c.NATSLogin
	return []pathSetting{
		{"nats-users", &c.NATSUsers},
		{"console-token-file", &c.ConsoleTokenFile},
		{"console-operator-token-file", &c.ConsoleOperatorTokenFile},
		{"node-tls-cert", &c.NodeTLSCert},
		{"node-tls-key", &c.NodeTLSKey},
		{"node-tls-ca", &c.NodeTLSCA},
		{"node-tls-ca-dir", &c.NodeTLSCADir},
		{"client-tls-ca", &c.ClientTLSCA},
		{"nats-password-file", &login.PasswordFile},
		{"nats-nkey", &login.NKeyFile},
		{"nats-creds", &login.CredsFile},
		{"nats-ca", &login.CAFile},
	}
}

// ResolvePaths makes all paths absolute, so that the process may change its working directory.
// DataDir must be set.
func (c *Config) ResolvePaths() error {
	dir, err := filepath.Abs(c.DataDir) // as the log resolves its directory
	if err != nil {
		return Errorf("data-dir", "%w", err)
	}
	c.DataDir = dir
	for _, path := range c.inputPaths() {
		if err := files.MakeAbsolute(path.value); err != nil {
			return err
		}
	}
	return nil
}

// checkShellSyntax rejects paths such as ~/coordd, and must run before ResolvePaths. Expanding them
// would move a member that an earlier release stored under the literal name.
func (c *Config) checkShellSyntax() error {
	for _, path := range c.inputPaths() {
		if err := files.CheckShellSyntax(*path.value); err != nil {
			return Errorf(path.name, "%w", err)
		}
	}
	found, literal := files.FindShellSyntax(c.DataDir)
	if found == nil || literal && filepath.IsAbs(c.DataDir) {
		return nil
	}
	// An earlier start may have left a directory named ~ behind, so only a member makes it literal.
	if _, err := badgerlog.Identify(c.DataDir); errors.Is(err, badgerlog.ErrNoDirectory) {
		return Errorf("data-dir", "%w; if a node has run with this setting, "+
			"its data is under that literal name, relative to the working directory of that node", found)
	}
	dir, err := filepath.Abs(c.DataDir)
	if err != nil {
		return Errorf("data-dir", "%w", err)
	}
	c.Warnings = append(c.Warnings, fmt.Sprintf(
		"--data-dir contains %s, which only a shell expands; using the member in %s: "+
			"set --data-dir to that path, because the node cannot start in another working directory",
		found.Syntax, dir))
	return nil
}
