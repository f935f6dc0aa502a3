package credentials

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
)

// readAuthorityDir reads the *.crt files in dir. Missing and empty files are not errors, because a
// Kubernetes volume has such entries for Secrets that are not issued yet or were just deleted.
func readAuthorityDir(dir string) (found []authorityFile, err error) {
	if dir == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, &FileError{Authorities, dir, stripPath(err)}
	}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".crt" {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		text, err := files.ReadRegular(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, &FileError{Authorities, path, stripPath(err)}
		}
		if len(bytes.TrimSpace(text)) > 0 {
			found = append(found, authorityFile{path, text})
		}
	}
	return found, nil
}
