package config

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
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

// PipedSettings returns the settings whose file is a pipe, and therefore cannot change.
func (c *Config) PipedSettings() (names []string) {
	for _, path := range c.inputPaths() {
		if files.IsPipe(*path.value) {
			names = append(names, path.name)
		}
	}
	return names
}

// CheckFiles repeats the validation of files by Complete, and returns an error for each kind.
func (c *Config) CheckFiles() (certificates, users, tokens, login error) {
	_, externalCA := (&NATSLogin{CAFile: c.NATSLogin.CAFile}).Options()
	_, users = c.LoadAccess()
	_, _, tokens = c.LoadTokens()
	return cmp.Or(c.CheckTLS(), c.checkClientCA(), externalCA), users, tokens, c.NATSLogin.check()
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
		if err := cmp.Or(files.CheckNotContents(*path.value), files.CheckShellSyntax(*path.value)); err != nil {
			return Errorf(path.name, "%w", err)
		}
	}
	found, hasMember := FindDataDirSyntax(c.DataDir)
	if found == nil {
		return nil
	}
	if !hasMember {
		return Errorf("data-dir", "%w; if a node has run with this setting, "+
			"its data is under that literal name, relative to the working directory of that node", found)
	}
	dir, err := filepath.Abs(c.DataDir)
	if err != nil {
		return Errorf("data-dir", "%w", err)
	}
	c.Warnings = append(c.Warnings, fmt.Sprintf(
		"--data-dir contains %s; using the member in %s: "+
			"set --data-dir to that path, because the node cannot start in another working directory",
		found.Describe(), dir))
	return nil
}

// FindDataDirSyntax returns the shell syntax in a data directory's path, or nil if the path has none
// or is absolute and literal. An earlier mistake may have left an empty directory with that name
// behind, so a caller accepts the path only if the directory holds data, such as a member.
func FindDataDirSyntax(dir string) (found *files.ShellSyntaxError, hasMember bool) {
	found, literal := files.FindShellSyntax(dir)
	if found == nil || literal && filepath.IsAbs(dir) {
		return nil, false
	}
	_, err := badgerlog.Identify(dir) // opening the directory reports any other error
	return found, !errors.Is(err, badgerlog.ErrNoDirectory)
}
