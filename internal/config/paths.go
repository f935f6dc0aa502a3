package config

import (
	"path/filepath"

	"github.com/coordd/coordd/internal/files"
)

// ResolvePaths makes all paths absolute, so that the process may change its working directory.
// DataDir must be set.
func (c *Config) ResolvePaths() error {
	dir, err := filepath.Abs(c.DataDir) // as the log resolves its directory
	if err != nil {
		return Errorf("data-dir", "%w", err)
	}
	c.DataDir = dir
	login := &c.NATSLogin
	return files.MakeAbsolute(&c.NATSUsers, &c.ConsoleTokenFile, &c.ConsoleOperatorTokenFile,
		&c.NodeTLSCert, &c.NodeTLSKey, &c.NodeTLSCA, &c.NodeTLSCADir, &c.ClientTLSCA,
		&login.PasswordFile, &login.NKeyFile, &login.CredsFile, &login.CAFile)
}
