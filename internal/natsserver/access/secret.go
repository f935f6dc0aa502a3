package access

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/coordd/coordd/internal/base/files"
)

// ReadSecret reads a secret file. The file must pass files.CheckSecretMode, unless it is a systemd
// credential.
func ReadSecret(path string) ([]byte, error) {
	info, err := files.Stat(path)
	if err != nil {
		return nil, err
	}
	if err := files.CheckSecretMode(path, info); err != nil && !fromSystemd(path) {
		return nil, err
	}
	return files.Read(path)
}

// fromSystemd reports whether path is a systemd credential of this service. systemd restricts such
// files with an ACL, which appears in the group permission bits.
func fromSystemd(path string) bool {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	return dir != "" && strings.HasPrefix(filepath.Clean(path), filepath.Clean(dir)+string(filepath.Separator))
}
